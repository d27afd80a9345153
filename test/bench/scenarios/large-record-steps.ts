// Measures how long a record of 10 MiB holds the event loop on each path. The figures are CPU time, and include garbage
// collections.

import { randomBytes } from 'node:crypto'
import { mkdtempSync } from 'node:fs'
import { join } from 'node:path'
import { Producer } from '../../../src/client/index.ts'
import { limits } from '../../../src/core/foundation/base/index.ts'
import { BrokerProcess } from '../../support/broker-process.ts'
import { encodeBatch } from '../../support/kafka/batches.ts'
import { kafkaPortOf, WireClient } from '../../support/kafka/wire-client.ts'
import { BrokerProbe } from '../probe.ts'
import type { ComparisonRun } from '../runner/run.ts'

const SECTION = 'Longest step for a record of 10 MiB'
const VALUE_BYTES = limits.LARGE_RECORD_BYTES_MAX - 1_024
const config = { recordBytesMax: limits.LARGE_RECORD_BYTES_MAX, flush: 'os' }
const [JSON_TYPE, NDJSON, RAW] = ['application/json', 'application/x-ndjson', 'application/octet-stream']

const fill = (unit: string): string => unit.repeat(VALUE_BYTES / Buffer.byteLength(unit))
const denseJson = (): string => `[${fill('{"a":[1,2]},')}0]`

interface Bench {
  readonly broker: BrokerProcess
  readonly kafka: WireClient
  readonly measure: (label: string, act: () => Promise<unknown>) => Promise<void>
  /** Sends a request to a path below /v1, and returns the size of the response. */
  readonly send: (request: string, headers?: Record<string, string>, body?: string | Uint8Array) => Promise<number>
}

export async function measureLargeRecordSteps(run: ComparisonRun): Promise<void> {
  const folder = mkdtempSync(join(run.options.dataFolder, 'naru-'))
  const probe = new BrokerProbe(folder, 1)
  const flags = ['--kafka-port=0', '--push-allow=127.0.0.1']
  const broker = await BrokerProcess.start({ data: join(folder, 'data'), flags, environment: probe.environment })
  await using cleanup = new AsyncDisposableStack()
  cleanup.defer(() => broker.kill())
  const kafka = WireClient.connect(kafkaPortOf(broker))
  cleanup.defer(() => kafka.close())
  // The broker closes a connection that stays silent after it has opened.
  await kafka.send('Metadata', { topics: [] })
  const bench: Bench = {
    broker,
    kafka,
    async measure(label, act) {
      const holdsMs: number[] = []
      while (holdsMs.length <= run.options.rounds) {
        await probe.takeCost()
        await act()
        holdsMs.push((await probe.takeCost()).holdMs)
      }
      console.error(`${label}: ${holdsMs.map((ms) => ms.toFixed(0)).join(', ')}`)
      const samples = { Warm: holdsMs.slice(1), Cold: holdsMs.slice(0, 1) }
      run.results.rows.push({ section: SECTION, label, unit: 'ms', better: 'lower', isCharted: false, samples })
    },
    async send(request, headers = {}, body) {
      const [method, path] = request.split(' ')
      const response = await fetch(`${broker.url}/v1/${path}`, { method, headers, body: body as BodyInit })
      if (!response.ok) throw new Error(`${request}: ${await response.text()}`)
      return (await response.bytes()).length
    },
  }
  await measureWrites(bench)
  await measureReads(bench, 'json', denseJson())
  await measureReads(bench, 'text', fill('17,"Zürich","a line of a CSV file"\n'))
  await measureReads(bench, 'binary', randomBytes(VALUE_BYTES))
  await measureReads(bench, 'zeros', new Uint8Array(VALUE_BYTES))
}

