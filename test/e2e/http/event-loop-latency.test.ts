// Tests that expensive reads do not delay small requests, by measuring the latency of `/healthz` while the reads run.
// If time limits are not enforced, it uses little data and checks only that all requests complete.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { limits } from '../../../src/core/foundation/base/index.ts'
import { BatchBuilder, RecordFieldSpans } from '../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../src/edge/host/index.ts'
import { encodeHttpRequest } from '../../bench/load.ts'
import { PendingLongPolls } from '../../bench/parked-polls.ts'
import { BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { ARE_TIME_LIMITS_ENFORCED, expectWithinTimeLimit } from '../../support/time-limit.ts'

const BATCHES = ARE_TIME_LIMITS_ENFORCED ? 40 : 3
const RECORDS = 9_000
/**
 * Allowed extra latency: several 10 ms event-loop steps, plus a similar margin for other processes on a shared host.
 */
const EXTRA_LATENCY_MS_MAX = 200
const IDLE_PROBE_COUNT = 100
const READS = ARE_TIME_LIMITS_ENFORCED ? 3 : 1
const PARTITIONS = 400
const POLLS = ARE_TIME_LIMITS_ENFORCED ? 500 : 50
const POLL_WAKE_TIMEOUT_MS = 20_000

const { folder, remove } = createScratchFolder('steps')
let broker: BrokerProcess
let idleMs = 0

beforeAll(async () => {
  broker = await BrokerProcess.start({ data: folder })
  for (let i = 0; i < IDLE_PROBE_COUNT; i++)
    idleMs = Math.max(idleMs, i < IDLE_PROBE_COUNT / 2 ? 0 : await measureHealthLatencyMs())
})

afterAll(async () => {
  await broker.kill()
  remove()
})

async function measureHealthLatencyMs(): Promise<number> {
  const startMs = performance.now()
  await (await fetch(`${broker.url}/healthz`)).text()
  return performance.now() - startMs
}

/** Returns the highest latency of `/healthz` while `work` is in progress. */
async function maxHealthLatencyDuring(work: Promise<unknown>): Promise<number> {
  let isDone = false
  void work.finally(() => {
    isDone = true
  })
  let lateMs = 0
  do lateMs = Math.max(lateMs, await measureHealthLatencyMs())
  while (!isDone)
  await work
  return lateMs
}

/**
 * Builds a batch in which only one record is tagged. It has nearly 8 MiB of records and compresses to a tenth of that;
 * a larger batch would be left uncompressed.
 */
function taggedBatch(): Uint8Array {
  const builder = new BatchBuilder(bunCodec, limits.BATCH_INFLATED_BYTES_MAX)
  const record = new RecordFieldSpans()
  for (let i = 0; i < RECORDS; i++) {
    record.value = new TextEncoder().encode(`${crypto.randomUUID()} ${'compresses well, '.repeat(48)}`)
    record.valueEnd = record.value.length
    record.tags = i === 0 ? ['x'] : []
    expect(builder.add(record, Date.now())).toBe(true)
  }
  return builder.finish({ compression: 'zstd', attributes: 0 }).slice()
}

test('/healthz stays responsive while a tag filter scans large compressed batches', async () => {
  await broker.call('PUT', '/v1/topics/t', { partitions: 1 })
  const batch = taggedBatch() as Uint8Array<ArrayBuffer>
  for (let i = 0; i < BATCHES; i++) {
    const sent = await fetch(`${broker.url}/v1/topics/t/partitions/0/batches`, {
      method: 'POST',
      body: batch,
      headers: { 'content-type': 'application/vnd.naru.batch' },
    })
    expect(sent.status).toBe(200)
    await sent.text()
  }
  let found = 0
  const read = async (): Promise<void> => {
    const answer = await fetch(`${broker.url}/v1/topics/t/records?tags=x&maxBytes=8MiB`)
    found = ((await answer.json()) as { records: unknown[] }).records.length
  }
  // Other processes can only add latency, so the minimum of several runs is the broker's own cost.
  let lateMs = Infinity
  for (let i = 0; i < READS; i++) lateMs = Math.min(lateMs, await maxHealthLatencyDuring(read()))
  expect(found).toBe(BATCHES)
  expectWithinTimeLimit(lateMs, idleMs + EXTRA_LATENCY_MS_MAX)
})

test('/healthz stays responsive while one record wakes many long polls on a topic with many partitions', async () => {
  await broker.call('PUT', '/v1/topics/w', { partitions: PARTITIONS })
  let lateMs = Infinity
  for (let i = 0; i < READS; i++) {
    const poll = encodeHttpRequest('GET', '/v1/topics/w/records?from=latest&wait=60s')
    const polls = await PendingLongPolls.open(broker.port, () => poll, POLLS)
    await pollUntilTrue(Date.now() + POLL_WAKE_TIMEOUT_MS, async () => (await waitingReads()) === POLLS)
    const answered = polls.answered(POLL_WAKE_TIMEOUT_MS)
    await broker.call('POST', '/v1/topics/w/records', { value: i })
    lateMs = Math.min(lateMs, await maxHealthLatencyDuring(answered))
    polls.close()
  }
  expectWithinTimeLimit(lateMs, idleMs + EXTRA_LATENCY_MS_MAX)
})

async function waitingReads(): Promise<number> {
  const page = await (await fetch(`${broker.url}/metrics`)).text()
  return Number(/^naru_fetch_waiting (\d+)/m.exec(page)?.[1])
}

test('the first request for each API document does not delay other requests', async () => {
  const paths = ['/openapi.json', '/openapi.json?streams=false', '/openapi-client.json', '/asyncapi.json']
  const responses = Promise.all(paths.map((path) => fetch(`${broker.url}${path}`)))
  const latencyMs = await maxHealthLatencyDuring(responses)
  for (const response of await responses) expect(await response.json()).toHaveProperty('info.title')
  expectWithinTimeLimit(latencyMs, idleMs + EXTRA_LATENCY_MS_MAX / 2)
})
