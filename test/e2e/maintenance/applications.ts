// One application for each kind of client. Each has its own topic, and reports whatever it notices to its tally.

import { SQS } from '@aws-sdk/client-sqs'
import { EventSource } from 'eventsource'
import { Consumer, type ConsumerOptions, Producer, Worker } from '../../../src/client/index.ts'
import { binaryPath, waitUntil } from '../../support/broker-process.ts'
import { PushEndpoint } from '../../support/push-endpoint.ts'
import type { Json, Stage, Tally } from './stage.ts'

export type Application = (stage: Stage, name: string) => Promise<void>

const ONE_ATTEMPT = { attemptsMax: 1, leaseMs: 60_000 }
const ORDERED = { order: 'key', leaseMs: 60_000 }
/** Pushes are promised only if they end within `--drain-ms` of the signal, and one can start four seconds after it. */
const PUSH_MS_MAX = 5_000

/** Sends with the library, which also hides the time during which a standalone broker is down. */
function feedWithProducer(stage: Stage, name: string): void {
  const producer = stage.use(new Producer({ brokers: stage.url, onError: stage.tally(name).notice }))
  stage.feed(name, (value) => producer.send(name, { key: `k${value % 50}`, value }))
}

/** A client warns if it cannot reach a broker, or if the only broker is stopping or starting. It then continues. */
function noticeWarnings({ isStandalone }: Stage, { notice }: Tally) {
  const expected = isStandalone ? ['unreachable', 'shutting-down', 'loading'] : ['unreachable']
  return (warning: Error & { code: string }): void => {
    if (!expected.includes(warning.code)) notice(`warning: ${warning}`)
  }
}

function consume(stage: Stage, name: string, options: Partial<ConsumerOptions>, handleMs = 0): void {
  const tally = stage.tally(name)
  const consumer = new Consumer({
    brokers: stage.url,
    topics: name,
    from: 'earliest',
    onWarning: noticeWarnings(stage, tally),
    ...options,
  })
  stage.defer(() => consumer.close())
  void (async () => {
    for await (const { value } of consumer) {
      tally.receive(value)
      await Bun.sleep(handleMs)
    }
  })().catch(tally.notice)
}

const reader =
  (transport: 'websocket' | 'events' | 'poll'): Application =>
  async (stage, name) => {
    await stage.declare(name)
    consume(stage, name, { transports: [transport] })
    feedWithProducer(stage, name)
  }

/** Two members, which are almost always busy with a record. */
const group =
  (options: Partial<ConsumerOptions>): Application =>
  async (stage, name) => {
    const { notice } = await stage.declare(name)
    let isStable = false
    const report = (event: string) => () => {
      if (isStable) notice(event)
    }
    const callbacks = { onAssigned: report('assigned'), onRevoked: report('revoked'), onLost: report('lost') }
    const owned = [new Set<number>(), new Set<number>()]
    for (const partitions of owned) {
      const track = (how: 'add' | 'delete', callback: () => void) => (changed: readonly { partition: number }[]) => {
        callback()
        for (const { partition } of changed) partitions[how](partition)
      }
      const tracked = {
        onAssigned: track('add', callbacks.onAssigned),
        onRevoked: track('delete', callbacks.onRevoked),
      }
      consume(stage, name, { group: name, ...callbacks, ...tracked, ...options }, 120)
    }
    await waitUntil(() => owned.every(({ size }) => size === 1))
    isStable = true
    feedWithProducer(stage, name)
  }

