// Tests that small requests of one tick share a batch, and that no request can tell. Each scenario runs twice and
// compares the results. In the second run every request has a timeout, which gives it a batch of its own.

import { expect, test } from 'bun:test'
import { fc } from '../../../fast-check.ts'
import type { TopicConfigPatch } from '../../../../src/core/cluster/metadata/index.ts'
import type { ProduceOutcome, ProduceRequest } from '../../../../src/core/data/produce/index.ts'
import { batchBytesOf, encodeSharedHeaders, RecordReader, ttlMsOf } from '../../../../src/core/storage/record/index.ts'
import { TopicRoutingTable } from '../../../../src/core/data/replicas/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import {
  addRecordsToSession,
  BrokerRig,
  buildIdempotencyKey,
  type TestRecordInput,
} from '../../../support/broker-rig.ts'

const HOUR_MS = 3_600_000
const decoder = new TextDecoder()

interface Post {
  records: (TestRecordInput | string)[]
  fields?: Partial<ProduceRequest>
}

/** Starts all requests in one tick. */
function startPosts(rig: BrokerRig, posts: readonly Post[], isJoined: boolean): Promise<ProduceOutcome[]> {
  // Opening a session may advance the clock, so all sessions are opened before the first one finishes.
  const sessions = posts.map(({ fields }) => rig.open('t', { ...fields, timeoutMs: isJoined ? null : HOUR_MS }))
  return Promise.all(
    sessions.map((session, i) => {
      addRecordsToSession(session, posts[i].records)
      return session.finish()
    }),
  )
}

/** Returns every field of the stored records, and the number of batches that contain them. */
function readStored(rig: BrokerRig): { records: Record<string, unknown>[]; batchCount: number } {
  const session = rig.fetch('t')
  const reader = new RecordReader()
  const records: Record<string, unknown>[] = []
  let batchCount = 0
  for (;;) {
    const slice = rig.run(Promise.resolve(session.next(1 << 20)))
    if (slice === null) return { records, batchCount }
    const { bytes, position } = slice
    for (let at = 0; at < bytes.length; at += batchBytesOf(bytes, at), batchCount++) {
      reader.open(bytes, at, bunCodec)
      for (let one = reader.next(); one !== null; one = reader.next()) {
        records.push({
          partition: position.reader.partition,
          offset: one.offset,
          timestamp: one.timestamp,
          attributes: one.attributes,
          key: one.keyStart < 0 ? null : decoder.decode(one.key.subarray(one.keyStart, one.keyEnd)),
          value: decoder.decode(one.value.subarray(one.valueStart, one.valueEnd)),
          headers: decoder.decode(one.headers.subarray(one.headersStart, one.headersEnd)),
          tags: reader.tags?.tagsOf(reader.ordinal) ?? [],
          ttlMs: ttlMsOf(bytes, at),
        })
      }
    }
    position.offset = slice.nextOffset
  }
}

/** Runs `scenario` with and without joining, expects equal results, and returns the result. */
function expectSameResult<Result>(
  scenario: (rig: BrokerRig, isJoined: boolean) => Result,
  config: TopicConfigPatch = {},
  partitions = 1,
): Result {
  const [joined, separate] = [true, false].map((isJoined) =>
    scenario(new BrokerRig().start().create('t', partitions, config), isJoined),
  )
  expect(joined).toEqual(separate)
  return joined
}

const plainPosts = (count: number): Post[] => Array.from({ length: count }, (_, i) => ({ records: [`v${i}`] }))
const refusalKinds = (outcomes: ProduceOutcome[]): (string | null)[] => outcomes.map((one) => one.refusal?.kind ?? null)

test('small produce requests in the same event-loop tick share a batch, and each receives the offsets of its own records', () => {
  const rig = new BrokerRig().start().create('t')
  const outcomes = rig.run(startPosts(rig, [{ records: ['a'] }, { records: ['b', 'c'] }, { records: ['d'] }], true))
  expect(outcomes.map(({ partitions }) => partitions)).toMatchObject([
    [{ baseOffset: 0, lastOffset: 0, count: 1 }],
    [{ baseOffset: 1, lastOffset: 2, count: 2 }],
    [{ baseOffset: 3, lastOffset: 3, count: 1 }],
  ])
  expect(readStored(rig).batchCount).toBe(1)
})

test.each([
  [true, 2],
  [false, 300],
])(
  '300 requests of 100 bytes each are stored in order (batch sharing: %p, expected batches: %i)',
  (isJoined, batchCount) => {
    const rig = new BrokerRig().start().create('t')
    const values = Array.from({ length: 300 }, (_, i) => `${i}`.padEnd(100))
    const posts = values.map((value) => ({ records: [value] }))
    rig.run(startPosts(rig, posts, isJoined))
    expect(readStored(rig).batchCount).toBe(batchCount)
    expect(rig.values('t')).toEqual(values)
  },
)

