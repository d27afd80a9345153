// Tests the fetches that stay open between pages. A page that resumes one must equal a page that the leader reads itself.

import { expect, spyOn, test } from 'bun:test'
import { limits } from '../../../../src/core/foundation/base/index.ts'
import { type FetchRequest, lastReadEpoch } from '../../../../src/core/data/contracts/index.ts'
import { FetchSession } from '../../../../src/core/data/fetch/index.ts'
import { RemoteFetchBuffer } from '../../../../src/core/data/forwarding/fetch-buffer.ts'
import type { Replica } from '../../../../src/core/data/replicas/index.ts'
import { BatchBuilder, RecordFieldSpans } from '../../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { SimRandom } from '../../../sim/random.ts'
import { buildFetchRequest, decodeBatchRecords } from '../../../support/broker-rig.ts'
import { buildValueBatch, RemotePartitionRig } from './remote-partition-rig.ts'

type Fields = Partial<FetchRequest>

class PagingRig extends RemotePartitionRig {
  constructor({ seed = 1, memoryBytes = Infinity, config = {} } = {}) {
    super(seed, { topicDefaults: { partitions: 1, replicationFactor: 1, config } }, memoryBytes)
    this.create('t')
  }

  get replica(): Replica {
    return this.leader.routes.route(this.topic('t').id)!.replica(0)!
  }

  /** The open fetches on both brokers, and the memory that they use. */
  get held(): number[] {
    this.pass(100)
    return [this.served.readCount, this.peers.pendingRequestCount, this.reads.usedBytes]
  }

  /** Writes batches of five records, which all have the same key. */
  write(batches: number, valueBytes = 100): this {
    const fields = { key: Buffer.from('k'), keyStart: 0, keyEnd: 1, value: Buffer.alloc(valueBytes, 'x') }
    const record = Object.assign(new RecordFieldSpans(), fields, { valueEnd: valueBytes })
    for (let i = 0; i < batches; i++) {
      const builder = new BatchBuilder(bunCodec, 1 << 20)
      for (let n = 0; n < 5; n++) builder.add(record, this.clock.now())
      this.replica.append(builder.finish(), null)
    }
    this.pass(10)
    return this
  }

  open(offset: number, fields: Fields = {}, path = this.fetchPath): FetchSession {
    const request = buildFetchRequest('t', { start: { kind: 'offset', offset }, isPaged: true, ...fields })
    return this.run(path.open(request)) as FetchSession
  }

  /** Reads up to `count` records, and returns everything that a response would report. */
  page(from: number, count: number, fields: Fields = {}, path = this.fetchPath): { offset: number; facts: unknown } {
    const session = this.open(from, fields, path)
    if (!(session instanceof FetchSession)) return { offset: from, facts: session }
    const [position] = session.positions
    const offsets: number[] = []
    while (offsets.length < count && !session.isCaughtUp && !session.isComplete) {
      const slice = this.run(Promise.resolve(session.next(2_000)))
      if (slice === null) this.run(session.waitForInFlight(this.clock.monotonic() + 2_000))
      if (slice === null) continue
      const found = decodeBatchRecords(slice.bytes, position.offset).map(({ offset }) => offset)
      offsets.push(...found.filter((offset) => offset < position.untilOffset).slice(0, count - offsets.length))
      position.offset =
        offsets.length === count ? offsets.at(-1)! + 1 : Math.min(slice.nextOffset, position.untilOffset)
    }
    const { offset, problem, reader } = position
    const facts = [
      offsets,
      problem,
      session.takeJumps(),
      reader.startOffset,
      reader.highWatermark,
      lastReadEpoch(position),
    ]
    session.close()
    return { offset, facts }
  }

  /** Compares a page with the leader's, and returns its end. */
  expectSamePage(from: number, count: number, fields: Fields = {}): number {
    const page = this.page(from, count, fields)
    expect(page).toEqual(this.page(from, count, fields, this.leader.fetchPath))
    return page.offset
  }
}

test.each([...Array(12).keys()])('pages equal those of the leader despite random disturbances, seed %d', (seed) => {
  const random = new SimRandom(seed, 'pages')
  const rig = new PagingRig({ seed, memoryBytes: random.pick([20_000, 600_000, Infinity]) }).write(100)
  rig.wire.delayMs = () => random.int(1, 3)
  const readers = [1, 50, null].map((expectedRecords) => ({ offset: 0, expectedRecords }))
  const disturbances = [
    () => rig.write(random.int(1, 40), random.pick([10, 1_000, 10_000])),
    () => rig.run(rig.replica.trim(Math.min(rig.replica.highWatermark, rig.replica.startOffset + random.int(1, 60)))),
    () => rig.pass(random.pick([1, 200, 9_997, 9_999])),
    () => (random.pick(readers).offset = Math.max(0, random.pick(readers).offset + random.int(-20, 20))),
    () => (rig.wire.cut(), rig.wire.heal()),
    () => (rig.lead(null, 't'), rig.lead(1, 't')),
  ]
  for (let step = 0; step < 150; step++) {
    if (random.chance(0.4)) random.pick(disturbances)()
    const reader = random.pick(readers)
    const fields = { expectedRecords: reader.expectedRecords, clamp: random.chance(0.8) }
    reader.offset = rig.expectSamePage(reader.offset, random.pick([0, 1, 5, 40]), fields)
  }
  rig.pass(10_000)
  expect([rig.held, rig.failures, rig.wire.refused]).toEqual([[0, 0, 0], [], []])
})

