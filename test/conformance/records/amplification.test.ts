// Tests that the memory and disk that a request uses are bounded by what it sent, although its key and headers are
// copied into each of its records. test/nightly/intake-memory.test.ts runs the worst cases under a kernel memory limit.

import { afterAll, beforeAll, expect, spyOn, test } from 'bun:test'
import { limits } from '../../../src/core/foundation/base/index.ts'
import { Intake } from '../../../src/edge/operations/index.ts'
import { ProduceSession } from '../../../src/core/data/produce/index.ts'
import { fc } from '../../fast-check.ts'
import {
  createChunkedBody,
  createTopic,
  expectProblem,
  fetchRecords,
  sendGet,
  sendJson,
  sendPost,
  sendRequest,
  uniqueTopicName,
} from '../client.ts'
import { startInProcessTarget } from '../target.ts'
import { repetitionCount } from '../../support/repetitions.ts'
import { type AmplificationCase, buildRequest, ENCODINGS, FORMATS, SHARED_FIELDS } from './amplification-cases.ts'

const MIB = 1024 * 1024
/** An upload stops at the end of the step in which it exceeds a limit. */
const STEP_BYTES = MIB
const RUNS = Number(process.env['NARU_AMPLIFICATION_RUNS'] ?? repetitionCount(20, 8))

let target: Awaited<ReturnType<typeof startInProcessTarget>>
beforeAll(async () => {
  target = await startInProcessTarget()
})
afterAll(() => target.stop())

const keysOf = <T extends object>(table: T) => fc.constantFrom(...(Object.keys(table) as (keyof T)[]))

/** Sends a request. Also returns the most bytes of records that were in memory, and the memory left reserved. */
async function send(topic: string, shape: AmplificationCase, isChunked = false, more = '', headers = {}) {
  const request = buildRequest(shape)
  const add = Reflect.get(ProduceSession.prototype, 'add')
  const appended = new WeakSet<ProduceSession>()
  let peakBytes = 0
  // A session holds all of its records until it first appends. After that, it holds only those that are not committed.
  ProduceSession.prototype.add = function (...record) {
    add.apply(this, record)
    if (this.backlogBytes > 0) appended.add(this)
    peakBytes = Math.max(peakBytes, this.builderBytes + (appended.has(this) ? this.backlogBytes : this.storedBytes))
  }
  const ends = spyOn(Intake.prototype, 'end')
  try {
    const body = isChunked ? createChunkedBody([request.body]) : request.body
    const path = `/v1/topics/${topic}/records?${request.query}${more}`
    const response = await sendPost(target, path, body, { ...request.headers, ...headers })
    const reserved = (ends.mock.contexts as Intake[]).map(({ share }) => share.memory.usedBytes)
    return { response, peakBytes, reserved, sentBytes: request.body.length }
  } finally {
    ProduceSession.prototype.add = add
    ends.mockRestore()
  }
}

async function describePartition(topic: string): Promise<{ highWatermark: number }> {
  const { status, json } = await sendGet(target, `/v1/topics/${topic}/partitions/0`)
  return status === 404 ? { highWatermark: 0 } : (json as { highWatermark: number })
}

test('a request stores a bounded multiple of its size with bounded memory, or reports what it stored', async () => {
  const shapes = fc.record({
    format: keysOf(FORMATS),
    encoding: keysOf(ENCODINGS),
    field: keysOf(SHARED_FIELDS),
    fieldBytes: fc.constantFrom(10, 700, 8_000),
    count: fc.constantFrom(3, 3_000, 20_000),
  })
  const deliveries = fc.constantFrom('', '&delay=1h')
  await fc.assert(
    fc.property(shapes, fc.boolean(), deliveries, fc.boolean(), async (shape, isChunked, delay, topicExists) => {
      const topic = uniqueTopicName()
      if (topicExists) await createTopic(target, topic, 1)
      const { response, peakBytes, reserved, sentBytes } = await send(topic, shape, isChunked, delay)
      const { highWatermark } = await describePartition(topic)
      const bytesMax = Math.max(limits.BUFFERED_RECORDS_BYTES_MAX, limits.STORED_EXPANSION_RATIO_MAX * sentBytes)
      expect(highWatermark * shape.fieldBytes).toBeLessThanOrEqual(bytesMax + STEP_BYTES)
      const memoryMax = shape.format === 'cloudevents' ? limits.BUFFERED_RECORDS_BYTES_MAX + 8 * MIB : 16 * MIB
      expect(peakBytes).toBeLessThanOrEqual(memoryMax)
      expect(reserved.filter((bytes) => bytes > 0)).toEqual([])
      if (response.status < 300) expect(response.json['count']).toBe(shape.count)
      else
        expect([response.status, response.json['accepted'] ?? 0]).toEqual([
          delay === '' ? 413 : response.status,
          highWatermark,
        ])
      if (delay === '' && shape.count * (shape.fieldBytes + 200) < bytesMax && shape.format !== 'cloudevents')
        expect([response.status, highWatermark]).toEqual([200, shape.count])
      await sendRequest(target, 'DELETE', `/v1/topics/${topic}`)
    }),
    { numRuns: RUNS, endOnFailure: true },
  )
})

