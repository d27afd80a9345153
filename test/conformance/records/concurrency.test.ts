// Tests isolation between concurrent clients. Each topic has unique values, so bytes leaked from another client's
// response are detected in any format. Every read endpoint and transport must return exactly the records of the
// client's topic, and every produce route must store exactly the client's records at the offsets that it returned.

import { expect, test } from 'bun:test'
import { BatchBuilder, RecordAttribute, RecordFieldSpans } from '../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../src/edge/host/index.ts'
import {
  sendRequest,
  uniqueTopicName,
  sendGet,
  JSON_CONTENT_TYPE,
  ACCEPT_NDJSON,
  NDJSON_CONTENT_TYPE,
  createChunkedBody,
  sendPost,
  type FetchedRecord,
} from '../client.ts'
import { uniqueGroupName, GroupTestClient } from '../groups/group-client.ts'
import { describeOnCluster, forEachTarget, type ConformanceTarget } from '../target.ts'
import { repetitionCount, sampleRepetitions } from '../../support/repetitions.ts'

const CLIENTS = 12
const ROUNDS = repetitionCount(4, 2)
/**
 * Maximum number of consecutive responses without a value before the test gives up, because a corrupt response may
 * contain none.
 */
const EMPTY_RESPONSES_MAX = 8
const VALUE = /only-in-(\w+)-round-(\d+)\.x*/g
const RAW = { 'content-type': 'application/octet-stream' }
const BATCH_TYPE = { 'content-type': 'application/vnd.naru.batch' }

/** Builds a value whose length differs per client and round, so that mixed-up buffers also produce wrong boundaries. */
function valueOf(topic: string, client: number, round: number): string {
  return `only-in-${topic}-round-${round}.${'x'.repeat((client * 37 + round * 11) % 300)}`
}

function batchOf(value: string): Uint8Array {
  const record = new RecordFieldSpans()
  record.value = new TextEncoder().encode(JSON.stringify(value))
  record.valueEnd = record.value.length
  record.attributes = RecordAttribute.json
  const builder = new BatchBuilder(bunCodec)
  builder.add(record, Date.now())
  return builder.finish({ compression: 'none', attributes: 0 }).slice()
}

/** One consumer. `next` returns the next response as text and advances the consumer's position. */
interface Reader {
  next(): Promise<string>
  close(): Promise<void> | void
}

type ReaderFactory = (target: ConformanceTarget, topic: string) => Promise<Reader> | Reader

const nothing = (): void => {}

/** Creates a consumer that long-polls from the cursor of its previous response. */
function createPollingReader(
  target: ConformanceTarget,
  first: string,
  pathOf: (cursor: string) => string,
  headers = {},
): Reader {
  let path = first
  return {
    async next() {
      const response = await target.fetch(path, { headers })
      const bytes = new Uint8Array(await response.arrayBuffer())
      const text = new TextDecoder('latin1').decode(bytes)
      expect([response.status, path]).toEqual([200, path])
      const cursor = response.headers.get('naru-cursor') ?? (JSON.parse(text) as { cursor: string }).cursor
      path = pathOf(cursor)
      return text
    },
    close: nothing,
  }
}

/** Creates a consumer of a streaming response. `next` reads until a complete line with a test value has arrived. */
async function createStreamingReader(
  target: ConformanceTarget,
  path: string,
  headers: Record<string, string>,
): Promise<Reader> {
  const response = await target.fetch(path, { headers })
  expect([response.status, path]).toEqual([200, path])
  const reader = response.body!.getReader()
  const decoder = new TextDecoder()
  let rest = ''
  return {
    async next() {
      for (;;) {
        const end = rest.lastIndexOf('\n') + 1
        if (rest.slice(0, end).includes('only-in-')) {
          const text = rest.slice(0, end)
          rest = rest.slice(end)
          return text
        }
        const { done, value } = await reader.read()
        if (done) return rest
        rest += decoder.decode(value, { stream: true })
      }
    },
    close: () => reader.cancel(),
  }
}

async function socketReader(target: ConformanceTarget, topic: string): Promise<Reader> {
  const { socket, messages } = await openSocket(target)
  socket.send(JSON.stringify({ op: 'subscribe', id: 's', topics: [topic], from: 'earliest' }))
  await messages.of('subscribed')
  return { next: async () => JSON.stringify(await messages.of('records')), close: () => socket.close() }
}

interface Message {
  op: string
  offset?: number
  partitions?: { partition: number; baseOffset: number }[]
}

class Messages {
  readonly #messages: Message[] = []
  #changed: () => void = nothing

  take(message: Message): void {
    this.#messages.push(message)
    this.#changed()
  }

  async of(op: string): Promise<Message> {
    for (;;) {
      const at = this.#messages.findIndex((message) => message.op === op)
      if (at >= 0) return this.#messages.splice(at, 1)[0]
      await new Promise<void>((resolve) => {
        this.#changed = resolve
      })
    }
  }
}

