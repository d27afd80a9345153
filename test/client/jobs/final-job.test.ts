// The decision of a worker about a final job, for every combination of results.

import { expect, test } from 'bun:test'
import { type Job, NaruError, PostponeError } from '../../../src/client/index.ts'
import { collectBatch, isFinalJob, type ResultReader } from '../../../src/client/worker/final-job.ts'

const HOUR_MS = 3_600_000
const COMPLETED = { status: 'completed', value: 1 } as const
const FOUND = { value: COMPLETED }

function finalJob(count: number): Job {
  const batch = { topic: 't', queue: 'q', results: 'r', id: 'b', count, deadlineMs: HOUR_MS }
  const headers = { 'naru-job-after': JSON.stringify(batch) }
  return { topic: 't', partition: 0, offset: 0, timestamp: 0, appendedAt: 500, attempt: 1, value: null, headers }
}

const decide = (count: number, ageMs: number, read: ResultReader): Promise<unknown> =>
  collectBatch(finalJob(count), read, 500 + ageMs).catch((error: unknown) => error)

test.each([1, 2, 17, 18, 40])('a batch of %d waits for any missing result until its deadline', async (count) => {
  const ids = Array.from({ length: count }, (_, index) => `b.${index}`)
  expect(await decide(count, 0, async () => FOUND)).toEqual(ids.map((id) => ({ id, ...COMPLETED })))
  for (const missing of ids) {
    const read: ResultReader = async (_, id) => (id === missing ? null : FOUND)
    expect(await decide(count, HOUR_MS - 1, read)).toBeInstanceOf(PostponeError)
    expect(await decide(count, HOUR_MS, read)).toEqual(
      ids.map((id) => ({ id, ...(id === missing ? { status: 'missing' } : COMPLETED) })),
    )
  }
})

test.each([
  [-5_000, 1_000],
  [30_000, 3_000],
  [HOUR_MS / 2, 60_000],
  [HOUR_MS - 7_000, 7_000],
  [HOUR_MS - 200, 200],
])('at the age of %d ms, one read postpones a final job by %d ms', async (ageMs, delayMs) => {
  let readCount = 0
  expect(await decide(1_000, ageMs, async () => (readCount++, null))).toMatchObject({ delayMs })
  expect(readCount).toBe(1)
})

test('the final job of a restored copy reads each result under the topic in which its job has ended', async () => {
  const job = finalJob(3)
  const batch = { ...JSON.parse(job.headers!['naru-job-after']), endedIn: { first: '1', second: '001' } }
  const read: ResultReader = async ({ topic }) => ({ value: { status: 'completed', value: topic } })
  const results = await collectBatch({ ...job, headers: { 'naru-job-after': JSON.stringify(batch) } }, read, 500)
  expect(results).toMatchObject([{ value: 'first' }, { value: 't' }, { value: 'second' }])
})

test.each([
  ['W/"1"', 1],
  ['"21"', null],
])('a merged job whose covering id has the ETag %s has the value %p', async (etag, value) => {
  const merged = { status: 'completed', value: null, mergedInto: 'a', mergedEtag: '1' } as const
  const read: ResultReader = async (_, id) => (id === 'a' ? { ...FOUND, etag } : { value: merged })
  expect(await decide(1, 0, read)).toEqual([{ id: 'b.0', status: 'completed', value, mergedInto: 'a' }])
})

test('an outage postpones a final job even after its deadline, and a refusal fails it', async () => {
  const failing = (retryable: boolean) => () =>
    Promise.reject(new NaruError('unreachable', 'why', { outcome: 'none', retryable }))
  expect(await decide(1, 2 * HOUR_MS, failing(true))).toBeInstanceOf(PostponeError)
  expect(await decide(1, 0, failing(false))).toMatchObject({ name: 'Error', message: expect.stringContaining('why') })
})

test('a dead-letter copy is a final job only if it is sent back to its topic', () => {
  const job = finalJob(1)
  const copyFrom = (topic: string): Job => ({ ...job, headers: { ...job.headers, 'naru-dead-topic': topic } })
  expect([job, copyFrom('t'), copyFrom('other'), { ...job, headers: {} }].map(isFinalJob)).toEqual([
    true,
    true,
    false,
    false,
  ])
})

test.each([
  ['{"results":"r"}', true],
  ['{"deadlineMs":1}', true],
  ...['job-7', '{550e8400}', '{"then":{"results":1}}', '"results"', 'null', '["results"]'].map((own) => [own, false]),
])('the header %s makes a final job: %p', (header, isFinal) => {
  expect(isFinalJob({ ...finalJob(1), headers: { 'naru-job-after': header } })).toBe(isFinal)
})

test('an invalid header makes a final job dead', async () => {
  const job = { ...finalJob(1), headers: { 'naru-job-after': '{}' } }
  await expect(collectBatch(job, async () => FOUND)).rejects.toMatchObject({ name: 'NonRetryableError' })
})

test('the results of a large batch are read 16 at a time', async () => {
  let [inFlight, inFlightMax] = [0, 0]
  await decide(100, 0, async () => {
    inFlightMax = Math.max(inFlightMax, ++inFlight)
    await Promise.resolve()
    inFlight--
    return FOUND
  })
  expect(inFlightMax).toBe(16)
})

test('the deadline of a redriven final job counts from its redrive', async () => {
  const job = { ...finalJob(1), redrivenAt: 5 * HOUR_MS }
  await expect(collectBatch(job, async () => null, 6 * HOUR_MS - 1)).rejects.toBeInstanceOf(PostponeError)
  expect(await collectBatch(job, async () => null, 6 * HOUR_MS)).toMatchObject([{ status: 'missing' }])
})

test.each([
  [{ status: 'failed', reason: 'why', attempts: 1 } as const, 'has failed'],
  [null, 'had no result at the deadline, or its result has expired'],
])('a batch that needs success lets its final job die after the result %j', async (result, fate) => {
  const job = finalJob(2)
  const after = JSON.stringify({ ...JSON.parse(job.headers!['naru-job-after']), needsSuccess: true })
  const collect = (read: ResultReader) =>
    collectBatch({ ...job, headers: { 'naru-job-after': after } }, read, 2 * HOUR_MS)
  expect(await collect(async () => FOUND)).toHaveLength(2)
  await expect(collect(async (_, id) => (id === 'b.1' ? result && { value: result } : FOUND))).rejects.toMatchObject({
    name: 'NonRetryableError',
    message: `the job b.1 of its batch ${fate}`,
  })
})
