// Tests a topic whose partitions are led by different brokers. Concurrent clients produce and read through every broker
// and transport, in a healthy cluster and while a leader is killed or paused.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { pollUntilTrue } from '../../support/broker-process.ts'
import { FailoverCluster } from '../../support/cluster.ts'
import { expectWithinTimeLimit } from '../../support/time-limit.ts'

const WAIT_TIMEOUT_MS = 90_000
/** Extra time allowed beyond a timeout, for slow test hosts. */
const SLACK_MS = 4_000
const BROKERS = [1, 2, 3]
const PARTITIONS = 6

interface PartitionView {
  partition: number
  leader: number | null
  isr: number[]
  highWatermark: number | null
}

let cluster: FailoverCluster
let topics = 0

beforeAll(async () => {
  cluster = await FailoverCluster.start(3)
})
afterAll(() => cluster.end())

async function freshTopic(replicationFactor: number): Promise<string> {
  const topic = `t${topics++}`
  await cluster.broker(1).setUp('PUT', `/v1/topics/${topic}`, { partitions: PARTITIONS, replicationFactor })
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
    const views = await partitionsOf(topic, 1)
    return views.length === PARTITIONS && new Set(views.map(({ leader }) => leader)).size === 3
  })
  return topic
}

async function partitionsOf(topic: string, broker: number): Promise<PartitionView[]> {
  return (await cluster.broker(broker).call<{ partitions: PartitionView[] }>('GET', `/v1/topics/${topic}`)).partitions
}

interface TimedResponse {
  status: number
  ms: number
  body: {
    code?: string
    outcome?: string
    cursor: string
    caughtUp: boolean
    records: { partition: number; key?: string; value: string }[]
    partitions: { partition: number; baseOffset: number; problem?: { code: string } }[]
  }
}

async function sendRequest(broker: number, path: string, init: RequestInit = {}): Promise<TimedResponse> {
  const startMs = performance.now()
  const response = await fetch(cluster.urlOf(broker) + path, init)
  return {
    status: response.status,
    body: (await response.json()) as TimedResponse['body'],
    ms: performance.now() - startMs,
  }
}

function post(broker: number, topic: string, key: string, value: string, query = ''): Promise<TimedResponse> {
  const body = JSON.stringify({ records: [{ key, value }] })
  const headers = { 'content-type': 'application/json' }
  return sendRequest(broker, `/v1/topics/${topic}/records${query}`, { method: 'POST', body, headers })
}

/**
 * The values that one client produced, in send order, split into acknowledged values and those with an unknown outcome.
 */
interface ProduceOutcomes {
  readonly kept: string[]
  readonly unknown: Set<string>
}

/** Produces values sequentially. A write is retried if its outcome is `none`, but not if its outcome is unknown. */
async function produce(broker: () => number, topic: string, client: string, count: number): Promise<ProduceOutcomes> {
  const sent: ProduceOutcomes = { kept: [], unknown: new Set() }
  for (let i = 0; i < count; i++) {
    const value = `${client}-${i}`
    for (;;) {
      const told = await post(broker(), topic, client, value, '?timeout=10s').catch(() => null)
      if (told?.status === 200) sent.kept.push(value)
      else if (told === null || told.body.outcome !== 'none') sent.unknown.add(value)
      else {
        await Bun.sleep(50)
        continue
      }
      break
    }
  }
  return sent
}

/** Collects the record values of an SSE or NDJSON stream until it closes. */
class HttpStreamReader {
  readonly values: string[] = []
  readonly #reader: ReadableStreamDefaultReader<Uint8Array>
  readonly ended: Promise<void>

  private constructor(reader: ReadableStreamDefaultReader<Uint8Array>) {
    this.#reader = reader
    this.ended = this.#run()
  }

  static async open(broker: number, path: string, accept: string): Promise<HttpStreamReader> {
    const response = await fetch(cluster.urlOf(broker) + path, { headers: { accept } })
    expect([response.status, path]).toEqual([200, path])
    return new HttpStreamReader(response.body!.getReader() as ReadableStreamDefaultReader<Uint8Array>)
  }

