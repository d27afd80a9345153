// Produce benchmarks: single small records, validated batches, JSON and NDJSON, and many partitions. Data is synced
// before it is acknowledged, unless the row's label states otherwise.

import { type BenchContext, createBenchTopic, type BenchResultRow, trimTopic } from './bench-world.ts'
import { compareVariants, type BenchVariant } from './comparison.ts'
import { measureSyncedWriteRate } from './disk-floor.ts'
import { encodeHttpRequest } from './load.ts'
import { type RedisProcess, startRedis, XaddReplyParser, encodeXaddCommand } from './redis.ts'
import {
  BATCH_CONTENT_TYPE,
  buildBatchOfSize,
  RECORDS_PER_JSON_BODY,
  JSON_CONTENT_TYPE,
  jsonBody,
  NDJSON_CONTENT_TYPE,
  ndjsonBody,
  RAW_RECORD_BYTES,
  encodeRawProduceRequest,
} from './payloads.ts'

/** The connection count at which the broker is compared with Redis. */
const COMPARED_CONNECTIONS = 32

/**
 * Benchmarks one 100-byte record per request. In the ideal case, n requests take n ÷ (baseline rate) of CPU time plus
 * one sync.
 */
export async function benchSingleRecordProduce(world: BenchContext): Promise<BenchResultRow[]> {
  const topic = await createBenchTopic(world)
  const redis = await startRedis(world.folder)
  try {
    const rows: BenchResultRow[] = []
    for (const connections of [1, 8, COMPARED_CONNECTIONS, 128]) {
      const yardstick = connections === COMPARED_CONNECTIONS ? redis : null
      rows.push(...(await benchAtConnectionCount(world, topic, connections, yardstick)))
    }
    return rows
  } finally {
    await redis?.stop()
  }
}

async function benchAtConnectionCount(
  world: BenchContext,
  topic: string,
  connections: number,
  redis: RedisProcess | null,
): Promise<BenchResultRow[]> {
  const variants: BenchVariant[] = [
    { name: 'bare', server: world.floors, connections, requests: [encodeRawProduceRequest('/take')] },
    { name: 'bare, synced', server: world.floors, connections, requests: [encodeRawProduceRequest('/take-synced')] },
    {
      name: 'naru',
      server: world.broker,
      connections,
      requests: [encodeRawProduceRequest(`/v1/topics/${topic}/records`)],
      synced: true,
      tidy: () => trimTopic(world, topic),
    },
  ]
  if (redis !== null)
    variants.push({
      name: 'redis',
      server: redis,
      connections,
      requests: [encodeXaddCommand()],
      reply: () => new XaddReplyParser(),
    })
  const [bare, bareSynced, naru, stream] = await compareVariants(world, variants)
  const common = { recordsPerRequest: 1, payloadBytes: RAW_RECORD_BYTES }
  const path = `single 100 B posts, synced, n=${connections}`
  const ideal = connections / (connections / bare.requestsPerSecond + naru.syncSeconds)
  const syncMs = naru.syncSeconds * 1000
  const rows: BenchResultRow[] = [
    { path: `${path}: baseline`, measured: bare, ...common },
    {
      path: `${path}: syncing baseline`,
      measured: bareSynced,
      ...common,
      against: 'ideal',
      ratio: bareSynced.requestsPerSecond / ideal,
    },
    {
      path,
      measured: naru,
      ...common,
      against: 'ideal',
      ratio: naru.requestsPerSecond / ideal,
      note: `CPU ÷ baseline CPU ${(naru.cpuMicros / bare.cpuMicros).toFixed(2)}, sync ${syncMs.toFixed(3)} ms, ideal ${ideal.toFixed(0)}/s, p99 ÷ baseline p99 ${(naru.p99 / bare.p99).toFixed(1)}, p99 ÷ (baseline p99 + sync) ${(naru.p99 / (bare.p99 + syncMs)).toFixed(2)}`,
    },
  ]
  if (stream !== undefined) {
    rows.push({ path: `XADD of 100 B, appendfsync always, n=${connections}: redis`, measured: stream, ...common })
    const ratio = naru.requestsPerSecond / stream.requestsPerSecond
    rows.push({ path, measured: naru, ...common, against: 'redis', ratio })
  }
  return rows
}

