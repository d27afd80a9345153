// Tests that a leader sends the header of a large batch without reading the batch again, unless a read could differ.

import { expect, spyOn, test } from 'bun:test'
import { limits } from '../../../../src/core/foundation/base/index.ts'
import { type BatchRead, LargeBatchHeaders } from '../../../../src/core/data/fetch/large-batch-headers.ts'
import { BATCH_HEADER_BYTES } from '../../../../src/core/storage/record/index.ts'
import { type Fields, PagingRig } from './paging-rig.ts'

/** Returns a rig whose log starts with two large batches, the first of which has been read through the other broker. */
function createRig(config = {}): PagingRig {
  const rig = new PagingRig({ config }).write(2, limits.PLACE_BATCH_BYTES_MAX, 1)
  expect(rig.page(0, 1, { isPaged: false }).offset).toBe(1)
  return rig
}

test('reads a large batch once for its header and once for its transfer, however many readers arrive together', () => {
  const rig = new PagingRig().write(1, limits.PLACE_BATCH_BYTES_MAX, 1)
  using reads = spyOn(rig.replica, 'readBorrowed')
  const sessions = rig.run(Promise.all(Array.from({ length: 10 }, () => rig.startOpening(0))))
  rig.pass(1_000)
  expect(Array.from({ length: 3 }, () => rig.page(0, 1).offset)).toEqual([1, 1, 1])
  expect(sessions.map((session) => session.ready()?.offset)).toEqual(Array(10).fill(0))
  expect(reads.mock.calls.length).toBe(2)
})

test('sends no more headers than a reader has credit for', () => {
  const rig = createRig()
  const session = rig.open(0)
  rig.pass(100)
  expect([session.ready()?.offset, rig.reads.usedBytes]).toEqual([0, BATCH_HEADER_BYTES])
})

test('does not return a large record that compaction has erased', () => {
  const rig = createRig({ cleanup: 'compact', segmentMs: 60_000, compactionLagMsMax: 60_000 })
  for (let waits = 0; rig.expectSamePage(0, 1, { isPaged: false }) === 1; waits++) {
    expect(waits).toBeLessThan(100)
    rig.pass(5_000)
  }
})

test('does not send a large record that was trimmed after its reader had started', () => {
  const rig = createRig().write(1)
  rig.page(1, 1)
  const session = rig.open(0)
  rig.pass(100)
  rig.run(rig.replica.trim(2))
  session.positions[0].offset = 1
  session.ready()
  rig.pass(100)
  expect([session.ready(), session.problemOfAll?.kind]).toEqual([null, 'below-start'])
})

test.each<[string, (rig: PagingRig) => Fields]>([
  ['another isolation level', () => ({ isUncommitted: true })],
  ['a filter', () => ({ skipHint: { field: 'key', hashes: [1] } })],
  ['a log with corruption', (rig) => (Object.defineProperty(rig.replica, 'damage', { value: { offset: 1 } }), {})],
])('reads the batch again for %s', (_, prepare) => {
  const rig = createRig()
  const fields = prepare(rig)
  using reads = spyOn(rig.replica, 'readBorrowed')
  rig.page(0, 1, fields)
  expect(reads.mock.calls.map(([offset]) => offset)).toContain(0)
})

test('reports why a batch whose header is known can no longer be loaded', () => {
  const rig = createRig()
  rig.pass(20_000)
  rig.replica.readBorrowed = () => ({ kind: 'archive-unavailable' })
  const session = rig.open(0)
  for (let i = 0; i < 5 && session.ready() === null; i++) rig.pass(100)
  expect(session.problemOfAll?.kind).toBe('archive-unavailable')
})

test('transfers the whole batch although its header is known for the same isolation level', () => {
  const rig = new PagingRig().write(1, limits.PLACE_BATCH_BYTES_MAX, 1)
  expect(rig.expectSamePage(0, 1, { isUncommitted: true })).toBe(1)
})

test('sends a known header once the send queue has room', () => {
  const rig = createRig()
  const reserve = rig.leaderPeers.reserve.bind(rig.leaderPeers)
  rig.leaderPeers.reserve = (to, topic) => {
    const memory = reserve(to, topic)
    spyOn(memory, 'tryGrow').mockReturnValueOnce(false)
    return memory
  }
  expect(rig.page(0, 1).offset).toBe(1)
})

test('does not read an unknown large batch while the send queue is full', () => {
  const rig = new PagingRig().write(1, limits.PLACE_BATCH_BYTES_MAX, 1)
  const others = rig.leaderPeers.reserve(2, rig.topic('t').id)
  others.tryGrow(limits.PLACE_SEND_BYTES_MAX)
  using reads = spyOn(rig.replica, 'readBorrowed')
  rig.open(0)
  rig.pass(100)
  expect(reads).not.toHaveBeenCalled()
  others.release()
  expect(rig.page(0, 1).offset).toBe(1)
})

test('forgets the oldest header once it has too many', () => {
  const headers = new LargeBatchHeaders()
  const { replica } = new PagingRig()
  const reads = Array.from({ length: 2_000 }, (_, offset): BatchRead => ({ replica, offset, isUncommitted: false }))
  for (const read of reads) headers.add(read, replica.logVersion, new Uint8Array(100))
  expect(reads.filter((read) => headers.find(read) !== null)).toEqual(reads.slice(-1_024))
})

test('knows no header below a log start that has moved without a change of the segments, as in the archive', () => {
  const headers = new LargeBatchHeaders()
  const read = { replica: new PagingRig().replica, offset: 0, isUncommitted: false }
  headers.add(read, read.replica.logVersion, new Uint8Array(100))
  Object.defineProperty(read.replica, 'startOffset', { value: 1 })
  expect(headers.find(read)).toBeNull()
})

test('does not queue a batch that exceeds its estimate while the send queue is full', () => {
  const rig = new PagingRig().write(1, 200_000, 1).write(200, 10)
  const others = rig.leaderPeers.reserve(2, rig.topic('t').id)
  others.tryGrow(limits.PLACE_SEND_BYTES_MAX)
  const session = rig.open(0)
  rig.pass(100)
  expect([session.ready() === null, rig.failures]).toEqual([true, []])
  others.release()
  rig.pass(100)
  expect(session.ready()?.offset).toBe(0)
})