test('does not return buffered records that compaction has erased', () => {
  const rig = new PagingRig({ config: { cleanup: 'compact', segmentMs: 60_000, compactionLagMsMax: 60_000 } }).write(20)
  for (let waits = 0; rig.expectSamePage(0, 1) === 1; waits++) {
    expect(waits).toBeLessThan(500)
    rig.pass(3_000)
  }
})

test.each<[string, Fields, boolean]>([
  ['the same options', {}, true],
  ['another isolation level', { isUncommitted: true }, false],
  ['a filter', { skipHint: { field: 'key', hashes: [1] } }, false],
  ['an end in the future', { until: { kind: 'future', ms: 4e12 } }, false],
  ['a larger window', { expectedRecords: null }, false],
  ['no further pages', { isPaged: false }, false],
])('a fetch with %s (%j) uses the buffered batches: %p', (_, fields, isResumed) => {
  const rig = new PagingRig().write(5)
  rig.page(0, 1, { expectedRecords: 100 })
  using received = spyOn(RemoteFetchBuffer.prototype, 'add')
  rig.page(1, 1, { expectedRecords: 100, ...fields })
  expect([received.mock.calls.length === 0, rig.wire.refused]).toEqual([isResumed, []])
})

test('reads a log again after corruption has been found in it', () => {
  const rig = new PagingRig().write(5)
  rig.page(0, 1)
  Object.defineProperty(rig.replica, 'damage', { value: { offset: 10, nextReadableOffset: 15 } })
  using received = spyOn(RemoteFetchBuffer.prototype, 'add')
  rig.page(1, 1)
  expect([received.mock.calls.length, rig.held[0], rig.held[1]]).toEqual([1, 1, 1])
})

test('wakes a poll that resumes at the end of the log, after batches that have used all credit', () => {
  const rig = new PagingRig().write(1, 100_000)
  rig.page(0, 1)
  const session = rig.open(5)
  expect(session.availableBytes()).toBe(0)
  const wake = session.wait(rig.clock.monotonic() + 1_000)
  rig.write(1)
  expect(rig.run(wake)).toBe('advanced')
})

test('buffers no more than one window, however often a page is repeated', () => {
  const rig = new PagingRig().write(200, 1_000)
  for (let i = 0; i < 5; i++) rig.page(0, 1)
  expect(rig.held[2]).toBeWithin(limits.PLACE_CREDIT_BYTES_MAX, limits.PLACE_CREDIT_BYTES_MAX + 6_000)
  expect(rig.open(1).estimateBytes(1)).toBeWithin(5_000, 6_000)
  expect(rig.reads.usedBytes).toBeGreaterThanOrEqual(limits.PLACE_CREDIT_BYTES_MAX)
})

test.each([
  ['at the end of the log', 25, {}, 12],
  ['for a single read', 1, { isPaged: false }, 12],
  ['below feature level 12', 1, {}, 11],
])('keeps nothing %s', (_, count, fields, featureLevel) => {
  const rig = Object.assign(new PagingRig().write(5), { featureLevel })
  rig.page(0, count, fields)
  expect(rig.held).toEqual([0, 0, 0])
})

test.each([
  [Infinity, 16],
  [45_000, 4],
])('with a budget of %d bytes, readers that never return leave %d fetches', (memoryBytes, count) => {
  const rig = new PagingRig({ memoryBytes }).write(100, 1_000)
  for (let offset = 0; offset < 500; offset += 10) rig.page(offset, 1, { expectedRecords: 1 })
  expect(rig.held.slice(0, 2)).toEqual([count, count])
  // An active fetch takes precedence.
  rig.open(0)
  if (memoryBytes < Infinity) expect(rig.held[0]).toBe(1)
})

test('waits for a first partition that sends no batches for one second, and not again on the next page', () => {
  const rig = new RemotePartitionRig().create('t', 2)
  for (const replica of rig.leader.routes.route(rig.topic('t').id)!.replicas) {
    replica.append(buildValueBatch(['v']), null)
    replica.readBorrowed = () => ({ kind: 'nothing' })
  }
  rig.pass(10)
  const waitedSeconds = [false, true, true].map((isPaged) => {
    const session = rig.run(rig.fetchPath.open(buildFetchRequest('t', { isPaged }))) as FetchSession
    const startMs = rig.clock.monotonic()
    rig.run(Promise.resolve(session.waitForFirstPartition()))
    session.close()
    return Math.round((rig.clock.monotonic() - startMs) / 1_000)
  })
  expect(waitedSeconds).toEqual([0, 1, 0])
})

test('continues after pages that each consume a whole window', () => {
  const rig = new PagingRig().write(4, 60_000)
  for (const offset of [0, 5, 10, 15]) expect(rig.expectSamePage(offset, 5)).toBe(offset + 5)
})

test.each([1, 5])('continues at offset %d if the paused fetch expires while the leader resumes it', (offset) => {
  const rig = new PagingRig().write(3, 60_000)
  rig.page(0, 1)
  rig.pass(9_800)
  rig.wire.delayMs = () => 200
  expect(rig.expectSamePage(offset, 10)).toBe(offset + 10)
})
