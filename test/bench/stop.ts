// Measures how long brokers take to exit under HTTP, WebSocket, SQS and Kafka load: one of three, and then all three at
// once. Jobs take 50 ms. After the restart, it checks that each acknowledged record is stored once.
//
//   scripts/build && bun test/bench/stop.ts [--rounds 3] [--profiles local,cloud] [--beside OTHER_EXECUTABLE]

import { SQS } from '@aws-sdk/client-sqs'
import { Kafka, logLevel, Partitioners } from 'kafkajs'
import { parseArgs } from 'node:util'
import { PROFILES } from '../support/broker-host.ts'
import { binaryPath, waitUntil } from '../support/broker-process.ts'
import { FailoverCluster } from '../support/cluster.ts'
import { findFreePort } from '../support/free-port.ts'

const IDS = [1, 2, 3]
const JOB_MS = 50
const LOAD_MS = 2_000

/** Clients of every broker. No write is retried, so a record that is stored twice is the broker's fault. */
class Load {
  readonly acknowledged = { http: [], socket: [], sqs: [], kafka: [] }
  isEnded = false
  #count = 0

  repeat(step: () => Promise<unknown>): void {
    void (async () => {
      while (!this.isEnded)
        await step().then(
          () => Bun.sleep(20),
          () => Bun.sleep(100),
        )
    })()
  }

  write(topic: string, send: (value: number) => Promise<unknown>): void {
    this.repeat(async () => {
      const value = this.#count++
      await send(value)
      this.acknowledged[topic].push(value)
    })
  }

  startHttp(url: string): void {
    const post = async (path: string, json: object) => {
      const headers = { 'content-type': 'application/json' }
      const response = await fetch(`${url}/v1/topics/http/${path}`, {
        method: 'POST',
        headers,
        body: JSON.stringify(json),
      })
      return response.ok ? response.json() : Promise.reject(new Error(await response.text()))
    }
    this.write('http', (value) => post('records', [{ value }]))
    this.repeat(async () => {
      const { records } = await post('queues/q/receive?wait=20s&limit=10', {})
      await Bun.sleep(JOB_MS)
      await post('queues/q/ack', { receipts: records.map(({ receipt }) => receipt) })
    })
  }

  startSocket(url: string): void {
    let send: (message: object) => void = () => {}
    this.repeat(async () => {
      const value = this.#count++
      send({ op: 'produce', id: `${value}`, topic: 'socket', records: [{ value }] })
    })
    this.repeat(() => {
      const socket = new WebSocket(`${url}/v1/ws`)
      socket.onopen = () => {
        send = (message) => socket.send(JSON.stringify(message))
        send({ op: 'receive', id: 'r', topic: 'socket', queue: 'q', credit: 10 })
      }
      socket.onmessage = ({ data }) => {
        const { op, id, records = [] } = JSON.parse(data)
        if (op === 'drain') send = () => {}
        if (op === 'produced') this.acknowledged.socket.push(Number(id))
        for (const { receipt } of records)
          setTimeout(() => send({ op: 'ack', id: 'a', sub: 'r', receipts: [receipt] }), JOB_MS)
      }
      return new Promise((resolve) => (socket.onclose = resolve))
    })
  }

  async startSqs(endpoint: string): Promise<void> {
    const credentials = { accessKeyId: 'any', secretAccessKey: 'any' }
    const sqs = new SQS({ endpoint, region: 'local', credentials, maxAttempts: 1, useQueueUrlAsEndpoint: false })
    const { QueueUrl } = await sqs.createQueue({ QueueName: 'sqs' })
    const work = await sqs.createQueue({ QueueName: 'sqs-jobs' })
    this.write('sqs', (value) => sqs.sendMessage({ QueueUrl, MessageBody: `${value}` }))
    this.repeat(async () => {
      const { QueueUrl } = work
      await sqs.sendMessage({ QueueUrl, MessageBody: 'job' })
      const { Messages = [] } = await sqs.receiveMessage({ QueueUrl, WaitTimeSeconds: 20 })
      await Bun.sleep(JOB_MS)
      for (const { ReceiptHandle } of Messages) await sqs.deleteMessage({ QueueUrl, ReceiptHandle })
    })
  }