/** The applications that use a shipped client, or that the broker calls. */
export const SHIPPED_APPLICATIONS: Record<string, Application> = {
  'consumer-websocket': reader('websocket'),
  'consumer-events': reader('events'),
  'consumer-poll': reader('poll'),
  'group-websocket': group({ transports: ['websocket'] }),
  'group-poll': group({ transports: ['poll'] }),
  'group-at-most-once': group({ delivery: 'at-most-once' }),

  async worker(stage, name) {
    const tally = await stage.declare(name, { ...ORDERED, results: `${name}-results` })
    const options = {
      topic: name,
      queue: 'q',
      concurrency: 20,
      onFailed: tally.notice,
      onWarning: noticeWarnings(stage, tally),
    }
    const worker = new Worker({ brokers: stage.url, ...options })
    stage.defer(() => worker.close({ timeoutMs: 0 }))
    worker
      .run(({ value, attempt }) => {
        tally.receive(value, attempt)
        return stage.runJob(value)
      })
      .catch(tally.notice)
    feedWithProducer(stage, name)
  },

  async 'exactly-once'(stage, name) {
    const { notice } = await stage.declare(name)
    const input = `${name}-input`
    await stage.call('PUT', `topics/${input}`, { partitions: 2 })
    const producer = stage.use(new Producer({ brokers: stage.url }))
    const consumer = new Consumer({
      brokers: stage.url,
      topics: input,
      group: name,
      from: 'earliest',
      onLost: () => notice('lost'),
    })
    stage.defer(() => consumer.close())
    consumer
      .transact(producer, ({ records }, transaction) => {
        for (const { value } of records) transaction.add(name, { value })
      })
      .catch(notice)
    consume(stage, name, {})
    stage.feed(name, (value) => producer.send(input, { value }))
  },

  async 'naru-work'(stage, name) {
    const tally = await stage.declare(name, ONE_ATTEMPT)
    const script = 'read value; echo "$value $NARU_ATTEMPT"'
    stage.spawn([binaryPath(), 'work', name, '--queue', 'q', '--concurrency', '4', '--', 'sh', '-c', script], (line) =>
      tally.receive(line.split(' ')[0], Number(line.split(' ')[1])),
    )
    feedWithProducer(stage, name)
  },

  async push(stage, name) {
    const endpoint = stage.use(new PushEndpoint())
    const push = { url: endpoint.url, concurrency: 16 }
    const tally = await stage.declare(name, { attemptsMax: 1, results: `${name}-results`, push })
    endpoint.respond = async ({ body }) => {
      const value = Number(body.toString())
      tally.receive(value)
      await Promise.race([stage.runJob(value), Bun.sleep(PUSH_MS_MAX)])
      return new Response(null, { status: 204 })
    }
    feedWithProducer(stage, name)
  },
}

const httpWorker =
  (settings: object): Application =>
  async (stage, name) => {
    const tally = await stage.declare(name, settings)
    const path = `topics/${name}/queues/q`
    stage.loop(name, async () => {
      const { records } = await stage.call('POST', `${path}/receive?limit=10&wait=20s`)
      for (const { value, attempt, receipt } of records) {
        tally.receive(value, attempt)
        stage
          .runJob(value)
          .then(() => stage.call('POST', `${path}/ack`, { receipts: [receipt] }))
          .catch(tally.notice)
      }
    })
    stage.feed(name)
  }

