// Tests that Kafka clients which wait, stall or flood leave the broker's memory bounded and its HTTP port usable.

import { afterAll, expect, test } from 'bun:test'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { connect } from 'node:net'
import { BrokerProcess, createScratchFolder, waitUntil } from '../../support/broker-process.ts'
import { decodeBatches, encodeBatch } from '../../support/kafka/batches.ts'
import {
  encodeRequest,
  fetchRequest,
  kafkaPortOf,
  produceRequest,
  WireClient,
} from '../../support/kafka/wire-client.ts'

const MIB = 1 << 20
/** The flooding and the stalled clients offer or request at least twice as much. */
const GROWTH_BYTES_MAX = 300 * MIB
const LARGE_BATCH = encodeBatch(Array<string>(1_000).fill('x'.repeat(1_000)))

const cleanup = new AsyncDisposableStack()
afterAll(() => cleanup.disposeAsync())
const { folder } = cleanup.adopt(createScratchFolder('kafka-load'), ({ remove }) => remove())
const broker = cleanup.adopt(await BrokerProcess.start({ data: folder, flags: ['--kafka-port', '0'] }), (one) =>
  one.kill(),
)
const port = kafkaPortOf(broker)

const residentBytes = (): number =>
  1024 * Number(/VmRSS:\s+(\d+)/.exec(readFileSync(`/proc/${broker.pid}/status`, 'utf8'))![1])

async function metric(name: string): Promise<number> {
  const lines = (await (await fetch(`${broker.url}/metrics`)).text()).split('\n')
  return Number(lines.find((line) => line.startsWith(`${name} `))!.slice(name.length))
}

const countFetches = (): Promise<number> => metric('naru_kafka_requests_total{api="Fetch"}')

/** Runs `load` on a new topic, while an HTTP client writes and reads and the broker's memory is watched. */
async function underWatch(topic: string, load: () => Promise<void>): Promise<void> {
  await broker.call('PUT', `/v1/topics/${topic}`, { partitions: 1 })
  const [before, done] = [residentBytes(), new AbortController()]
  const watch = async (): Promise<void> => {
    for (let value = 0; !done.signal.aborted; value++, await Bun.sleep(20)) {
      await broker.produce('http', [{ value }])
      expect(await broker.call('GET', '/v1/topics/http/records?from=-1')).toMatchObject({ records: [{ value }] })
      expect(residentBytes() - before).toBeLessThan(GROWTH_BYTES_MAX)
    }
  }
  await Promise.all([watch(), load().finally(() => done.abort())])
  await waitUntil(async () => (await metric('naru_kafka_connections')) === 0)
  expect(await metric('naru_budget_used_bytes{pool="kafka-responses"}')).toBe(0)
  await broker.call('DELETE', `/v1/topics/${topic}`)
}

test('a thousand idle consumers wait, and all get the next record', () =>
  underWatch('idle', async () => {
    using clients = new DisposableStack()
    const [before, fetches] = [await countFetches(), [] as ReturnType<WireClient['fetch']>[]]
    while (fetches.length < 1_000) {
      for (let i = 0; i < 100; i++)
        fetches.push(clients.use(WireClient.connect(port)).fetch('idle', 0, { maxWaitMs: 60_000 }))
      await waitUntil(async () => (await countFetches()) === before + fetches.length)
    }
    await broker.produce('idle', [{ value: 'wake' }])
    for (const { records } of await Promise.all(fetches)) expect(decodeBatches(records).nextOffset).toBe(1)
  }))

test.each([
  [30, 1_000],
  [16, 1],
])('%d consumers that have stopped reading do not hold up another (%d records per MB)', (count, recordsPerBatch) =>
  underWatch('stalled', async () => {
    using sockets = new DisposableStack()
    using reader = WireClient.connect(port)
    const batch = encodeBatch(Array<string>(recordsPerBatch).fill('x'.repeat(1_000_000 / recordsPerBatch)))
    for (let i = 0; i < 16; i++) await reader.produce('stalled', batch)
    const before = await countFetches()
    const requests = Buffer.concat(Array(100).fill(encodeRequest('Fetch', fetchRequest('stalled', 0), { version: 12 })))
    for (let i = 0; i < count; i++)
      sockets.adopt(connect(port, '127.0.0.1').pause(), (one) => one.destroy()).write(requests)
    await waitUntil(async () => (await countFetches()) >= before + count)
    for (let offset = 0; offset < 16 * recordsPerBatch;)
      offset = decodeBatches((await reader.fetch('stalled', offset, { maxWaitMs: 500 })).records, offset).nextOffset
    expect(await metric('naru_kafka_connections')).toBe(count + 1)
  }),
)

test('of the requests that a closed connection leaves behind, the writes run and the fetches do not', () =>
  underWatch('abandoned', async () => {
    const before = await countFetches()
    const waiting = encodeRequest('Fetch', fetchRequest('abandoned', 0, { maxWaitMs: 60_000 }), { version: 12 })
    const write = encodeRequest('Produce', { ...produceRequest('abandoned', encodeBatch(['last'])), acks: 0 })
    const socket = connect(port, '127.0.0.1')
    socket.write(Buffer.concat([...Array(100).fill(waiting), write]))
    await waitUntil(async () => (await countFetches()) > before)
    socket.destroy()
    await waitUntil(async () => (await broker.call('GET', '/v1/topics/abandoned/records')).records.length === 1)
    await waitUntil(async () => (await metric('naru_kafka_connections')) === 0)
    expect(await countFetches()).toBe(before + 1)
  }))

test('a producer that floods with acks=0 is held back, and loses nothing', () =>
  underWatch('flooded', async () => {
    const request = encodeRequest('Produce', { ...produceRequest('flooded', LARGE_BATCH), acks: 0 })
    const socket = connect(port, '127.0.0.1')
    for (let i = 0; i < 600; i++) if (!socket.write(request)) await once(socket, 'drain')
    socket.end()
    using client = WireClient.connect(port)
    await waitUntil(async () => (await client.fetch('flooded', 0, { partitionMaxBytes: 1 })).highWatermark === 600_000)
  }))

test('pipelined batches keep their order, although some are decompressed on another thread', async () => {
  await broker.call('PUT', '/v1/topics/ordered', { partitions: 1 })
  using client = WireClient.connect(port)
  const batches = [encodeBatch(Array(2).fill('x'.repeat(900_000)), { codec: 'gzip' }), encodeBatch(['a', 'b'])]
  const responses = await Promise.all(Array.from({ length: 20 }, (_, i) => client.produce('ordered', batches[i % 2])))
  expect(responses.map(({ baseOffset }) => baseOffset)).toEqual(responses.map((_, i) => 2 * i))
})