async function measureWrites({ broker, kafka, measure, send }: Bench): Promise<void> {
  await broker.call('PUT', '/v1/topics/t', { partitions: 1, config })
  await broker.call('PUT', '/v1/topics/k', { partitions: 1, config: { ...config, keyIndex: 'on' } })
  const [dense, binary] = [denseJson(), randomBytes(VALUE_BYTES)]
  const post = 'POST topics/t/records'
  const event = `{"specversion":"1.0","id":"1","source":"s","type":"t","data":${dense}}`
  const writes: [label: string, request: string, type: string, body: string | Uint8Array][] = [
    ['bytes', post, RAW, binary],
    ['dense JSON', post, JSON_TYPE, `{"value":${dense}}`],
    ['indented JSON', `${post}?format=value`, JSON_TYPE, `[${fill('\n  1,')}0]`],
    ['a string of escapes', post, JSON_TYPE, `{"value": "${fill('a\\n')}"}`],
    ['base64', post, JSON_TYPE, `{"valueBase64":"${binary.toBase64()}"}`],
    ['NDJSON with a key pointer', `${post}?keyPointer=/id`, NDJSON, `{${fill('"a":1,')}"id":1}\n`],
    ['a line of text', `${post}?split=lines`, 'text/plain', fill('text ')],
    ['a form body', post, 'application/x-www-form-urlencoded', dense],
    ['a CloudEvent', post, 'application/cloudevents+json', event],
    ['a key', 'PUT topics/k/keys/k', JSON_TYPE, dense],
    ['a transaction', 'POST records', JSON_TYPE, `{"records":[{"topic":"t","value":${dense}}]}`],
  ]
  for (const [label, request, type, body] of writes)
    await measure(`Write ${label}`, () => send(request, { 'content-type': type }, body))
  const gzipped = Bun.gzipSync(`{"value":${dense}}`)
  await measure('Write gzip', () => send(post, { 'content-type': JSON_TYPE, 'content-encoding': 'gzip' }, gzipped))
  await measure('Write and deliver a delayed record', () =>
    Promise.all([
      send('GET topics/t/records?from=latest&wait=30s&preview=1KiB'),
      send(`${post}?delay=100ms&format=value`, { 'content-type': JSON_TYPE }, dense),
    ]),
  )
  const producer = new Producer({ brokers: broker.url, recordBytesMax: config.recordBytesMax })
  await measure('Write a batch', () => producer.send('t', { json: dense }))
  await producer.close()
  for (const codec of ['none', 'zstd'] as const) {
    const batch = encodeBatch([dense], { codec })
    await measure(`Write through Kafka, compression ${codec}`, async () => {
      const { errorCode } = await kafka.produce('t', batch)
      if (errorCode !== 0) throw new Error(`Kafka error ${errorCode}`)
    })
  }
  await broker.call('DELETE', '/v1/topics/t')
}

async function measureReads(bench: Bench, topic: string, value: string | Uint8Array): Promise<void> {
  const { broker, kafka, measure, send } = bench
  const path = `topics/${topic}`
  await broker.call('PUT', `/v1/${path}`, { partitions: 1, config })
  await send(`POST ${path}/records?format=${topic === 'json' ? 'value' : 'raw'}`, { 'content-type': RAW }, value)
  let queueCount = 0
  const createQueue = async (settings = {}): Promise<string> => {
    await broker.call('PUT', `/v1/${path}/queues/q${++queueCount}`, { from: 'earliest', ...settings })
    return `q${queueCount}`
  }
  // Each returns the number of bytes that have arrived.
  const reads: Record<string, () => Promise<number>> = {
    fetch: () => send(`GET ${path}/records`),
    CloudEvents: () => send(`GET ${path}/records`, { accept: 'application/cloudevents-batch+json' }),
    ...(topic === 'json' && { search: () => send(`GET ${path}/search?pointer=/7/a/0&equals=1`) }),
    'event stream': () => readEvents(`${broker.url}/v1/${path}/records?from=earliest`),
    'queue receive': async () => send(`POST ${path}/queues/${await createQueue()}/receive?wait=30s&ack=now`),
    'queue frame': async () => receiveFrame(broker.url, topic, await createQueue()),
    push: () => receivePush((url) => createQueue({ from: 'earliest', push: { url } })),
    Kafka: async () => (await kafka.fetch(topic, 0)).records?.length ?? 0,
  }
  for (const [label, read] of Object.entries(reads))
    await measure(`Read ${topic}, ${label}`, async () => {
      if ((await read()) < value.length) throw new Error(`${label} did not deliver the record`)
    })
}

async function readEvents(url: string): Promise<number> {
  let bytes = 0
  for await (const chunk of (await fetch(url, { headers: { accept: 'text/event-stream' } })).body!)
    if ((bytes += chunk.length) > VALUE_BYTES && chunk.includes(0x0a)) break
  return bytes
}

function receiveFrame(url: string, topic: string, queue: string): Promise<number> {
  const socket = new WebSocket(`${url.replace('http', 'ws')}/v1/ws`, 'naru.v1.json')
  socket.onopen = () => socket.send(JSON.stringify({ op: 'receive', id: 'r', topic, queue, credit: 1 }))
  return new Promise<number>((resolve) => {
    socket.onmessage = ({ data }) => data.length > limits.RECORD_BYTES_MAX && resolve(data.length)
    socket.onclose = () => resolve(0)
  }).finally(() => socket.close())
}

async function receivePush(subscribe: (url: string) => Promise<unknown>): Promise<number> {
  const received = Promise.withResolvers<number>()
  const endpoint = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    async fetch(request) {
      received.resolve((await request.bytes()).length)
      return new Response(null, { headers: { connection: 'close' } })
    },
  })
  await subscribe(endpoint.url.href)
  return received.promise.finally(() => void endpoint.stop())
}