async function openSocket({ port }: ConformanceTarget): Promise<{ socket: WebSocket; messages: Messages }> {
  const socket = new WebSocket(`ws://127.0.0.1:${port}/v1/ws`, ['naru.v1.json'])
  const messages = new Messages()
  socket.addEventListener('message', ({ data }) => messages.take(JSON.parse(String(data)) as Message))
  await new Promise((resolve, reject) => {
    socket.addEventListener('open', resolve)
    socket.addEventListener('error', reject)
  })
  return { socket, messages }
}

async function groupReader(target: ConformanceTarget, topic: string): Promise<Reader> {
  const group = new GroupTestClient(() => target, uniqueGroupName())
  let { generation } = await group.join('m', { topics: [topic], from: 'earliest' })
  let commit = ''
  return {
    async next() {
      const polled = await group.poll('m', `wait=20s&generation=${generation}${commit}`)
      generation = polled.generation
      if (polled.records.length > 0) commit = `&commit=${polled.cursor}`
      return JSON.stringify(polled.records)
    },
    close: () => group.leave('m'),
  }
}

const WAIT = 'wait=20s'

const readers: Readonly<Record<string, ReaderFactory>> = {
  'JSON fetch': (target, topic) => {
    const path = `/v1/topics/${topic}/records?${WAIT}`
    return createPollingReader(target, path, (cursor) => `${path}&cursor=${cursor}`)
  },
  'NDJSON fetch from one partition': (target, topic) => {
    const path = `/v1/topics/${topic}/partitions/0/records?${WAIT}`
    return createPollingReader(target, path, (cursor) => `${path}&cursor=${cursor}`, ACCEPT_NDJSON)
  },
  'binary batch fetch': (target, topic) => {
    const path = `/v1/topics/${topic}/partitions/0/batches?${WAIT}`
    return createPollingReader(target, path, (cursor) => `${path}&cursor=${cursor}`)
  },
  'multi-topic fetch': async (target, topic) => {
    const quiet = uniqueTopicName()
    await makeTopic(target, quiet)
    await sendPost(target, `/v1/topics/${quiet}/records`, 'quiet', RAW)
    const path = `/v1/records?topics=${topic},${quiet}&${WAIT}`
    const { cursor } = (await sendGet(target, path)).json as unknown as { cursor: string }
    return createPollingReader(target, `${path}&cursor=${cursor}`, (next) => `${path}&cursor=${next}`)
  },
  'streaming NDJSON': (target, topic) =>
    createStreamingReader(target, `/v1/topics/${topic}/partitions/0/records?follow=true&from=0`, ACCEPT_NDJSON),
  'server-sent events': (target, topic) => createStreamingReader(target, `/v1/topics/${topic}/records/stream`, {}),
  'consumer group polls': groupReader,
}

/** Consumers that need a real TCP port. */
const portReaders: Readonly<Record<string, ReaderFactory>> = { WebSocket: socketReader }

type ProduceFunction = (
  target: ConformanceTarget,
  topic: string,
  value: string,
) => Promise<{ partition: number; baseOffset: number }>

function firstProducedOffset(answer: { status: number; text: string; json: Record<string, unknown> }): {
  partition: number
  baseOffset: number
} {
  expect([answer.status, answer.text]).toEqual([200, answer.text])
  return (answer.json['partitions'] as { partition: number; baseOffset: number }[])[0]
}

const senders: Readonly<Record<string, ProduceFunction>> = {
  'a raw value': async (target, topic, value) =>
    firstProducedOffset(await sendPost(target, `/v1/topics/${topic}/records`, value, RAW)),
  'a JSON array': async (target, topic, value) =>
    firstProducedOffset(
      await sendPost(target, `/v1/topics/${topic}/records`, JSON.stringify([{ value }]), JSON_CONTENT_TYPE),
    ),
  'an NDJSON body': async (target, topic, value) =>
    firstProducedOffset(
      await sendPost(target, `/v1/topics/${topic}/records`, `${JSON.stringify(value)}\n`, NDJSON_CONTENT_TYPE),
    ),
  'chunked NDJSON to one partition': async (target, topic, value) => {
    const line = `${JSON.stringify(value)}\n`
    const body = createChunkedBody([line.slice(0, 9), line.slice(9, 20), line.slice(20)])
    return firstProducedOffset(
      await sendPost(target, `/v1/topics/${topic}/partitions/0/records`, body, NDJSON_CONTENT_TYPE),
    )
  },
  'binary batches': async (target, topic, value) =>
    firstProducedOffset(await sendPost(target, `/v1/topics/${topic}/partitions/0/batches`, batchOf(value), BATCH_TYPE)),
}

const portSenders: Readonly<Record<string, ProduceFunction>> = {
  WebSocket: async (target, topic, value) => {
    const { socket, messages } = await openSocket(target)
    socket.send(JSON.stringify({ op: 'produce', id: 'p', topic, records: [{ value }] }))
    const { partitions } = await messages.of('produced')
    socket.close()
    return partitions![0]
  },
}

