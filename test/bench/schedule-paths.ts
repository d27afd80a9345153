// Benchmarks for scheduled records: the cost of producing them, and the cost of storing millions until they are due.

import { type BrokerProcess, createScratchFolder } from '../support/broker-process.ts'
import { type BenchContext, createBenchTopic, type BenchResultRow } from './bench-world.ts'
import { compareVariants, type BenchVariant } from './comparison.ts'
import { LoadGenerator, encodeHttpRequest } from './load.ts'
import { JSON_CONTENT_TYPE, jsonBody } from './payloads.ts'
import { rssBytes, startBroker } from './servers.ts'

const MB = 1_000_000
const CONNECTIONS = 16
/** Request sizes to measure. The last is the maximum number of records that one request may schedule. */
const RECORDS_PER_REQUEST = [1, 100, 1_000, 5_000]
/** Slices are short, because scheduled records cannot be trimmed and a coordinator stores at most 20 million. */
const SLICE_SECONDS_MAX = 0.5
const HOUR_MS = 3_600_000
/** The runtime releases memory only after it has been idle for some time. */
const SETTLE_MINUTES = 4
const START_MS_MAX = 120_000

/** Produces the same bodies with and without a delay. Neither log is trimmed, so both write to untouched memory. */
export async function benchDelayedProduce(world: BenchContext): Promise<BenchResultRow[]> {
  const seconds = Math.min(world.pace.seconds, SLICE_SECONDS_MAX)
  const pace = { ...world.pace, seconds, warmSeconds: 2 * seconds }
  const rows: BenchResultRow[] = []
  for (const count of RECORDS_PER_REQUEST) {
    const topic = await createBenchTopic(world)
    const body = jsonBody(count)
    const posting = (query: string): BenchVariant => ({
      name: query,
      server: world.broker,
      connections: CONNECTIONS,
      requests: [encodeHttpRequest('POST', `/v1/topics/${topic}/records${query}`, body, JSON_CONTENT_TYPE)],
    })
    const [plain, later] = await compareVariants({ ...world, pace }, [posting(''), posting('?delay=24h')])
    const common = { recordsPerRequest: count, payloadBytes: Buffer.byteLength(body) }
    const ratio = later.requestsPerSecond / plain.requestsPerSecond
    const path = `JSON produce, ${count} per request`
    rows.push({ path, measured: plain, ...common })
    rows.push({ path: `${path}, with a delay`, measured: later, ...common, against: 'immediate', ratio })
  }
  return rows
}

/**
 * Measures memory usage and restart time with millions of scheduled records, whose due times are spread over a month.
 */
export async function benchManyScheduledRecords(short: boolean): Promise<string[]> {
  const scratch = createScratchFolder('bench')
  let broker = await startBroker(scratch.folder)
  try {
    await broker.call('PUT', '/v1/topics/later', { partitions: 1 })
    const idle = rssBytes(broker.pid)
    const above = (): string => `${((rssBytes(broker.pid) - idle) / MB).toFixed(0)} MB`
    const count = await schedule(broker, short ? 1_000_000 : 10_000_000)
    const atOnce = above()
    const later: string[] = []
    while (later.length < (short ? 1 : SETTLE_MINUTES)) {
      await Bun.sleep(60_000)
      later.push(above())
    }
    await broker.kill()
    const startedAt = performance.now()
    broker = await startBroker(scratch.folder, [], { readyMs: START_MS_MAX })
    await broker.call('GET', '/v1/topics/later/scheduled?limit=1')
    const startMs = performance.now() - startedAt
    return [
      `${count} scheduled records: RSS above idle ${atOnce} after the last produce, then once per minute ${later.join(', ')}`,
      `kill -9: scheduled records can be listed ${startMs.toFixed(0)} ms after process start, ` +
        `RSS above idle after restart ${above()}`,
    ]
  } finally {
    await broker.kill()
    scratch.remove()
  }
}

async function schedule({ port }: BrokerProcess, wanted: number): Promise<number> {
  const each = 1_000
  const requests = Array.from({ length: 64 }, (_, r) => {
    const records = Array.from({ length: each }, (_, i) => ({
      value: { reminder: r * each + i },
      delayMs: HOUR_MS + (((r * each + i) * 7_919_003) % (720 * HOUR_MS)),
    }))
    return encodeHttpRequest('POST', '/v1/topics/later/records', JSON.stringify({ records }), JSON_CONTENT_TYPE)
  })
  const run = await LoadGenerator.open({ port, connections: 4, requests })
  let count = 0
  while (count < wanted) count += (await run.measure(0.05)).requests * each
  run.close()
  return count
}
