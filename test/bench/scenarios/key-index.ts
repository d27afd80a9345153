// Key index benchmarks with a million keys. Reads are compared with fetching one record by offset, and produce requests
// with a topic that has no index.

import { BatchBuilder, RecordFieldSpans } from '../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../src/edge/host/index.ts'
import { type BrokerProcess, createScratchFolder } from '../../support/broker-process.ts'
import { type BenchContext, type BenchResultRow, createBenchTopic } from '../bench-world.ts'
import { compareVariants } from '../comparison.ts'
import { encodeHttpRequest } from '../load.ts'
import { BATCH_CONTENT_TYPE, JSON_CONTENT_TYPE, RAW_RECORD_BYTES, rawRecordValue } from '../payloads.ts'
import { MetricsSnapshot, startBroker } from '../servers.ts'

const KEY_COUNT = 1_000_000
const RECORDS_PER_REQUEST = 1_000
/** A read verifies the entire batch of its record, so small batches show the cost of the index best. */
const RECORDS_PER_READ_BATCH = 10
const READ_PATH_COUNT = 100_000
const INDEXED = { keyIndex: 'on' }
const encoder = new TextEncoder()

const keyOf = (i: number): string => `customer-${i}`

/** Builds the body of a request with the keys from `first`. */
function batchesFrom(first: number, recordsPerBatch: number): Uint8Array {
  const builder = new BatchBuilder(bunCodec)
  const record = Object.assign(new RecordFieldSpans(), {
    value: rawRecordValue,
    valueEnd: RAW_RECORD_BYTES,
    keyStart: 0,
  })
  const batches: Uint8Array[] = []
  for (let i = first; i < first + RECORDS_PER_REQUEST; i++) {
    record.key = encoder.encode(keyOf(i))
    record.keyEnd = record.key.length
    builder.add(record, 1_800_000_000_000)
    if (builder.recordCount === recordsPerBatch) batches.push(builder.finish())
  }
  return Buffer.concat(batches)
}

function jsonFrom(first: number): string {
  const value = 'a'.repeat(RAW_RECORD_BYTES - 2)
  return JSON.stringify({
    records: Array.from({ length: RECORDS_PER_REQUEST }, (_, i) => ({ key: keyOf(first + i), value })),
  })
}

async function writeAllKeys({ url }: BrokerProcess, topic: string, recordsPerBatch: number): Promise<void> {
  for (let first = 0; first < KEY_COUNT; first += RECORDS_PER_REQUEST) {
    const init = { method: 'POST', body: batchesFrom(first, recordsPerBatch), headers: BATCH_CONTENT_TYPE }
    const response = await fetch(`${url}/v1/topics/${topic}/partitions/0/batches`, init)
    const text = await response.text()
    if (!response.ok) throw new Error(text)
  }
}

export async function benchKeyIndex(context: BenchContext): Promise<BenchResultRow[]> {
  // An earlier executable has no key index.
  const world = { ...context, beside: null }
  const { broker } = world
  const indexed = await createBenchTopic(world, 1, INDEXED)
  const plain = await createBenchTopic(world)
  await writeAllKeys(broker, indexed, RECORDS_PER_READ_BATCH)
  const offsets = Array.from({ length: READ_PATH_COUNT }, (_, i) => (i * 618_041) % KEY_COUNT)
  const reading = (name: string, pathOf: (offset: number) => string) => {
    const requests = offsets.map((offset) => encodeHttpRequest('GET', `/v1/topics/${indexed}/${pathOf(offset)}`))
    return { name, server: broker, connections: 32, requests }
  }
  const reads = await compareVariants(world, [
    reading('by offset', (offset) => `partitions/0/records/${offset}`),
    reading('by key', (offset) => `keys/${keyOf(offset)}`),
  ])
  const rows = pairOfRows('read of one of 1 M keys', 'by offset', reads, 1)
  const formats = [
    ['JSON', 'records', JSON_CONTENT_TYPE, jsonFrom],
    ['batches', 'partitions/0/batches', BATCH_CONTENT_TYPE, (first: number) => batchesFrom(first, RECORDS_PER_REQUEST)],
  ] as const
  for (const [label, path, headers, bodyFrom] of formats) {
    const bodies = Array.from({ length: KEY_COUNT / RECORDS_PER_REQUEST }, (_, i) => bodyFrom(i * RECORDS_PER_REQUEST))
    const producing = (topic: string) => ({
      name: topic,
      server: broker,
      connections: 8,
      requests: bodies.map((body) => encodeHttpRequest('POST', `/v1/topics/${topic}/${path}`, body, headers)),
      tidy: () => trimOldRecords(broker, topic),
    })
    const measured = await compareVariants(world, [producing(plain), producing(indexed)])
    rows.push(...pairOfRows(`${label} of 1 000 records to 1 M keys`, 'no index', measured, RECORDS_PER_REQUEST))
  }
  for (const topic of [indexed, plain]) await broker.call('DELETE', `/v1/topics/${topic}`)
  return rows
}