/** The applications that speak a protocol themselves. None of them repeats a failed request. */
export const PLAIN_APPLICATIONS: Record<string, Application> = {
  'http-worker': httpWorker(ONE_ATTEMPT),
  'http-ordered': httpWorker(ORDERED),

  /** Nothing arrives for most of these long polls, so a stopping broker has to end them. */
  async 'http-idle'(stage, name) {
    await stage.declare(name)
    await stage.call('PUT', 'topics/silent', {})
    await stage.call('PUT', 'topics/silent/queues/q', {})
    await stage.call('PUT', 'topics/absent', { config: { keyIndex: 'on' } })
    const expectAbsent = (error: Error): void => {
      if (!error.message.includes('key-not-found')) throw error
    }
    for (let n = 0; n < 6; n++)
      stage.loop(name, () => stage.call('GET', 'topics/absent/keys/k?wait=60s').catch(expectAbsent))
    for (let n = 0; n < 3; n++) {
      await stage.call('PUT', `groups/silent-${n}/members/m`, { topics: ['silent'] })
      for (const path of [`groups/silent-${n}/members/m/poll`, 'topics/silent/queues/q/receive'])
        stage.loop(name, () => stage.call('POST', `${path}?wait=20s`))
      stage.loop(name, () => stage.call('GET', 'topics/silent/records?wait=20s'))
    }
    let position = 'from=earliest'
    stage.loop(name, async () => {
      const { records, cursor } = await stage.call('GET', `topics/${name}/records?wait=20s&${position}`)
      position = `cursor=${cursor}`
      for (const { value } of records) stage.tally(name).receive(value)
    })
    stage.feed(name)
  },

  async 'http-transactions'(stage, name) {
    const tally = await stage.declare(name)
    const member = `groups/${name}/members/m`
    const { generation } = await stage.call('PUT', member, { topics: [name], from: 'earliest' })
    let cursor = ''
    stage.loop(name, async () => {
      const polled = await stage.call('POST', `${member}/poll?wait=20s&commit=${cursor}`)
      if (polled.generation !== generation) tally.notice('rebalanced')
      cursor = polled.cursor
      for (const { value } of polled.records) tally.receive(value)
    })
    stage.feed(name, async (value) => {
      const { transaction } = await stage.call('POST', 'transactions', {})
      await stage.call('POST', `topics/${name}/records?transaction=${transaction}`, [{ value }])
      await stage.call('POST', `transactions/${transaction}/commit`)
    })
  },

  /** Follows the manual: after reconnecting, it repeats the acknowledgements that got no response. */
  async 'websocket-worker'(stage, name) {
    const tally = await stage.declare(name, ORDERED)
    const unconfirmed = new Set<string>()
    let socket: WebSocket
    let isReceiving = false
    const acknowledge = (id: string): void => {
      unconfirmed.add(id)
      if (isReceiving) socket.send(JSON.stringify({ op: 'ack', id, sub: 'r', receipts: [id] }))
    }
    const onMessage = ({ op, id, problem, records = [] }: Json): void => {
      if (op === 'welcome') {
        socket.send(JSON.stringify({ op: 'receive', id: 'r', topic: name, queue: 'q', credit: 20, keepLeases: true }))
        isReceiving = true
        unconfirmed.forEach(acknowledge)
      }
      if (op === 'drain') isReceiving = false
      if (op === 'ok') unconfirmed.delete(id)
      if (op === 'error' && isReceiving) tally.notice(problem.detail)
      for (const { value, attempt, receipt } of records) {
        tally.receive(value, attempt)
        void stage.runJob(value).then(() => acknowledge(receipt))
      }
    }
    stage.loop(name, async () => {
      socket = new WebSocket(`${stage.url.replace('http', 'ws')}/v1/ws`)
      socket.addEventListener('message', ({ data }) => onMessage(JSON.parse(data)))
      const { code } = await new Promise<CloseEvent>((resolve) => socket.addEventListener('close', resolve))
      isReceiving = false
      if (code !== 1012) throw new Error(`the socket closed with code ${code}`)
    })
    stage.defer(() => socket.close())
    stage.feed(name)
  },

  async 'event-source'(stage, name) {
    const tally = await stage.declare(name)
    const source = new EventSource(`${stage.url}/v1/topics/${name}/records/stream?from=earliest`)
    stage.defer(() => source.close())
    source.addEventListener('records', ({ data }) => {
      for (const { value } of JSON.parse(data).records) tally.receive(value)
    })
    source.addEventListener('problem', ({ data }) => tally.notice(data))
    stage.feed(name)
  },

  async sqs(stage, name) {
    const credentials = { accessKeyId: 'any', secretAccessKey: 'any' }
    const sqs = new SQS({
      endpoint: stage.url,
      region: 'local',
      credentials,
      maxAttempts: 1,
      // The manual requires an idle timeout below the notice from a client that does not retry.
      requestHandler: { httpAgent: { timeout: 2_000 } },
      useQueueUrlAsEndpoint: false,
    })
    stage.defer(() => sqs.destroy())
    const { QueueUrl } = await sqs.createQueue({ QueueName: name, Attributes: { VisibilityTimeout: '60' } })
    const tally = stage.tally(name)
    stage.loop(name, async () => {
      const { Messages = [] } = await sqs.receiveMessage({
        QueueUrl,
        MaxNumberOfMessages: 10,
        WaitTimeSeconds: 20,
        MessageSystemAttributeNames: ['ApproximateReceiveCount'],
      })
      for (const { Body, Attributes, ReceiptHandle } of Messages) {
        tally.receive(Body, Number(Attributes!.ApproximateReceiveCount))
        stage
          .runJob(Body)
          .then(() => sqs.deleteMessage({ QueueUrl, ReceiptHandle }))
          .catch(tally.notice)
      }
    })
    stage.feed(name, (value) => sqs.sendMessage({ QueueUrl, MessageBody: `${value}` }))
  },
}

/** Starts the applications, and resolves when all of them are receiving. */
export async function startApplications(stage: Stage, applications: Record<string, Application>): Promise<void> {
  await Promise.all(Object.entries(applications).map(([name, start]) => start(stage, name)))
  await stage.whenAllProgress()
}
