// Measures what a key index with a million keys adds to writes, to memory and to a restart.

import { BatchBuilder, RecordFieldSpans } from '../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../src/edge/host/index.ts'
import type { BrokerProcess } from '../../support/broker-process.ts'
import { encodeHttpRequest } from '../load.ts'
import { BATCH_CONTENT_TYPE, JSON_CONTENT_TYPE, RAW_RECORD_BYTES, rawRecordValue } from '../payloads.ts'
import { readMetric, withBroker } from '../servers.ts'
import { compareVariants, replayRequests } from '../runner/timed-load.ts'
import type { ComparisonRun } from '../runner/run.ts'

const KEY_COUNT = 1_000_000
const RECORDS_PER_REQUEST = 1_000
const INDEXED = { keyIndex: 'on' }
const encoder = new TextEncoder()

const keyOf = (i: number): string => `customer-${i}`

/** Builds the body of a request with the keys from `first`. */
function batchFrom(first: number): Uint8Array {
  const builder = new BatchBuilder(bunCodec)
  const record = Object.assign(new RecordFieldSpans(), {
    value: rawRecordValue,
    valueEnd: RAW_RECORD_BYTES,
    keyStart: 0,
  })
  for (let i = first; i < first + RECORDS_PER_REQUEST; i++) {
    record.key = encoder.encode(keyOf(i))
    record.keyEnd = record.key.length
    builder.add(record, 1_800_000_000_000)
  }
  return builder.finish()
}

function jsonFrom(first: number): string {
  const value = 'a'.repeat(RAW_RECORD_BYTES - 2)
  return JSON.stringify({
    records: Array.from({ length: RECORDS_PER_REQUEST }, (_, i) => ({ key: keyOf(first + i), value })),
  })
}

async function writeAllKeys({ url }: BrokerProcess, topic: string): Promise<void> {
  for (let first = 0; first < KEY_COUNT; first += RECORDS_PER_REQUEST) {
    const init = { method: 'POST', body: batchFrom(first), headers: BATCH_CONTENT_TYPE }
    const response = await fetch(`${url}/v1/topics/${topic}/partitions/0/batches`, init)
    const text = await response.text()
    if (!response.ok) throw new Error(text)
  }
}

export function compareIndexedWrites(run: ComparisonRun): Promise<void> {
  const formats = [
    ['JSON requests', 'records', JSON_CONTENT_TYPE, jsonFrom],
    ['Binary batches', 'partitions/0/batches', BATCH_CONTENT_TYPE, batchFrom],
  ] as const
  return withBroker(run, async (broker) => {
    await broker.call('PUT', '/v1/topics/indexed', { config: INDEXED })
    await broker.call('PUT', '/v1/topics/plain', {})
    await writeAllKeys(broker, 'indexed')
    for (const [label, path, headers, bodyFrom] of formats) {
      const bodies = Array.from({ length: KEY_COUNT / RECORDS_PER_REQUEST }, (_, i) =>
        bodyFrom(i * RECORDS_PER_REQUEST),
      )
      const [indexed, plain] = ['indexed', 'plain'].map((topic) => {
        const requests = bodies.map((body) => encodeHttpRequest('POST', `/v1/topics/${topic}/${path}`, body, headers))
        return replayRequests([broker], requests, 8, RECORDS_PER_REQUEST)
      })
      await compareVariants(run, broker, 'Writes to a million keys', label, { Index: indexed, 'No index': plain }, () =>
        Promise.all(['indexed', 'plain'].map((topic) => trimOldRecords(broker, topic))),
      )
    }
  })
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
export function measureIndexRestart(run: ComparisonRun): Promise<void> {
  const measure = async (broker: BrokerProcess, what: string, expectedScanned: number): Promise<void> => {
    const startMs = performance.now()
    const response = await fetch(`${broker.url}/v1/topics/keys/keys/${keyOf(KEY_COUNT - 1)}`)
    if (!response.ok) throw new Error(await response.text())
    const ms = performance.now() - startMs
    const keys = await readMetric(broker, 'naru_indexed_keys')
    const scanned = await readMetric(broker, 'naru_key_index_scanned_records_total')
    if (keys !== KEY_COUNT || scanned !== expectedScanned)
      throw new Error(`${what}: ${keys} keys and ${scanned} records read; expected ${KEY_COUNT} and ${expectedScanned}`)
    const bytesPerKey = (await readMetric(broker, 'naru_key_index_bytes')) / keys
    run.addFigures('An index of a million keys', what, { 'ms until the first read': ms, 'bytes per key': bytesPerKey })
  }
  return withBroker(run, async (broker, restart) => {
    await broker.call('PUT', '/v1/topics/keys', { partitions: 1 })
    await writeAllKeys(broker, 'keys')
    await broker.call('PATCH', '/v1/topics/keys', { config: INDEXED })
    await measure(broker, 'After it is enabled', KEY_COUNT)
    await broker.stop()
    await measure(await restart(), 'After a clean restart', 0)
  })
}