export async function benchBatchProduce(world: BenchContext): Promise<BenchResultRow[]> {
  const rows: BenchResultRow[] = []
  const sizes = [
    { label: '100 KB', bytes: 100_000, recordBytes: 1_000 },
    { label: '1 MB', bytes: 1_000_000, recordBytes: 1_000 },
    // The broker validates every record, so ten times as many records show the cost of validation.
    { label: '1 MB of 100 B', bytes: 1_000_000, recordBytes: 100 },
  ]
  for (const { label, bytes, recordBytes } of sizes) {
    const batch = buildBatchOfSize(bytes, recordBytes)
    const recordsPerRequest = (batch[36] | (batch[37] << 8)) >>> 0
    const synced = await createBenchTopic(world)
    const unsynced = await createBenchTopic(world, 1, { flush: 'os' })
    const connections = 16
    const to = (topic: string): Pick<BenchVariant, 'server' | 'connections' | 'requests' | 'tidy'> => ({
      server: world.broker,
      connections,
      requests: [encodeHttpRequest('POST', `/v1/topics/${topic}/partitions/0/batches`, batch, BATCH_CONTENT_TYPE)],
      tidy: () => trimTopic(world, topic),
    })
    const [bare, naru, os] = await compareVariants(world, [
      {
        name: 'bare',
        server: world.floors,
        connections,
        requests: [encodeHttpRequest('POST', '/take', batch, BATCH_CONTENT_TYPE)],
      },
      { name: 'synced', ...to(synced), synced: true },
      { name: 'os', ...to(unsynced) },
    ])
    const disk = measureSyncedWriteRate(world.folder, batch, connections, Math.min(1, world.pace.seconds))
    const common = { recordsPerRequest, payloadBytes: batch.length }
    const path = `${label} batches, 16 connections`
    const bareRate = bare.requestsPerSecond
    const ideal = connections / (connections / bareRate + naru.syncSeconds)
    rows.push({ path: `${path}: baseline`, measured: bare, ...common })
    rows.push({
      path: `${path}, flush os`,
      measured: os,
      ...common,
      against: 'baseline',
      ratio: os.requestsPerSecond / bareRate,
    })
    rows.push({
      path: `${path}, synced`,
      measured: naru,
      ...common,
      against: 'baseline',
      ratio: naru.requestsPerSecond / bareRate,
      note: `sync ${(naru.syncSeconds * 1000).toFixed(2)} ms: ideal ${(ideal / bareRate).toFixed(2)} of baseline, achieved ${(naru.requestsPerSecond / ideal).toFixed(2)} of ideal; raw disk at ${connections} batches per sync: ${(disk / 1e6).toFixed(0)} MB/s`,
    })
    rows.push({
      path: `${path}, synced`,
      measured: naru,
      ...common,
      against: 'flush os',
      ratio: naru.requestsPerSecond / os.requestsPerSecond,
    })
  }
  return rows
}

