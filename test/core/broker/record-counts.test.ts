// Checks that the counts of a topic, a group and a queue at rest equal the records that a client can read, over random
// histories of transactions, TTLs, tags, compaction and trims.

import { expect, test } from 'bun:test'
import { fc } from '../../fast-check.ts'
import { limits } from '../../../src/core/foundation/base/index.ts'
import type { DescribedQueue, QueueSettlement } from '../../../src/core/services/queues/index.ts'
import type { TestRecordInput } from '../../support/broker-rig.ts'
import { JOBS_QUEUE, QueueRig } from '../services/queues/queue-rig.ts'
import { repetitionCount } from '../../support/repetitions.ts'

const TOPIC = JOBS_QUEUE.topic
const PARTITIONS = [0, 1]
const MINUTE_MS = 60_000
const RUNS = Number(process.env['NARU_COUNT_RUNS'] ?? repetitionCount(30, 10))
const SEED = Number(process.env['NARU_SEED'] ?? 1)
const COMPACTED = { cleanup: 'compact', segmentMs: 20_000, idempotencyMs: MINUTE_MS, deleteRetentionMs: 0 } as const
/** Long enough for every short TTL and backoff to end, and for compaction and the queue's sweep to run. */
const REST_MS = 3 * MINUTE_MS
const SETTLEMENTS: readonly QueueSettlement[] = [
  { kind: 'ack' },
  { kind: 'release' },
  { kind: 'nack', delayMs: null, isDead: false, reason: null },
  { kind: 'nack', delayMs: null, isDead: true, reason: null },
]

const partition = fc.constantFrom(...PARTITIONS)
const percent = fc.nat(100)
const produce = fc.record({
  kind: fc.constant('produce' as const),
  partition,
  transaction: fc.constantFrom(null, 'commit', 'abort'),
  ttlMs: fc.constantFrom(0, 0, 5_000, 1_000 * MINUTE_MS),
  records: fc.array(fc.record({ key: fc.constantFrom('j', 'k', 'l', 'm'), tag: fc.constantFrom('a', 'b', '-') }), {
    minLength: 1,
    maxLength: 6,
  }),
})
const step = fc.oneof(
  { arbitrary: produce, weight: 4 },
  fc.record({ kind: fc.constantFrom('trim' as const, 'commit' as const), partition, percent }),
  fc.record({
    kind: fc.constant('receive' as const),
    count: fc.integer({ min: 1, max: 5 }),
    settlement: fc.constantFrom(...SETTLEMENTS),
  }),
  fc.record({ kind: fc.constant('pass' as const), ms: fc.constantFrom(1_000, MINUTE_MS) }),
)

type Step = typeof step extends fc.Arbitrary<infer Value> ? Value : never

/** A broker with one topic, one group and one queue. The value of each record is its tag. */
class CountRig extends QueueRig {
  tags: readonly string[] = []
  /** The offset after the last produced record of each partition. */
  readonly #ends = PARTITIONS.map(() => 0)
  readonly #committed = PARTITIONS.map(() => 0)