test('any mix of produce requests gives the same outcomes, stored records and counters whether or not the requests share batches', async () => {
  const rarely = <T>(value: fc.Arbitrary<T>): fc.Arbitrary<T | undefined> =>
    fc.oneof({ weight: 4, arbitrary: fc.constant(undefined) }, { weight: 1, arbitrary: value })
  const record = fc.record({
    key: fc.constantFrom(undefined, 'a', 'b', 'c'),
    value: fc.oneof(fc.string(), fc.string(), fc.constantFrom('x'.repeat(1_500), 'x'.repeat(3_000))),
    tags: rarely(fc.constant(['red'])),
  }) as fc.Arbitrary<TestRecordInput>
  const post = fc.record({
    records: fc.array(record, { minLength: 1, maxLength: 2 }),
    acks: fc.constantFrom('all', '1'),
    ttlMs: rarely(fc.constantFrom(HOUR_MS, 2 * HOUR_MS)),
    trace: rarely(fc.constantFrom('one', 'two')),
    writerName: fc.constantFrom('ann', 'bob'),
    expectOffset: rarely(fc.nat(6)),
    hasIdempotencyKey: rarely(fc.constant(true)),
  })
  const config = fc.record({
    compression: fc.constantFrom('none', 'zstd'),
    cleanup: fc.constantFrom('delete', 'delete', 'compact'),
    writerHeader: fc.constantFrom('off', 'on'),
  })
  const property = fc.property(fc.array(post, { minLength: 8, maxLength: 20 }), config, (given, topicConfig) => {
    const posts = given.map(({ records, acks, ttlMs, trace, writerName, ...rare }, i): Post => {
      const fields: Partial<ProduceRequest> = { acks, ttlMs, author: { writerName, ticket: null } }
      if (trace !== undefined) fields.headers = encodeSharedHeaders([['traceparent', trace]])
      if (rare.expectOffset !== undefined) Object.assign(fields, { partition: 0, expectOffset: rare.expectOffset })
      if (rare.hasIdempotencyKey) fields.idempotency = buildIdempotencyKey(`key ${i}`)
      return { records, fields }
    })
    const scenario = (rig: BrokerRig, isJoined: boolean): unknown => {
      const outcomes = rig.run(startPosts(rig, posts, isJoined))
      const { producedRecords, producedBatches } = rig.broker.throughput
      return { outcomes, records: readStored(rig).records, producedRecords, producedBatches }
    }
    expectSameResult(scenario, topicConfig, 2)
  })
  await fc.assert(property, { numRuns: 30 })
})

test('on a full disk, all requests that share a batch are rejected and none of their records is stored', () => {
  const { kinds, values } = expectSameResult((rig, isJoined) => {
    rig.produce('t', ['first'])
    rig.fill()
    const outcomes = rig.run(startPosts(rig, plainPosts(3), isJoined))
    rig.makeRoom()
    return { kinds: refusalKinds(outcomes), values: rig.values('t') }
  })
  expect(kinds).toEqual(['disk-low', 'disk-low', 'disk-low'])
  expect(values).toEqual(['first'])
})

test('requests that share a batch are stored and acknowledged even if the broker shuts down in the same event-loop tick', () => {
  const { kinds, values } = expectSameResult((rig, isJoined) => {
    const outcomes = startPosts(rig, plainPosts(3), isJoined)
    rig.run(rig.stopping())
    return { kinds: refusalKinds(rig.run(outcomes)), values: rig.crash().values('t') }
  })
  expect(kinds).toEqual([null, null, null])
  expect(values).toEqual(['v0', 'v1', 'v2'])
})

test('requests that share a batch are stored even if their partition starts retiring in the same event-loop tick', () => {
  const kinds = expectSameResult((rig, isJoined) => {
    const outcomes = startPosts(rig, plainPosts(2), isJoined)
    const route = rig.broker.routeOf('t')
    if (route instanceof TopicRoutingTable) route.replicas[0].isRetiring = true
    return [...refusalKinds(rig.run(outcomes)), ...refusalKinds(rig.run(startPosts(rig, plainPosts(2), isJoined)))]
  })
  expect(kinds).toEqual([null, null, 'topic-resizing', 'topic-resizing'])
})

test('compaction removes superseded records from a batch that several requests share', () => {
  const posts = ['a', 'b', 'a', 'c', 'b'].map((key, i) => ({ records: [{ key, value: `v${i}` }] }))
  const values = expectSameResult(
    (rig, isJoined) => {
      rig.run(startPosts(rig, posts, isJoined))
      rig.pass(300_000)
      return rig.values('t')
    },
    { cleanup: 'compact', segmentMs: 60_000 },
  )
  expect(values).toEqual(['v2', 'v3', 'v4'])
})