function pairOfRows(
  path: string,
  against: string,
  [baseline, measured]: BenchResultRow['measured'][],
  recordsPerRequest: number,
): BenchResultRow[] {
  const common = { recordsPerRequest, payloadBytes: recordsPerRequest * RAW_RECORD_BYTES }
  return [
    { path: `${path}: ${against}`, measured: baseline, ...common },
    { path, measured, ...common, against, ratio: measured.requestsPerSecond / baseline.requestsPerSecond },
  ]
}

/** Keeps enough records for the index to stay at its full size. */
async function trimOldRecords(broker: BrokerProcess, topic: string): Promise<void> {
  const { highWatermark } = await broker.call<{ highWatermark: number }>('GET', `/v1/topics/${topic}/partitions/0`)
  const beforeOffset = Math.max(0, highWatermark - 2 * KEY_COUNT)
  await broker.call('POST', `/v1/topics/${topic}/trim`, { partition: 0, beforeOffset })
}

/**
 * Measures the size of an index, and the time until it is usable after it is enabled and after a clean restart. Fails if
 * the restart reads the log or loses a key.
 */
export async function benchKeyIndexRestart(): Promise<string[]> {
  const scratch = createScratchFolder('bench-keys')
  let broker = await startBroker(scratch.folder)
  const describe = async (what: string, expectedScanned: number): Promise<string> => {
    const startMs = performance.now()
    const response = await fetch(`${broker.url}/v1/topics/keys/keys/${keyOf(KEY_COUNT - 1)}`)
    if (!response.ok) throw new Error(await response.text())
    const ms = performance.now() - startMs
    const metrics = await MetricsSnapshot.scrape(broker)
    const keys = metrics.value('naru_indexed_keys')
    const scanned = metrics.value('naru_key_index_scanned_records_total')
    if (keys !== KEY_COUNT || scanned !== expectedScanned)
      throw new Error(`${what}: ${keys} keys and ${scanned} records read; expected ${KEY_COUNT} and ${expectedScanned}`)
    const bytesPerKey = metrics.value('naru_key_index_bytes') / keys
    return (
      `1 M keys, ${what}: first read after ${ms.toFixed(0)} ms, ${bytesPerKey.toFixed(1)} bytes per key, ` +
      `${scanned} records read from the log`
    )
  }
  try {
    await broker.call('PUT', '/v1/topics/keys', { partitions: 1 })
    await writeAllKeys(broker, 'keys', RECORDS_PER_REQUEST)
    await broker.call('PATCH', '/v1/topics/keys', { config: INDEXED })
    const built = await describe('index enabled', KEY_COUNT)
    await broker.stop()
    broker = await startBroker(scratch.folder)
    return [built, await describe('clean restart', 0)]
  } finally {
    await broker.kill()
    scratch.remove()
  }
}