  apply(one: Step): void {
    if (one.kind === 'pass') return this.pass(one.ms)
    if (one.kind === 'produce') return this.#produce(one)
    if (one.kind === 'receive') return void this.settle(this.receive(one.count), one.settlement)
    const offset = Math.floor((this.#ends[one.partition] * one.percent) / 100)
    if (one.kind === 'trim') this.run(this.broker.trim(TOPIC, one.partition, offset))
    else this.commit(one.partition, offset)
  }

  commit(partition: number, nextOffset: number): void {
    const offsets = [{ topicId: this.broker.image.topicNamed(TOPIC)!.id, partition, nextOffset }]
    const reply = this.run(this.broker.groups.commit({ group: 'g', member: null, generation: null, offsets }))
    if (reply.kind === 'committed') this.#committed[partition] = nextOffset
  }

  #produce({ partition, transaction, ttlMs, records }: Extract<Step, { kind: 'produce' }>): void {
    const { transactions } = this.broker
    const inputs = records.map(({ key, tag }): TestRecordInput => ({
      key,
      value: tag,
      tags: tag === '-' ? [] : [tag],
      ttlMs,
    }))
    const ask = { name: null, timeoutMs: MINUTE_MS, waitMs: 1_000, partitions: [], request: null }
    const begun = transaction === null ? null : this.run(transactions.begin(ask))
    if (begun !== null && begun.kind !== 'begun') throw new Error(begun.kind)
    expect(this.produce(TOPIC, inputs, { partition, ...(begun && { transaction: begun.handle }) }).refusal).toBeNull()
    this.#ends[partition] += inputs.length + (begun === null ? 0 : 1)
    if (begun === null) return
    const { coordinator, ...id } = begun.handle
    const end = { id, by: 'holder', isCommitted: transaction === 'commit', result: null, waitMs: 1_000 } as const
    expect(this.run(transactions.end(coordinator, end)).kind).toBe('ended')
  }

  /** Fetches a partition, and counts the records from the group's position that have one of the group's tags. */
  unreadByGroup(partition: number): number {
    return this.records(TOPIC)[partition].filter(({ offset, value }) => {
      return offset >= this.#committed[partition] && (this.tags.length === 0 || this.tags.includes(value))
    }).length
  }

  queue(): DescribedQueue {
    const queue = this.run(this.broker.queues.describe(JOBS_QUEUE))
    if ('kind' in queue) throw new Error(queue.kind)
    return queue
  }
}

function sum(counts: readonly (number | null)[]): number {
  return counts.reduce<number>((total, count) => total + (count ?? Number.NaN), 0)
}

function expectTopicCount(rig: CountRig): void {
  const topic = rig.broker.image.topicNamed(TOPIC)!
  const counted = rig.run(rig.broker.countRecords([topic])).get(topic.id)
  expect(counted).toEqual({ count: rig.values(TOPIC).length, isEstimate: false })
}

function expectGroupLag(rig: CountRig): void {
  const { groups } = rig.broker
  const unread = PARTITIONS.map((one) => rig.unreadByGroup(one))
  const described = rig.run(groups.describeWithLag('g'))
  if ('kind' in described) throw new Error(described.kind)
  expect(described.places.map(({ lag, isEstimate }) => [lag, isEstimate])).toEqual(unread.map((lag) => [lag, false]))
  rig.run(groups.lag.measure())
  expect(groups.lag.of('g')).toMatchObject({ records: sum(unread), isEstimate: false })
}

function expectQueueCounts(rig: CountRig): void {
  const { places, oldestAt } = rig.queue()
  const dead = rig.run(
    rig.broker.queues.jobs.peek({ ...JOBS_QUEUE, state: 'dead', recordsMax: 1_000, bytesMax: 1 << 20 }),
  )
  if ('kind' in dead) throw new Error(dead.kind)
  expect(sum(places.map(({ held }) => held.dead))).toBe(sum(dead.parts.map(({ held }) => held.size)))
  let received = 0
  for (let records = rig.receive(); records.length > 0; records = rig.receive()) {
    received += records.length
    rig.settle(records)
  }
  expect(places.some(({ isEstimate }) => isEstimate)).toBe(false)
  expect(sum(places.flatMap(({ backlog, held }) => [backlog, held.ready, held.waiting, held.leased]))).toBe(received)
  expect(oldestAt === null).toBe(received === 0)
  const drained = rig.queue()
  expect([sum(drained.places.map(({ backlog }) => backlog)), drained.oldestAt]).toEqual([0, null])
}

test('when no operation is in progress, the record counts of a topic, a group and a queue equal the number of records that a client can read', async () => {
  const setup = fc.record({
    isCompacted: fc.boolean(),
    tags: fc.constantFrom<string[]>([], ['a'], ['a', 'b']),
    order: fc.constantFrom('none' as const, 'key' as const),
  })
  let compactedRuns = 0
  await fc.assert(
    fc.property(
      setup,
      fc.array(step, { minLength: 5, maxLength: 30, size: 'max' }),
      ({ isCompacted, tags, order }, steps) => {
        const rig = new CountRig().start().create(TOPIC, PARTITIONS.length, isCompacted ? COMPACTED : {})
        rig.put({ tags, order, deadLetter: null, backoffMs: [2_000] })
        rig.tags = tags
        rig.run(rig.broker.groups.join({ group: 'g', member: 'm', topics: [TOPIC], tags }))
        rig.run(rig.broker.groups.leave('g', 'm'))
        rig.commit(0, 0)
        // A compacted topic rejects records with a TTL.
        for (const one of steps) rig.apply(isCompacted && one.kind === 'produce' ? { ...one, ttlMs: 0 } : one)
        rig.pass(10_000)
        const before = rig.values(TOPIC).length
        rig.pass(REST_MS)
        if (rig.values(TOPIC).length < before) compactedRuns++
        expectTopicCount(rig)
        expectGroupLag(rig)
        expectQueueCounts(rig)
      },
    ),
    { numRuns: RUNS, seed: SEED },
  )
  expect(compactedRuns).toBeGreaterThan(0)
})

test('if a backlog is too long to count exactly, the broker reports an upper bound', () => {
  const rig = new CountRig()
    .start()
    .create(TOPIC)
    .put({ tags: ['a'] })
  const records = Array.from({ length: limits.COUNT_SCAN_OFFSETS_MAX }, () => 'x')
  rig.produce(TOPIC, records)
  expect(rig.queue().places).toMatchObject([{ backlog: 0, isEstimate: false }])
  rig.produce(TOPIC, ['x'])
  expect(rig.queue().places).toMatchObject([{ backlog: records.length + 1, isEstimate: true }])
  expect(rig.receive()).toEqual([])
  expect(rig.queue().places).toMatchObject([{ backlog: 0, isEstimate: false }])
})