/** Creates a topic with one replica, so that in a cluster the brokers must forward requests to each other. */
async function makeTopic(target: ConformanceTarget, topic: string): Promise<void> {
  const made = await sendRequest(target, 'PUT', `/v1/topics/${topic}`, {
    body: '{"replicationFactor":1}',
    headers: JSON_CONTENT_TYPE,
  })
  expect(made.status).toBe(201)
}

async function topicsFor(target: ConformanceTarget): Promise<string[]> {
  const topics = Array.from({ length: CLIENTS }, uniqueTopicName)
  for (const topic of topics) await makeTopic(target, topic)
  return topics
}

/**
 * Produces a value and retries on retryable errors. On a busy host, a broker whose heartbeat is late is fenced briefly.
 */
async function produceWithRetry(target: ConformanceTarget, topic: string, value: string): Promise<void> {
  for (;;) {
    const { status, json } = await sendPost(target, `/v1/topics/${topic}/records`, value, RAW)
    if (status === 200) return
    expect(json).toMatchObject({ outcome: 'none', retryable: true })
    await new Promise((resolve) => setTimeout(resolve, 50))
  }
}

/** Extracts all test values from a JSON or binary response. */
const valuesIn = (text: string): string[] => [...text.matchAll(VALUE)].map(([value]) => value)

async function expectIsolatedReads(target: ConformanceTarget, open: ReaderFactory): Promise<void> {
  const topics = await topicsFor(target)
  const clients = await Promise.all(topics.map((topic) => open(target, topic)))
  for (let round = 0; round < ROUNDS; round++) {
    const wanted = topics.map((topic, client) => valueOf(topic, client, round))
    const reading = clients.map(async (client) => {
      let values: string[] = []
      for (let answers = 0; values.length === 0 && answers < EMPTY_RESPONSES_MAX; answers++)
        values = valuesIn(await client.next())
      return values
    })
    await Promise.all(topics.map((topic, client) => produceWithRetry(target, topic, wanted[client])))
    expect(await Promise.all(reading)).toEqual(wanted.map((value) => [value]))
  }
  for (const client of clients) await client.close()
}

async function expectIsolatedProduces(target: ConformanceTarget, send: ProduceFunction): Promise<void> {
  const topics = await topicsFor(target)
  const shared = topics[0]
  for (let round = 0; round < ROUNDS; round++) {
    const sent = topics.flatMap((topic, client) => [
      { topic, value: valueOf(topic, client, round) },
      { topic: shared, value: valueOf(`${topic}_shared`, client, round) },
    ])
    const places = await Promise.all(sent.map(({ topic, value }) => send(target, topic, value)))
    // Read the values back concurrently by offset. These requests do not wait.
    const stored = await Promise.all(
      sent.map(async ({ topic }, i) => {
        const { partition, baseOffset } = places[i]
        const answer = await sendGet(target, `/v1/topics/${topic}/partitions/${partition}/records/${baseOffset}`)
        return valuesIn(answer.text)
      }),
    )
    expect(stored).toEqual(sent.map(({ value }) => [value]))
  }
  const answer = await sendGet(target, `/v1/topics/${shared}/records`)
  expect((answer.json['records'] as FetchedRecord[]).length).toBe(ROUNDS * (CLIENTS + 1))
}

forEachTarget((target) => {
  for (const [what, open] of Object.entries(readers)) {
    test(`concurrent consumers each receive only their own records: ${what}`, () => expectIsolatedReads(target(), open))
  }
  for (const [what, send] of Object.entries(senders)) {
    test(`concurrent producers each find their record at the returned offset: ${what}`, () =>
      expectIsolatedProduces(target(), send))
  }
})

forEachTarget(
  (target) => {
    for (const [what, open] of Object.entries(portReaders)) {
      test(`concurrent consumers each receive only their own records: ${what}`, () =>
        expectIsolatedReads(target(), open))
    }
    for (const [what, send] of Object.entries(portSenders)) {
      test(`concurrent producers each find their record at the returned offset: ${what}`, () =>
        expectIsolatedProduces(target(), send))
    }
  },
  { needsPort: true },
)

// Repeat the tests through arbitrary brokers of a cluster. Group polls go to the coordinator and are covered by other
// tests.
describeOnCluster((target) => {
  const { 'consumer group polls': _, ...ofRecords } = readers
  for (const [what, open] of sampleRepetitions(Object.entries({ ...ofRecords, ...portReaders }), 3)) {
    test(`concurrent consumers each receive only their own records: ${what}`, () => expectIsolatedReads(target(), open))
  }
  for (const [what, send] of sampleRepetitions(Object.entries({ ...senders, ...portSenders }), 3)) {
    test(`concurrent producers each find their record at the returned offset: ${what}`, () =>
      expectIsolatedProduces(target(), send))
  }
})