  async #run(): Promise<void> {
    const decoder = new TextDecoder()
    let rest = ''
    for (;;) {
      const { done, value } = await this.#reader.read().catch(() => ({ done: true, value: undefined }))
      if (done) return
      rest += decoder.decode(value, { stream: true })
      const end = rest.lastIndexOf('\n') + 1
      for (const [, found] of rest.slice(0, end).matchAll(/"value":"([^"]+)"/g)) this.values.push(found)
      rest = rest.slice(end)
    }
  }

  async close(): Promise<void> {
    await this.#reader.cancel().catch(() => {})
  }
}

class WebSocketReader {
  readonly values: string[] = []
  readonly #socket: WebSocket

  private constructor(socket: WebSocket) {
    this.#socket = socket
  }

  static async open(broker: number, topic: string): Promise<WebSocketReader> {
    const socket = new WebSocket(`${cluster.urlOf(broker).replace('http', 'ws')}/v1/ws`, ['naru.v1.json'])
    const follower = new WebSocketReader(socket)
    await new Promise<void>((resolve, reject) => {
      socket.onopen = () => socket.send(JSON.stringify({ op: 'subscribe', id: 's', topics: [topic], from: 'earliest' }))
      socket.onerror = () => reject(new Error('the socket failed'))
      socket.onmessage = ({ data }) => {
        const message = JSON.parse(String(data)) as { op: string; records?: { value: string }[] }
        if (message.op === 'subscribed') resolve()
        for (const { value } of message.records ?? []) follower.values.push(value)
      }
    })
    return follower
  }

  close(): Promise<void> {
    this.#socket.close()
    return Promise.resolve()
  }
}

type Reader = Pick<HttpStreamReader, 'values' | 'close'>

function openStreamReaders(topic: string, brokers: readonly number[]): Promise<Reader[]> {
  const records = `/v1/topics/${topic}/records`
  return Promise.all(
    brokers.flatMap((broker): Promise<Reader>[] => [
      HttpStreamReader.open(broker, `${records}?follow=true&format=record`, 'application/x-ndjson'),
      HttpStreamReader.open(broker, `${records}/stream`, 'text/event-stream'),
      WebSocketReader.open(broker, topic),
    ]),
  )
}

/** Reads the topic through one broker, following cursors until the response reports `caughtUp`. */
async function readAll(broker: number, topic: string): Promise<string[]> {
  const values: string[] = []
  let cursor = ''
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
    const { status, body } = await sendRequest(broker, `/v1/topics/${topic}/records?limit=50${cursor}`)
    if (status !== 200) return false
    cursor = `&cursor=${body.cursor}`
    values.push(...body.records.map(({ value }) => value))
    return body.caughtUp
  })
  return values
}

/**
 * Asserts that acknowledged values appear exactly once and in send order, values with an unknown outcome at most once,
 * and no other values.
 */
function expectDeliveredOnceInOrder(values: readonly string[], sent: readonly ProduceOutcomes[]): void {
  expect(new Set(values).size).toBe(values.length)
  const known = new Set(sent.flatMap(({ kept, unknown }) => [...kept, ...unknown]))
  expect(values.filter((value) => !known.has(value))).toEqual([])
  const stored = new Set(values)
  for (const { kept } of sent) {
    expect(kept.filter((value) => !stored.has(value))).toEqual([])
    const own = new Set(kept)
    expect(values.filter((value) => own.has(value))).toEqual(kept)
  }
}

async function metric(broker: number, name: string): Promise<number> {
  const text = await (await fetch(`${cluster.urlOf(broker)}/metrics`)).text()
  return Number(new RegExp(`^${name} (\\S+)$`, 'm').exec(text)?.[1] ?? 'NaN')
}

