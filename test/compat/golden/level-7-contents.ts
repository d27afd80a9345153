// The part of the golden data folders that needs feature level 7: a key index, job results, jobs in every state, a
// key-ordered backlog, the attempt history, a debounced record and an SQS FIFO queue.

import { expect } from 'bun:test'
import type { BrokerProcess } from '../../support/broker-process.ts'
import { expectEventually, type Records } from './reading.ts'

const TASKS = '/v1/topics/tasks/queues/run'
const ORDERED = '/v1/topics/accounts/queues/apply'
const FIFO_QUEUE = 'payments.fifo'
/** Enough jobs of one key for a key-ordered queue to defer the key. */
const BACKLOG = Array.from({ length: 300 }, (_, i) => i)
const DAY_MS = 86_400_000

export async function writeLevel7Contents(broker: BrokerProcess): Promise<void> {
  for (const topic of ['state', 'outcomes', 'tasks', 'accounts', 'digests']) {
    const index = ['state', 'outcomes'].includes(topic) && { keyIndex: 'on', archive: 'off' }
    await broker.call('PUT', `/v1/topics/${topic}`, { partitions: 1, config: { retentionMs: -1, ...index } })
  }
  for (const [version, key] of ['kept', 'deleted', 'kept'].entries())
    await broker.call('PUT', `/v1/topics/state/keys/${key}`, { version })
  await broker.call('DELETE', '/v1/topics/state/keys/deleted')

  await broker.call('PUT', TASKS, {
    from: 'earliest',
    results: 'outcomes',
    backoffMs: [DAY_MS / 2],
    redeliverAlone: true,
  })
  const jobs = ['done', 'dead', 'retrying', 'postponed'].map((value) => ({ value, headers: { 'job-id': value } }))
  await broker.produce('tasks', jobs)
  const { records } = await broker.call<Records>('POST', `${TASKS}/receive?limit=4&wait=5s`)
  const [done, dead, retrying, postponed] = records.map(({ receipt }) => [receipt])
  await broker.call('POST', `${TASKS}/ack`, { receipts: done, values: [42] })
  await broker.call('POST', `${TASKS}/nack`, { receipts: dead, dead: true, reason: 'invalid' })
  await broker.call('POST', `${TASKS}/nack`, { receipts: retrying, reason: 'timeout', detail: 'a stack' })
  await broker.call('POST', `${TASKS}/postpone`, { receipts: postponed, delayMs: DAY_MS / 2 })

  await broker.call('PUT', ORDERED, { from: 'earliest', order: 'key', backoffMs: [0] })
  await broker.produce('accounts', [
    ...BACKLOG.map((value) => ({ key: 'busy', value })),
    { key: 'quiet', value: 'quiet' },
  ])
  for (const value of [0, 'quiet']) {
    const received = await broker.call<Records>('POST', `${ORDERED}/receive?limit=1&wait=5s&lease=5s`)
    expect(received.records).toMatchObject([{ value }])
  }

  for (const value of ['replaced', 'newest'])
    await broker.produce('digests', [{ value, debounce: 'user', delayMs: DAY_MS }])

  await callSqs(broker, 'CreateQueue', {
    QueueName: FIFO_QUEUE,
    Attributes: { FifoQueue: 'true', VisibilityTimeout: '600' },
  })
  for (const body of ['first', 'second'])
    await callSqs(broker, 'SendMessage', { MessageBody: body, MessageGroupId: 'g', MessageDeduplicationId: body })
  await expectLevel7Contents(broker)
  await expectAttemptHistory(broker)
}

/** Checks the stored contents without changing them. */
export async function expectLevel7Contents(broker: BrokerProcess): Promise<void> {
  const get = (path: string) => () => broker.call('GET', path)
  await expectEventually(get('/v1/topics/state/keys/kept'), { version: 2 })
  await expect(get('/v1/topics/state/keys/deleted')()).rejects.toThrow(': 404 ')
  await expectEventually(get('/v1/topics/outcomes/keys/tasks:run:done'), { status: 'completed', value: 42 })
  await expectEventually(get('/v1/topics/outcomes/keys/tasks:run:dead'), { status: 'failed' })
  await expectEventually(get(TASKS), { results: 'outcomes', redeliverAlone: true, completed: 1 })
  await expectEventually(get(`${TASKS}/jobs?state=dead`), { jobs: [{ offset: 1, reason: 'invalid' }] })
  await expectEventually(() => callSqs(broker, 'GetQueueAttributes', { AttributeNames: ['All'] }), {
    Attributes: { FifoQueue: 'true', VisibilityTimeout: '600' },
  })
}

/** Checks that the key-ordered queue delivers its whole backlog in order. */
export async function expectLevel7WorkContinues(broker: BrokerProcess): Promise<void> {
  const received = new Set<unknown>()
  await expectEventually(
    async () => {
      const { records } = await broker.call<Records>('POST', `${ORDERED}/receive?limit=100&perKey=10&lease=10s`)
      for (const { value } of records) received.add(value)
      if (records.length > 0)
        await broker.call('POST', `${ORDERED}/ack`, { receipts: records.map(({ receipt }) => receipt) })
      return { count: received.size }
    },
    { count: BACKLOG.length + 1 },
  )
  expect([...received].filter((value) => value !== 'quiet')).toEqual(BACKLOG)
}

/** Checks the state that comes due or expires within days. */
export async function expectLevel7ShortLivedState(broker: BrokerProcess): Promise<void> {
  await expectEventually(() => broker.call('GET', `${TASKS}/jobs?state=retrying`), {
    jobs: [{ offset: 2, reason: 'timeout' }, { offset: 3 }],
  })
  await expectEventually(() => broker.call('GET', '/v1/topics/digests/scheduled'), { scheduled: [{ value: 'newest' }] })
  await expectEventually(() => callSqs(broker, 'ReceiveMessage', { MaxNumberOfMessages: 10, VisibilityTimeout: 10 }), {
    Messages: [{ Body: 'first' }, { Body: 'second' }],
  })
}

/** Checks the attempt history, which expires and is not part of a backup. */
export function expectAttemptHistory(broker: BrokerProcess): Promise<void> {
  return expectEventually(() => broker.call('GET', `${TASKS}/attempts`), {
    attempts: expect.arrayContaining([expect.objectContaining({ reason: 'timeout', detail: 'a stack' })]),
  })
}

async function callSqs(broker: BrokerProcess, action: string, input: object): Promise<unknown> {
  const response = await fetch(broker.url, {
    method: 'POST',
    headers: { 'content-type': 'application/x-amz-json-1.0', 'x-amz-target': `AmazonSQS.${action}` },
    body: JSON.stringify({ QueueUrl: `${broker.url}/000000000000/${FIFO_QUEUE}`, ...input }),
  })
  if (!response.ok) throw new Error(`${action}: ${response.status} ${await response.text()}`)
  return response.json()
}
