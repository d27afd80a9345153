// Tests that no remembered result outlives the record that it stands for. Each case runs an operation on one broker,
// whose data is then partly rolled back and recovered, or restored from a backup. The case repeats the operation, or
// writes a new record at the reused offset. If the broker acknowledges that, the record must exist.

import { afterAll, beforeAll, describe, expect, test } from 'bun:test'
import { cpSync, existsSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { sendRequest, type TestResponse } from '../../conformance/client.ts'
import type { ConformanceTarget } from '../../conformance/target.ts'
import { SqsTestClient } from '../../conformance/sqs/sqs-client.ts'
import { BrokerProcess, createScratchFolder, runCliCombined, waitUntil } from '../../support/broker-process.ts'
import { PushEndpoint } from '../../support/push-endpoint.ts'
import { TEST_TIMEOUT_MS } from '../../support/test-timeout.ts'
import { sampleRepetitions } from '../../support/repetitions.ts'

/**
 * What is lost after the first run of the operations. `records` loses each case's topic, `delayed` also loses the
 * delayed records, and `nothing` accepts a loss although all data is there. `backup` loses everything.
 */
const DISASTERS = ['records', 'delayed', 'nothing', 'backup'] as const
type Disaster = (typeof DISASTERS)[number]

interface Steps {
  readonly before: () => Promise<unknown>
  readonly after: (disaster: Disaster) => Promise<void>
}

let broker: BrokerProcess
const target: ConformanceTarget = { name: 'broker', port: 0, fetch: (path, init) => fetch(broker.url + path, init) }
const sqs = new SqsTestClient(() => target)
const endpoint = new PushEndpoint()
afterAll(() => endpoint[Symbol.dispose]())

const KEY = { 'idempotency-key': 'once' }
const post = (path: string, body: object, headers: Record<string, string> = {}): Promise<TestResponse> =>
  sendRequest(target, 'POST', path, {
    body: JSON.stringify(body),
    headers: { 'content-type': 'application/json', ...headers },
  })
const produce = (topic: string, value: string, query = '', headers = {}): Promise<TestResponse> =>
  post(`/v1/topics/${topic}/records${query}`, { value }, headers)
const readSorted = async (topic: string): Promise<unknown[]> =>
  (await broker.readValues(topic)).sort((a, b) => JSON.stringify(a).localeCompare(JSON.stringify(b)))

/** Expects the topic to have these values once its delayed records are delivered. */
async function expectDelivered(topic: string, values: readonly unknown[]): Promise<void> {
  await waitUntil(async () => (await broker.call('GET', `/v1/topics/${topic}/scheduled?count=true`)).count === 0)
  // The count omits records whose delivery is in progress.
  await waitUntil(async () => (await readSorted(topic)).length >= values.length)
  expect(await readSorted(topic)).toEqual(values)
}

/** Builds the steps of a request that is repeated. Its record must then exist exactly once. */
function repeated(topic: string, send: () => Promise<TestResponse>, value: unknown = 'v'): Steps {
  const run = async (): Promise<void> => {
    expect((await send()).status).toBeLessThan(300)
    await expectDelivered(topic, [value])
  }
  return { before: run, after: run }
}

/**
 * Builds the steps of a request that is repeated, and whose result is stored apart from its record. The recovery
 * reports that all records of the topic may be lost, so a record that has survived is stored a second time.
 */
function repeatedApart(topic: string, send: () => Promise<TestResponse>): Steps {
  const run = async (values: readonly string[]): Promise<void> => {
    const { status, json } = await send()
    expect(status < 300 ? 'stored' : json['code']).toMatch(/^(stored|already-delivered)$/)
    await expectDelivered(topic, values)
  }
  const after = async (disaster: Disaster): Promise<void> => {
    for (let i = 0; i < 2; i++) await run(disaster === 'nothing' ? ['v', 'v'] : ['v'])
  }
  return { before: () => run(['v']), after }
}

async function createFifoQueue(name: string) {
  const { QueueUrl } = await sqs.call('CreateQueue', { QueueName: name, Attributes: { FifoQueue: 'true' } })
  const send = (MessageBody: string) =>
    sqs.call('SendMessage', { QueueUrl, MessageBody, MessageGroupId: 'g', MessageDeduplicationId: MessageBody })
  return { QueueUrl, send }
}

/** Each case prepares what must survive. The records of `topic` are lost, and those of `${topic}-kept` are not. */
const CASES: Record<string, (topic: string) => Promise<Steps>> = {
  'an Idempotency-Key': async (topic) => repeated(topic, () => produce(topic, 'v', '', KEY)),

  'a producer sequence': async (topic) => {
    const { producerId } = await broker.call('POST', '/v1/producers')
    const headers = { 'producer-id': String(producerId), 'producer-epoch': '0', 'producer-seq': '0' }
    return repeated(topic, () => post(`/v1/topics/${topic}/partitions/0/records`, { value: 'v' }, headers))
  },

  'the delivery id of a webhook': async (topic) => {
    const { url } = await broker.call('PUT', `/v1/topics/${topic}/webhooks/in`, {})
    return repeated(topic, () => post(url, { n: 1 }, { 'webhook-id': 'once' }), { n: 1 })
  },

  'a scheduleId': async (topic) => {
    const steps = repeatedApart(topic, () => produce(topic, 'v', '?delay=1ms&scheduleId=once'))
    const after = async (disaster: Disaster): Promise<void> => {
      for (const method of ['GET', 'DELETE'])
        expect((await sendRequest(target, method, `/v1/topics/${topic}/scheduled/once`)).status).toBe(404)
      await steps.after(disaster)
    }
    return { ...steps, after }
  },

  'the Idempotency-Key of a delayed record': async (topic) =>
    repeatedApart(topic, () => produce(topic, 'v', '?delay=1ms', KEY)),

  'the Idempotency-Key of a debounced record': async (topic) =>
    repeatedApart(topic, () => produce(topic, 'v', '?delay=1ms&debounce=d', KEY)),

  'the Idempotency-Key of two delayed records, the second of which is cancelled,': async (topic) =>
    repeatedApart(topic, async () => {
      const records = [1, 3_600_000].map((delayMs) => ({ value: 'v', delayMs }))
      const response = await post(`/v1/topics/${topic}/records`, { records }, KEY)
      await broker.call('DELETE', `/v1/topics/${topic}/scheduled/${response.json['scheduled'][1].id}`)
      return response
    }),

  'the retry of a consumer group': async (topic) => {
    const source = `${topic}-kept`
    const member = `/v1/groups/${topic}/members/m`
    await produce(source, 'v')
    await broker.call('PUT', `/v1/topics/${topic}.retry`, { partitions: 1 })
    return repeatedApart(`${topic}.retry`, async () => {
      await broker.call('PUT', member, { topics: [source, `${topic}.retry`], sessionMs: 120_000 })
      const retry = () => post(`${member}/retry`, { records: [{ topic: source, partition: 0, offset: 0 }], delayMs: 1 })
      // The member must first be assigned its partitions.
      await waitUntil(async () => (await retry()).status === 200)
      return retry()
    })
  },

  'the Idempotency-Key of a transaction': async (topic) => {
    const records = [topic, `${topic}-kept`].map((name) => ({ topic: name, value: 'v' }))
    const send = (key: string) => post('/v1/records', { records }, { 'idempotency-key': key })
    const after = async (disaster: Disaster): Promise<void> => {
      const { status, json } = await send('once')
      if (disaster === 'backup') return expect([status, await readSorted(topic)]).toEqual([200, ['v']])
      expect([status, json['code'], json['outcome']]).toEqual([409, 'result-lost', 'unknown'])
      expect(await readSorted(`${topic}-kept`)).toEqual(['v'])
      expect((await send('new')).status).toBe(200)
      expect((await send('new')).headers.get('idempotency-replayed')).toBe('true')
    }
    return { before: async () => expect((await send('once')).status).toBe(200), after }
  },

  'an open transaction': async (topic) => {
    let transaction = ''
    const before = async (): Promise<void> => {
      ;({ transaction } = await broker.call('POST', '/v1/transactions', { timeoutMs: 600_000 }))
      expect((await produce(topic, 'v', `?transaction=${transaction}`)).status).toBe(200)
    }
    const after = async (disaster: Disaster): Promise<void> => {
      await produce(`${topic}-kept`, 'v', `?transaction=${transaction}`)
      const { json } = await sendRequest(target, 'POST', `/v1/transactions/${transaction}/commit`)
      expect(json).toMatchObject(
        disaster === 'backup' ? { code: 'unknown-transaction' } : { state: 'aborted', endedBy: 'operator' },
      )
      expect([await readSorted(topic), await readSorted(`${topic}-kept`)]).toEqual([[], []])
    }
    return { before, after }
  },

  'the reported loss of a transaction whose commit is repeated': async (topic) => {
    let commit = ''
    const before = async (): Promise<void> => {
      const { transaction } = await broker.call('POST', '/v1/transactions', { name: topic })
      await produce(topic, 'v', `?transaction=${transaction}`)
      await broker.call('POST', (commit = `/v1/transactions/${transaction}/commit`))
    }
    const after = async (disaster: Disaster): Promise<void> => {
      expect((await sendRequest(target, 'POST', commit)).status).toBe(disaster === 'backup' ? 404 : 200)
      if (disaster === 'backup') return
      const [{ resumedAt }] = (await broker.call('GET', `/v1/topics/${topic}`)).partitions[0].losses
      expect(await readSorted(topic)).toEqual(resumedAt === 0 ? [] : ['v'])
    }
    return { before, after }
  },

  'the webhook-id of a pushed record': async (topic) => {
    await broker.call('PUT', `/v1/topics/${topic}/queues/q`, { push: { url: `${endpoint.url}/${topic}` } })
    const idsOf = (value: string) =>
      endpoint.requests
        .filter(({ path, body }) => path === `/${topic}` && body.includes(value))
        .map(({ headers }) => headers['webhook-id'])
    const push = async (value: string): Promise<void> => {
      const [{ baseOffset: offset }] = (await produce(topic, value)).json['partitions']
      await waitUntil(async () => idsOf(value).length > 0)
      await broker.call('POST', `/v1/topics/${topic}/queues/q/push/resend`, { partition: 0, offset })
      expect(new Set(idsOf(value)).size).toBe(1)
    }
    const after = async (): Promise<void> => {
      await push('second')
      expect(idsOf('first')[0]).toEndWith('_0_0')
      expect(idsOf('second')[0]).not.toBe(idsOf('first')[0])
    }
    return { before: () => push('first'), after }
  },

  'an SQS deduplication id': async (topic) => {
    const { send } = await createFifoQueue(`${topic}.fifo`)
    const run = async (): Promise<void> => {
      await send('v')
      expect(await readSorted(`${topic}.fifo`)).toEqual(['v'])
    }
    return { before: run, after: run }
  },

  'the id of an SQS message': async (topic) => {
    const { QueueUrl, send } = await createFifoQueue(`${topic}.fifo`)
    let first = ''
    const after = async (): Promise<void> => {
      const { MessageId } = await send('second')
      expect(MessageId).not.toBe(first)
      const { Messages } = await sqs.call('ReceiveMessage', { QueueUrl, MaxNumberOfMessages: 10, WaitTimeSeconds: 20 })
      expect(Messages.at(-1)).toMatchObject({ Body: 'second', MessageId })
    }
    return { before: async () => (first = (await send('first'))['MessageId']), after }
  },

  'an SQS move task': async (topic) => {
    const [dead, source] = [`${topic}-dead.fifo`, `${topic}-kept.fifo`]
    const SourceArn = `arn:aws:sqs:us-east-1:000000000000:${dead}`
    const { send } = await createFifoQueue(dead)
    const { QueueUrl } = await createFifoQueue(source)
    const RedrivePolicy = JSON.stringify({ deadLetterTargetArn: SourceArn, maxReceiveCount: 1 })
    await sqs.call('SetQueueAttributes', { QueueUrl, Attributes: { RedrivePolicy } })
    const move = async (value: string): Promise<void> => {
      await send(value)
      await sqs.call('StartMessageMoveTask', { SourceArn, DestinationArn: SourceArn.replace(dead, source) })
      await waitUntil(
        async () => (await sqs.call('ListMessageMoveTasks', { SourceArn }))['Results'][0].Status !== 'RUNNING',
      )
      expect(await readSorted(source)).toContain(value)
    }
    return { before: () => move('first'), after: () => move('second') }
  },
}

describe.each(sampleRepetitions(DISASTERS, 3))('after the loss of %s', (disaster) => {
  const { folder, remove } = createScratchFolder('remembered-results')
  const [data, earlier, backup] = ['data', 'earlier', 'backup'].map((name) => join(folder, name))
  const start = async (path = data): Promise<void> => {
    broker = await BrokerProcess.start({ data: path, flags: ['--push-allow', '127.0.0.1'] })
  }
  const steps = new Map<string, Steps>()

  beforeAll(async () => {
    await start()
    // This creates `__schedules`, so that it has an earlier state.
    await produce('later-kept', 'v', '?delay=1h')
    for (const [i, [name, prepare]] of Object.entries(CASES).entries()) {
      const topic = `${disaster}-${i}`
      for (const one of [topic, `${topic}-kept`]) await broker.call('PUT', `/v1/topics/${one}`, { partitions: 1 })
      steps.set(name, await prepare(topic))
    }
    if (disaster === 'backup') expect((await broker.cli('backup', 'create', backup)).code).toBe(0)
    await broker.stop()
    cpSync(data, earlier, { recursive: true })
    await start()
    await Promise.all([...steps.values()].map(({ before }) => before()))
    const { topics } = await broker.call('GET', '/v1/topics?limit=1000')
    const lost = topics.filter(({ topic }) => !topic.includes('-kept') && !topic.startsWith('__'))
    if (disaster === 'delayed') lost.push(await broker.call('GET', '/v1/topics/__schedules'))
    await broker.stop()
    if (disaster === 'backup') {
      await start(join(folder, 'restored'))
      return expect((await broker.cli('backup', 'restore', backup)).code).toBe(0)
    }
    for (const { topicId } of disaster === 'nothing' ? [] : lost) {
      const [from, to] = [earlier, data].map((root) => join(root, 'topics', topicId))
      rmSync(to, { recursive: true, force: true })
      if (existsSync(from)) cpSync(from, to, { recursive: true })
    }
    expect((await runCliCombined('cluster', 'recover-quorum', '--accept-data-loss', '--data', data)).code).toBe(0)
    await start()
  }, TEST_TIMEOUT_MS)

  afterAll(() => broker.kill().finally(remove))

  test.each(Object.keys(CASES))('%s does not hide a missing record', (name) => steps.get(name)!.after(disaster))
})