test('records produced concurrently through every broker are delivered once and in order on every transport', async () => {
  const topic = await freshTopic(1)
  const readers = await openStreamReaders(topic, BROKERS)
  const sent = await Promise.all(
    Array.from({ length: 12 }, (_, i) => {
      let turn = i
      return produce(() => BROKERS[turn++ % 3], topic, `c${i}`, 25)
    }),
  )
  const count = sent.reduce((sum, { kept }) => sum + kept.length, 0)
  expect(count).toBe(12 * 25)
  for (const { values } of readers) {
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, () => Promise.resolve(values.length >= count))
    expectDeliveredOnceInOrder(values, sent)
  }
  for (const broker of BROKERS) {
    expectDeliveredOnceInOrder(await readAll(broker, topic), sent)
    const views = await partitionsOf(topic, broker)
    expect(views.reduce((sum, { highWatermark }) => sum + highWatermark!, 0)).toBe(count)
  }
  for (const reader of readers) await reader.close()
  // Remote fetches must stop after their consumers disconnect.
  for (const broker of BROKERS) {
    await pollUntilTrue(
      Date.now() + WAIT_TIMEOUT_MS,
      async () => (await metric(broker, 'naru_place_reads_served')) === 0,
    )
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await metric(broker, 'naru_place_asked')) === 0)
  }
})

test('streaming consumers receive all records of a backlog that spans several inter-broker messages', async () => {
  const topic = await freshTopic(1)
  const values = Array.from({ length: 4 }, (_, i) => `${i}-${'x'.repeat(192 * 1024)}`)
  for (const value of values) expect((await post(1, topic, 'k', value)).status).toBe(200)
  const readers = await openStreamReaders(topic, BROKERS)
  for (const reader of readers) {
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, () => Promise.resolve(reader.values.length >= values.length))
    expect(reader.values.map((value) => value.slice(0, 3))).toEqual(values.map((value) => value.slice(0, 3)))
    await reader.close()
  }
})

test('a long poll that starts while a leader is paused gets its records once it resumes', async () => {
  const topic = await freshTopic(1)
  const { partition } = (await partitionsOf(topic, 1)).find(({ leader }) => leader === 2)!
  const records = `/v1/topics/${topic}/records`
  const { cursor } = (await sendRequest(1, records)).body
  process.kill(cluster.broker(2).pid, 'SIGSTOP')
  const poll = () => [sendRequest(1, `${records}?wait=45s&cursor=${cursor}`), sendRequest(3, `${records}?wait=45s`)]
  const polls = poll()
  // A plain read returns once the broker has given up on the leader.
  await sendRequest(3, records)
  polls.push(...poll())
  await sendRequest(3, records)
  process.kill(cluster.broker(2).pid, 'SIGCONT')
  const write = () =>
    sendRequest(2, `/v1/topics/${topic}/partitions/${partition}/records`, { method: 'POST', body: 'x' })
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await write()).status === 200)
  const writtenAtMs = performance.now()
  expect((await Promise.all(polls)).map(({ body }) => body.records[0]?.partition)).toEqual(polls.map(() => partition))
  expectWithinTimeLimit(performance.now() - writtenAtMs, 2_000 + SLACK_MS)
})

