// Tests the fetches that stay open between pages. A page that resumes one must equal a page that the leader reads itself.

import { expect, spyOn, test } from 'bun:test'
import { limits } from '../../../../src/core/foundation/base/index.ts'
import type { FetchSession } from '../../../../src/core/data/fetch/index.ts'
import { RemoteFetchBuffer } from '../../../../src/core/data/forwarding/fetch-buffer.ts'
import { SimRandom } from '../../../sim/random.ts'
import { buildFetchRequest, decodeBatchRecords } from '../../../support/broker-rig.ts'
import { type Fields, PagingRig } from './paging-rig.ts'
import { buildValueBatch, RemotePartitionRig } from './remote-partition-rig.ts'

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
  ['at the end of the log', 25, {}],
  ['for a single read', 1, { isPaged: false }],
])('keeps nothing %s', (_, count, fields) => {
  const rig = new PagingRig().write(5)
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
  rig.open(0).ready()
  rig.pass(100)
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

test('sends the large chunks of different partitions in separate messages, so that pausing copies none', () => {
  const rig = new RemotePartitionRig().create('t', 3)
  for (const replica of rig.leader.routes.route(rig.topic('t').id)!.replicas)
    replica.append(buildValueBatch(['v'.repeat(100_000)]), null)
  rig.pass(10)
  rig.run(rig.fetchPath.open(buildFetchRequest('t', { isPaged: true })))
  rig.pass(10)
  expect(rig.wire.sent.map(({ bytes }) => Math.floor(bytes.length / 100_000)).filter(Boolean)).toEqual([1, 1, 1])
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

test('does not return erased records that a fetch had received before it lost its connection', () => {
  const rig = new PagingRig({ config: { cleanup: 'compact', segmentMs: 60_000, compactionLagMsMax: 60_000 } }).write(20)
  const session = rig.open(0)
  rig.pass(100)
  rig.wire.cut()
  for (let waits = 0; rig.page(0, 1, {}, rig.leader.fetchPath).offset === 1; waits++) {
    expect(waits).toBeLessThan(500)
    rig.pass(3_000)
  }
  rig.wire.heal()
  rig.pass(100)
  session.close()
  rig.expectSamePage(0, 1)
})

test('does not use the batches of a fetch with another filter', () => {
  const rig = new PagingRig().write(5)
  rig.page(0, 0, { skipHint: { field: 'key', hashes: [1] } })
  using received = spyOn(RemoteFetchBuffer.prototype, 'add')
  rig.page(0, 1, { skipHint: { field: 'key', hashes: [2] } })
  expect(received).toHaveBeenCalled()
})

test.each([100, limits.PLACE_BATCH_BYTES_MAX])(
  'counts and uses a record of %d bytes that arrives during a pause',
  (bytes) => {
    const rig = new PagingRig().write(2)
    rig.page(5, 1)
    const heldBytes = rig.held[2]
    expect(rig.write(1, bytes, 1).held[2]).toBeGreaterThan(heldBytes)
    using received = spyOn(RemoteFetchBuffer.prototype, 'add')
    const cursor = { topicId: null, partition: 0, offset: 6, epoch: null }
    expect(rig.expectSamePage(6, 5, { start: { kind: 'cursor', entries: [cursor] } })).toBe(11)
    expect(received).not.toHaveBeenCalled()
  },
)

test('ends a paused fetch before arriving batches take it beyond half of the budget', () => {
  const rig = new PagingRig({ memoryBytes: 20_000 }).write(1, 1_000)
  rig.page(0, 1)
  expect(rig.held[0]).toBe(1)
  expect(rig.write(1, 1_000).held).toEqual([0, 0, 0])
})

test.each([0, 2])('skips and repeats nothing if a message arrives %d times during a pause', (copies) => {
  const rig = new PagingRig().write(1)
  rig.page(0, 1)
  rig.wire.copies = () => copies
  rig.write(1)
  rig.wire.copies = () => 1
  expect(rig.write(1).expectSamePage(1, 20)).toBe(15)
})

test('continues if the leader resumes a fetch after the request has stopped waiting for it', () => {
  const rig = new PagingRig().write(5)
  rig.page(0, 1)
  rig.peers.isBacklogged = () => true
  const delaysMs = [1, 100_000]
  rig.wire.delayMs = () => delaysMs.shift() ?? 1
  const start = { kind: 'cursor', entries: [{ topicId: null, partition: 0, offset: 1, epoch: null }] } as const
  const session = rig.open(1, { start, isStanding: true })
  expect(session.ready()).toBeNull()
  rig.pass(100_000)
  expect(session.ready()?.offset).toBe(1)
})

test('discards the batches of a read that a seek has overtaken', () => {
  const rig = new PagingRig().write(6, 30_000)
  rig.slowDown(rig.replica, 50)
  const session = rig.open(20)
  session.positions[0].offset = 0
  session.ready()
  rig.pass(500)
  const slice = rig.run(Promise.resolve(session.next(1)))!
  expect(decodeBatchRecords(slice.bytes).map(({ offset }) => offset)).toEqual([0, 1, 2, 3, 4])
})

test('ends a fetch that is left before its leader has responded', () => {
  const rig = new PagingRig()
  rig.reads.openAtStart(rig.topic('t'), 0, { isNearest: false, isUncommitted: false }).leave()
  expect(rig.held).toEqual([0, 0, 0])
})

test('waits for a slow first partition only until its batches arrive', () => {
  const rig = new PagingRig().create('u', 2)
  for (const replica of rig.leader.routes.route(rig.topic('u').id)!.replicas) {
    replica.append(buildValueBatch(['v']), null)
    rig.slowDown(replica, replica.partition === 0 ? 300 : 100)
  }
  rig.pass(10)
  const session = rig.open(0, { topics: ['u'], start: { kind: 'earliest' } })
  const startMs = rig.clock.monotonic()
  rig.run(Promise.resolve(session.waitForFirstPartition()))
  expect(session.ready()?.reader.partition).toBe(0)
  expect(rig.clock.monotonic() - startMs).toBeLessThan(400)
})