  async startKafka(brokers: string[]): Promise<void> {
    const kafka = new Kafka({ brokers, logLevel: logLevel.NOTHING })
    const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner, retry: { retries: 0 } })
    const consumer = kafka.consumer({ groupId: 'g', retry: { restartOnFailure: async () => !this.isEnded } })
    await consumer.subscribe({ topic: 'kafka' })
    await consumer.run({ eachMessage: async () => {} })
    this.write('kafka', async (value) => {
      await producer.connect()
      await producer.send({ topic: 'kafka', messages: [{ value: `${value}` }] })
    })
  }
}

async function measure(binary: string, profile: string) {
  await using stack = new AsyncDisposableStack()
  const cluster = stack.adopt(new FailoverCluster([], {}, undefined, PROFILES[profile]), (one) => one.end())
  const ports = IDS.map(() => findFreePort())
  const start = (id: number) => cluster.startBroker(id, ['--kafka-port', `${ports[id - 1]}`], binary)
  const whenInSync = (id: number) => waitUntil(async () => (await fetch(`${cluster.urlOf(id)}/readyz?inSync=true`)).ok)
  const timeStop = async (ids: number[]): Promise<number> => {
    await Bun.sleep(LOAD_MS)
    const brokers = ids.map((id) => cluster.broker(id))
    const startMs = performance.now()
    await Promise.all(ids.map((id) => cluster.stop(id)))
    const stopMs = Math.round(performance.now() - startMs)
    for (const { output } of brokers)
      for (const line of output.match(/^.*"(stop-waiting|drain-ended)".*$/gm) ?? []) console.error(line)
    return stopMs
  }
  await start(1)
  await Promise.all([2, 3].map(start))
  await cluster.settled(3)
  for (const topic of ['http', 'socket', 'kafka'])
    await cluster.broker(1).setUp('PUT', `/v1/topics/${topic}`, { partitions: 3 })
  for (const topic of ['http', 'socket']) await cluster.broker(1).setUp('PUT', `/v1/topics/${topic}/queues/q`, {})
  // A failed job creates the topic for the history of attempts. The first stop of a new cluster would otherwise do so.
  await cluster.broker(1).produce('http', [{ value: -1 }])
  const { records } = await cluster.broker(1).setUp('POST', '/v1/topics/http/queues/q/receive?wait=10s')
  await cluster.broker(1).setUp('POST', '/v1/topics/http/queues/q/nack', { receipts: [records[0].receipt] })
  await cluster.broker(1).setUp('GET', '/v1/topics/http/queues/q/attempts')
  const load = new Load()
  await load.startKafka(ports.map((port) => `127.0.0.1:${port}`))
  for (const url of IDS.map((id) => cluster.urlOf(id))) {
    await load.startSqs(url)
    load.startHttp(url)
    load.startSocket(url)
  }
  const oneMs = await timeStop([1])
  await start(1)
  await whenInSync(1)
  await cluster.broker(1).setUp('POST', '/v1/cluster/balance', { what: 'leaders' })
  const allMs = await timeStop(IDS)
  load.isEnded = true
  await Promise.all(IDS.map(start))
  await Promise.all(IDS.map(whenInSync))
  const result = { oneMs, allMs, acknowledged: 0, lost: 0, doubled: 0 }
  for (const [topic, values] of Object.entries(load.acknowledged)) {
    if (values.length === 0) throw new Error(`no write to ${topic} has succeeded`)
    const stored = (await cluster.broker(1).readValues(topic)).map(Number)
    result.acknowledged += values.length
    result.lost += new Set(values).difference(new Set(stored)).size
    result.doubled += stored.length - new Set(stored).size
  }
  return result
}

const { rounds, profiles, beside } = parseArgs({
  options: {
    rounds: { type: 'string', default: '3' },
    profiles: { type: 'string', default: 'local,cloud' },
    beside: { type: 'string' },
  },
}).values
const rows = []
for (const profile of profiles.split(','))
  for (let round = 0; round < Number(rounds); round++)
    for (const [name, binary] of Object.entries({ naru: binaryPath(), ...(beside && { beside }) }))
      rows.push({ profile, name, ...(await measure(binary, profile)) })
console.table(rows)
// KafkaJS keeps reconnecting.
process.exit(rows.some(({ lost, doubled }) => lost + doubled > 0) ? 1 : 0)