test('if a leader is paused, requests for its partitions fail with 503 or 504 and other partitions stay available', async () => {
  const topic = await freshTopic(1)
  for (let i = 0; i < 30; i++) expect((await post(1, topic, `k${i}`, `v${i}`)).status).toBe(200)
  const views = await partitionsOf(topic, 1)
  const own = views.filter(({ leader }) => leader === 2).map(({ partition }) => partition)
  const records = `/v1/topics/${topic}/records`
  process.kill(cluster.broker(2).pid, 'SIGSTOP')
  try {
    const [all, waited, alone, written, here] = await Promise.all([
      sendRequest(1, records),
      sendRequest(3, `${records}?wait=1s&minBytes=1MiB`),
      sendRequest(1, `/v1/topics/${topic}/partitions/${own[0]}/records`),
      sendRequest(1, `/v1/topics/${topic}/partitions/${own[0]}/records?timeout=2s`, { method: 'POST', body: 'x' }),
      sendRequest(1, `/v1/topics/${topic}/partitions/${views.find(({ leader }) => leader === 3)!.partition}/records`, {
        method: 'POST',
        body: 'y',
      }),
    ])
    for (const { status, body, ms } of [all, waited]) {
      expect(status).toBe(200)
      expectWithinTimeLimit(ms, 4_000 + SLACK_MS)
      expect(body.records.length).toBeGreaterThan(0)
      const troubled = body.partitions.filter(({ problem }) => problem !== undefined)
      expect(troubled.map(({ partition }) => partition)).toEqual(own)
      expect(body.caughtUp).toBe(false)
    }
    expect([alone.status, alone.body.outcome]).toEqual([503, 'none'])
    expectWithinTimeLimit(alone.ms, 4_000 + SLACK_MS)
    expect([written.status, written.body.code, written.body.outcome]).toEqual([504, 'outcome-unknown', 'unknown'])
    expectWithinTimeLimit(written.ms, 2_500 + SLACK_MS)
    expect(here.status).toBe(200)
  } finally {
    process.kill(cluster.broker(2).pid, 'SIGCONT')
  }
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await post(1, topic, 'k0', 'again')).status === 200)
  const values = await readAll(1, topic)
  for (let i = 0; i < 30; i++) expect(values.filter((value) => value === `v${i}`)).toEqual([`v${i}`])
})

test('acknowledged records stay readable and streams on other brokers continue if a leader is killed', async () => {
  const topic = await freshTopic(3)
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
    const views = await partitionsOf(topic, 1)
    return views.every(({ isr }) => isr.length === 3)
  })
  const readers = await openStreamReaders(topic, [1, 3])
  const producing = Promise.all(
    Array.from({ length: 8 }, (_, i) => {
      let turn = i
      return produce(() => [1, 3][turn++ % 2], topic, `k${i}`, 60)
    }),
  )
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, () => Promise.resolve(readers[0].values.length > 100))
  await cluster.kill(2)
  const sent = await producing
  const kept = sent.reduce((sum, one) => sum + one.kept.length, 0)
  const stored = await readAll(1, topic)
  expectDeliveredOnceInOrder(stored, sent)
  expectDeliveredOnceInOrder(await readAll(3, topic), sent)
  for (const { values } of readers) {
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, () => Promise.resolve(values.length >= stored.length))
    expectDeliveredOnceInOrder(values, sent)
  }
  expect(kept).toBeGreaterThan(8 * 60 * 0.9)
  for (const reader of readers) await reader.close()
  await cluster.startBroker(2)
})

test('a request with an Idempotency-Key is applied once if it is sent concurrently through all brokers', async () => {
  const topic = await freshTopic(1)
  const repeat = (broker: number, key: string, values: readonly string[]): Promise<TimedResponse> =>
    sendRequest(broker, `/v1/topics/${topic}/records`, {
      method: 'POST',
      body: JSON.stringify({ records: values.map((value, i) => ({ key: `k${i}`, value })) }),
      headers: { 'content-type': 'application/json', 'idempotency-key': key },
    })
  const sent: string[] = []
  for (let round = 0; round < 8; round++) {
    const values = Array.from({ length: 20 }, (_, i) => `round-${round}-${i}`)
    sent.push(...values)
    const answers = await Promise.all([...BROKERS, ...BROKERS].map((broker) => repeat(broker, `key-${round}`, values)))
    expect(answers.map(({ status }) => status)).toEqual(answers.map(() => 200))
    const places = answers.map(({ body }) => body.partitions)
    expect(places).toEqual(places.map(() => places[0]))
    const other = await repeat((round % 3) + 1, `key-${round}`, [...values, 'one more'])
    expect([other.status, other.body.code]).toEqual([422, 'key-conflict'])
  }
  for (const broker of BROKERS) expect((await readAll(broker, topic)).sort()).toEqual([...sent].sort())
})