export async function benchJsonProduce(world: BenchContext): Promise<BenchResultRow[]> {
  const rows: BenchResultRow[] = []
  const forms = [
    { label: 'JSON produce, 1 000 records', floor: '/parse', body: jsonBody(), type: JSON_CONTENT_TYPE },
    { label: 'NDJSON produce, 1 000 lines', floor: '/parse-lines', body: ndjsonBody(), type: NDJSON_CONTENT_TYPE },
  ]
  for (const { label, floor, body, type } of forms) {
    const topic = await createBenchTopic(world)
    const connections = 16
    const [bare, naru] = await compareVariants(world, [
      { name: 'parse', server: world.floors, connections, requests: [encodeHttpRequest('POST', floor, body, type)] },
      {
        name: 'naru',
        server: world.broker,
        connections,
        requests: [encodeHttpRequest('POST', `/v1/topics/${topic}/records`, body, type)],
        synced: true,
        tidy: () => trimTopic(world, topic),
      },
    ])
    const common = { recordsPerRequest: RECORDS_PER_JSON_BODY, payloadBytes: Buffer.byteLength(body) }
    rows.push({ path: `${label}: parse-only baseline`, measured: bare, ...common })
    rows.push({
      path: `${label}, synced`,
      measured: naru,
      ...common,
      against: 'parse only',
      ratio: naru.requestsPerSecond / bare.requestsPerSecond,
    })
  }
  return rows
}

/** Spreads the same small records over a growing number of partitions to measure the cost of many small syncs. */
export async function benchManyPartitions(world: BenchContext): Promise<BenchResultRow[]> {
  const counts = [1, 64, 1_000]
  const variants: BenchVariant[] = []
  for (const partitions of counts) {
    const topic = await createBenchTopic(world, partitions)
    const requests = Array.from({ length: partitions }, (_, p) =>
      encodeRawProduceRequest(`/v1/topics/${topic}/partitions/${p}/records`),
    )
    variants.push({ name: `${partitions}`, server: world.broker, connections: 32, requests, synced: true })
  }
  const measured = await compareVariants(world, variants)
  return measured.map((one, i) => ({
    path: `32 producers over ${counts[i]} partition${counts[i] === 1 ? '' : 's'}, synced`,
    measured: one,
    recordsPerRequest: 1,
    payloadBytes: RAW_RECORD_BYTES,
    against: '1 partition',
    ratio: one.requestsPerSecond / measured[0].requestsPerSecond,
    note: `sync ${(one.syncSeconds * 1000).toFixed(3)} ms`,
  }))
}

/** Compares records that have their own idempotency keys with one keyed request per record. Every key is new. */
export async function benchRecordKeys(world: BenchContext): Promise<BenchResultRow[]> {
  const recordsPerRequest = 100
  const value = `"value":"${'x'.repeat(RAW_RECORD_BYTES)}"`
  let keyCount = 0
  const topic = await createBenchTopic(world)
  const post = (body: string, headers = {}): Uint8Array =>
    encodeHttpRequest('POST', `/v1/topics/${topic}/records`, body, { ...JSON_CONTENT_TYPE, ...headers })
  const postBatch = (record: () => string): Uint8Array =>
    post(`[${Array.from({ length: recordsPerRequest }, record).join()}]`)
  const common = { server: world.broker, connections: 16, synced: true, tidy: () => trimTopic(world, topic) }
  const [plain] = await compareVariants(world, [
    { name: 'plain', ...common, requests: [postBatch(() => `{${value}}`)] },
  ])
  // An earlier version has no record keys.
  const [single, batched] = await compareVariants({ ...world, beside: null }, [
    { name: 'single', ...common, requests: [() => post(`{${value}}`, { 'idempotency-key': `${keyCount++}` })] },
    { name: 'batched', ...common, requests: [() => postBatch(() => `{${value},"idempotencyKey":"${keyCount++}"}`)] },
  ])
  const batch = { recordsPerRequest, payloadBytes: recordsPerRequest * RAW_RECORD_BYTES }
  const ratio = (recordsPerRequest * batched.requestsPerSecond) / single.requestsPerSecond
  return [
    { path: '100 records without idempotency keys', measured: plain, ...batch },
    {
      path: '1 record with an Idempotency-Key',
      measured: single,
      recordsPerRequest: 1,
      payloadBytes: RAW_RECORD_BYTES,
    },
    { path: '100 records with their own keys', measured: batched, ...batch, against: '1 record', ratio },
  ]
}