const WORST = { encoding: 'identity', field: 'header', fieldBytes: 8_000, count: 200_000 } as const

test.each(['lines', 'lines that end with CR', 'array'] as const)(
  'rejects %s that become 4,000 times their size, without storing a record or creating the topic',
  async (format) => {
    const topic = uniqueTopicName()
    expectProblem((await send(topic, { ...WORST, format })).response, 413, 'body-too-large')
    expect((await sendGet(target, `/v1/topics/${topic}`)).status).toBe(404)
  },
)

test('stops a streamed upload of lines that end with CR at the limit', async () => {
  const shape = { ...WORST, format: 'lines that end with CR', count: 20_000 } as const
  const { response, peakBytes } = await send(uniqueTopicName(), shape, true)
  expectProblem(response, 413, 'body-too-large', 'partial')
  expect(peakBytes).toBeLessThan(16 * MIB)
})

test.each(['lines', 'nested array'] as const)(
  'stores %s that do not fit in memory in order in one partition, and only once for an Idempotency-Key',
  async (format) => {
    const topic = uniqueTopicName()
    await createTopic(target, topic, 3)
    const shape = { ...WORST, format, count: 1_500 }
    const { response } = await send(topic, shape)
    expect(response.json).toMatchObject({ count: 1_500, partitions: [{ baseOffset: 0, lastOffset: 1_499 }] })
    const keyed = () => send(topic, shape, false, '', { 'idempotency-key': 'k' })
    const [first, second] = [await keyed(), await keyed()]
    expect([first.response.json['count'], second.response.headers.get('idempotency-replayed')]).toEqual([1_500, 'true'])
  },
)

test('stores nothing if the last element of an array that does not fit in memory is too large for the topic', async () => {
  const topic = uniqueTopicName()
  await sendJson(target, 'PUT', `/v1/topics/${topic}`, { partitions: 1, config: { recordBytesMax: 9_000 } })
  const body = JSON.stringify([...Array(1_500).fill(1), 'x'.repeat(2_000)])
  const { headers } = SHARED_FIELDS.header(8_000)
  expectProblem(
    await sendPost(target, `/v1/topics/${topic}/records?split=array`, body, headers),
    413,
    'record-too-large',
  )
  expect(await fetchRecords(target, `/v1/topics/${topic}/records`)).toEqual([])
})

test.each([
  ['a buffered body', {}, false, ''],
  ['a body that does not fit in memory', { count: 1_500 }, false, ''],
  ['a streamed upload', {}, true, ''],
  ['delayed records', {}, false, '&delay=1h'],
])('charges the quota for the stored size of %s', async (_, changes, isChunked, query) => {
  const shape = { ...WORST, format: 'lines', count: 100, ...changes } as const
  const charges = spyOn(Intake.prototype, 'charge')
  try {
    expect((await send(uniqueTopicName(), shape, isChunked, query)).response.json['count']).toBe(shape.count)
    const bytesPerRecord = Math.max(...charges.mock.calls.flat()) / shape.count
    expect(bytesPerRecord).toBeWithin(shape.fieldBytes, shape.fieldBytes + 200)
  } finally {
    charges.mockRestore()
  }
})

test('rejects records that each need their own batch if the batches do not fit in memory', async () => {
  const records = Array.from({ length: 150_000 }, (_, i) => ({ value: 1, ttlMs: 1 + (i % 2) }))
  expectProblem(
    await sendJson(target, 'POST', `/v1/topics/${uniqueTopicName()}/records`, records),
    413,
    'body-too-large',
  )
})
