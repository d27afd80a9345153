// Reads that take much work beside little requests: the broker stays quick for others. What is measured is how late it answers
// `/healthz` while they run.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { limits } from '../../../src/core/base/index.ts'
import { BatchBuilder, RecordSpans } from '../../../src/core/record/index.ts'
import { hostCodec } from '../../../src/edge/host/index.ts'
import { request } from '../../bench/load.ts'
import { ParkedPolls } from '../../bench/parked-polls.ts'
import { BrokerProcess, scratchFolder, until } from '../../support/broker-process.ts'

const BATCHES = 40
const RECORDS = 9_000
/** Several steps of 10 ms, and as much again as other processes of a shared machine take. */
const LATE_MS_MAX = 200
const IDLE_LOOKS = 100
const READS = 3
const PARTITIONS = 400
const POLLS = 500
const WOKEN_MS_MAX = 20_000

const { folder, remove } = scratchFolder('steps')
let broker: BrokerProcess
let idleMs = 0

beforeAll(async () => {
  broker = await BrokerProcess.start({ data: folder })
  for (let i = 0; i < IDLE_LOOKS; i++) idleMs = Math.max(idleMs, i < IDLE_LOOKS / 2 ? 0 : await healthMs())
})

afterAll(async () => {
  await broker.kill()
  remove()
})

async function healthMs(): Promise<number> {
  const startMs = performance.now()
  await (await fetch(`${broker.url}/healthz`)).text()
  return performance.now() - startMs
}

/** The longest that `/healthz` took while the work was under way. */
async function lateBeside(work: Promise<unknown>): Promise<number> {
  let isDone = false
  void work.finally(() => {
    isDone = true
  })
  let lateMs = 0
  do lateMs = Math.max(lateMs, await healthMs())
  while (!isDone)
  await work
  return lateMs
}

/** One of the records is tagged. Nearly 8 MiB of records, a tenth of that compressed: more would be left uncompressed. */
function taggedBatch(): Uint8Array {
  const builder = new BatchBuilder(hostCodec, limits.BATCH_INFLATED_BYTES_MAX)
  const record = new RecordSpans()
  for (let i = 0; i < RECORDS; i++) {
    record.value = new TextEncoder().encode(`${crypto.randomUUID()} ${'compresses well, '.repeat(48)}`)
    record.valueEnd = record.value.length
    record.tags = i === 0 ? ['x'] : []
    expect(builder.add(record, Date.now())).toBe(true)
  }
  return builder.finish({ compression: 'zstd', attributes: 0 }).slice()
}

test('a filter over compressed batches', async () => {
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
  // Other processes only ever make it later: the least of a few is what the broker itself costs.
  let lateMs = Infinity
  for (let i = 0; i < READS; i++) lateMs = Math.min(lateMs, await lateBeside(read()))
  expect(found).toBe(BATCHES)
  expect(lateMs).toBeLessThan(idleMs + LATE_MS_MAX)
}, 60_000)

test('one record for many polls over many partitions', async () => {
  await broker.call('PUT', '/v1/topics/w', { partitions: PARTITIONS })
  let lateMs = Infinity
  for (let i = 0; i < READS; i++) {
    const poll = request('GET', '/v1/topics/w/records?from=latest&wait=60s')
    const polls = await ParkedPolls.open(broker.port, () => poll, POLLS)
    await until(Date.now() + WOKEN_MS_MAX, async () => (await waitingReads()) === POLLS)
    const answered = polls.answered(WOKEN_MS_MAX)
    await broker.call('POST', '/v1/topics/w/records', { value: i })
    lateMs = Math.min(lateMs, await lateBeside(answered))
    polls.close()
  }
  expect(lateMs).toBeLessThan(idleMs + LATE_MS_MAX)
}, 60_000)

async function waitingReads(): Promise<number> {
  const page = await (await fetch(`${broker.url}/metrics`)).text()
  return Number(/^naru_fetch_waiting (\d+)/m.exec(page)?.[1])
}
