// Tests the resizing of a topic on one broker: sealing, the order in which cursors read, and the removal of partitions.

import { expect, spyOn, test } from 'bun:test'
import { SEALING_TIMEOUT_MS } from '../../../../src/core/cluster/metadata/index.ts'
import type { CursorEntry } from '../../../../src/core/data/contracts/index.ts'
import type { FetchSession } from '../../../../src/core/data/fetch/index.ts'
import { Replica } from '../../../../src/core/data/replicas/replica.ts'
import { fetchSessionCursor, readCursor } from '../../../../src/edge/wire/index.ts'
import { BrokerRig, decodeBatchRecords } from '../../../support/broker-rig.ts'

const resize = (rig: BrokerRig, count: number): string => rig.submit({ kind: 'resize-topic', name: 't', count })
const statesOf = (rig: BrokerRig): string =>
  rig.broker.image
    .topicNamed('t')!
    .partitions.map(({ partition, state }) => `${partition} ${state}`)
    .join(', ')
const cursorAt = (offsets: Record<number, number>) => {
  const entries = Object.entries(offsets).map(([partition, offset]) => ({
    topicId: null,
    partition: Number(partition),
    offset,
    epoch: null,
  }))
  return { start: { kind: 'cursor', entries } } as const
}

function startRig(config = {}): BrokerRig {
  const rig = new BrokerRig({ metadataSnapshotBytes: 500 }).start().create('t', 2, config)
  for (const value of ['a', 'b', 'c']) rig.produce('t', [value], { partition: 0 })
  return rig
}

/** Reads one batch at a time, so that the partitions would take turns. */
function readValues(rig: BrokerRig, session: FetchSession): string {
  for (let values = ''; ;) {
    const slice = rig.run(Promise.resolve(session.next(1)))
    if (slice === null) return values
    values += decodeBatchRecords(slice.bytes)
      .map(({ value }) => value)
      .join('')
    slice.position.offset = slice.nextOffset
  }
}

test('a fetch reads the sets in order, across an empty set and a restart', () => {
  const rig = startRig()
  const standing = rig.fetch('t')
  expect([1, 1, 2].map((count) => resize(rig, count))).toEqual(['altered', 'altered', 'altered'])
  rig.produce('t', ['d'])
  expect(readValues(rig, standing)).toBe('abcd')
  rig.restart()
  expect(statesOf(rig)).toBe('0 retiring, 1 retiring, 2 retiring, 3 active, 4 active')
  expect(readValues(rig, rig.fetch('t'))).toBe('abcd')
  expect(readValues(rig, rig.fetch('t', { until: cursorAt({ 0: 1 }).start }))).toBe('ad')
})

test('a fetch reports the error of a sealed partition instead of reading ahead', () => {
  const rig = startRig()
  resize(rig, 1)
  rig.produce('t', ['d'])
  const session = rig.fetch('t')
  rig.run(rig.broker.trim('t', 0, 1))
  expect([readValues(rig, session), session.isAtEnd, session.blockingProblem?.kind]).toEqual(['', false, 'below-start'])
  expect(readValues(rig, rig.fetch('t', { partition: 2 }))).toBe('d')
})

test('a resize without reports blocks other partition changes, and then reopens the partitions', () => {
  const rig = startRig()
  using _ = spyOn(Replica.prototype, 'syncAndSettle').mockReturnValue(new Promise(() => {}))
  const resizing = rig.broker.submit({ kind: 'resize-topic', name: 't', count: 1 })
  rig.pass(SEALING_TIMEOUT_MS / 2)
  expect(resize(rig, 3)).toBe('resize-unavailable')
  expect(rig.submit({ kind: 'add-partitions', name: 't', count: 3 })).toBe('resize-unavailable')
  expect(rig.submit({ kind: 'retire-partition', name: 't', partition: 0, afterMs: 0 })).toBe('resize-unavailable')
  expect(rig.submit({ kind: 'alter-topic', name: 't', config: { keyIndex: 'on' } })).toBe('invalid-topic')
  expect(rig.run(resizing).kind).toBe('resize-unavailable')
  expect(rig.produce('t', ['d'], { partition: 0 }).refusal).toBeNull()
})

test('a leader reports no final offset until its end is settled on all replicas', () => {
  const rig = startRig()
  Object.defineProperty(rig.broker.metadataRouteOf(rig.broker.image.topicNamed('t')!).replica(0), 'isEndSettled', {
    get: () => isSettled,
  })
  let isSettled = false
  const resizing = rig.broker.submit({ kind: 'resize-topic', name: 't', count: 1 })
  rig.pass(1_000)
  expect(rig.broker.image.topicNamed('t')!.sealing?.ends).toMatchObject([{ partition: 1 }])
  isSettled = true
  expect(rig.run(resizing).kind).toBe('altered')
})

test.each([
  ['an abandoned resize', 1, 0, false],
  ['an earlier leader', 0, 1, false],
  ['the current resize and leader', 0, 0, true],
])('a resize completes only with current final offsets: a report of %s', (_, sealingAge, leaderAge, isResized) => {
  const rig = startRig()
  using _sync = spyOn(Replica.prototype, 'syncAndSettle').mockReturnValue(new Promise(() => {}))
  void rig.broker.submit({ kind: 'resize-topic', name: 't', count: 1 })
  rig.pass(100)
  const { id, sealing, partitions } = rig.broker.image.topicNamed('t')!
  rig.run(
    rig.broker.member.forwarding.submit({
      kind: 'end-partitions',
      nodeId: partitions[0].leader!,
      topicId: id,
      sealingEpoch: sealing!.epoch - sealingAge,
      partitions: partitions.map(({ partition, leaderEpoch }) => ({
        partition,
        leaderEpoch: leaderEpoch - leaderAge,
        finalOffset: 0,
        isEmpty: false,
      })),
    }),
  )
  expect(rig.broker.image.topicNamed('t')!.resizes !== undefined).toBe(isResized)
})

test('rejects resizing a compacted or indexed topic, too many partitions, and compacting sealed partitions', () => {
  for (const config of [{ cleanup: 'compact' }, { keyIndex: 'on' }] as const)
    expect(resize(new BrokerRig().start().create('t', 1, config), 2)).toBe('invalid-topic')
  const rig = startRig()
  expect([0, 1_023, 1].map((count) => resize(rig, count))).toEqual(['invalid-topic', 'invalid-topic', 'altered'])
  expect(rig.submit({ kind: 'alter-topic', name: 't', config: { cleanup: 'compact' } })).toBe('invalid-topic')
})

test('a sealed partition is removed once it is empty and its deduplication window has passed', () => {
  const rig = startRig({ retentionMs: 200_000, idempotencyMs: 100_000 })
  resize(rig, 1)
  rig.pass(90_000)
  expect(statesOf(rig)).toBe('0 retiring, 1 retiring, 2 active')
  rig.pass(20_000)
  expect(statesOf(rig)).toBe('0 retiring, 2 active')
  rig.restart().pass(150_000)
  expect(statesOf(rig)).toBe('2 active')
})

test('cursors and open sessions get a reset for the unread records of a removed partition', () => {
  const rig = startRig()
  const standing = rig.fetch('t', cursorAt({ 0: 1 }))
  rig.submit({ kind: 'retire-partition', name: 't', partition: 0, afterMs: 0 })
  rig.pass(100)
  standing.refreshPartitions()
  const missed = [{ partition: 0, from: 1, to: 3 }]
  expect(standing.takeJumps()).toMatchObject(missed)
  expect(
    rig
      .restart()
      .fetch('t', cursorAt({ 0: 1 }))
      .takeJumps(),
  ).toMatchObject(missed)
  for (const offsets of [{ 0: 3 }, { 1: 0 }]) expect(rig.fetch('t', cursorAt(offsets)).takeJumps()).toEqual([])
})

test('a cursor gets a reset for a set that was created and removed since its last read', () => {
  const rig = startRig()
  resize(rig, 1)
  rig.produce('t', ['d'])
  resize(rig, 2)
  rig.submit({ kind: 'retire-partition', name: 't', partition: 2, afterMs: 0 })
  rig.pass(100)
  expect(rig.fetch('t', cursorAt({ 0: 3, 1: 0 })).takeJumps()).toMatchObject([{ partition: 2, from: 0, to: 1 }])
})

test.each([
  ['before', 1],
  ['after', 1],
  ['before', 2],
  ['after', 2],
])('an encoded cursor from %s two resizes gets one reset for the untouched partition %d', (when, partition) => {
  const rig = startRig()
  let cursor = fetchSessionCursor(rig.fetch('t'))
  for (const written of [1, 2]) {
    rig.produce('t', ['d'], { partition: written })
    resize(rig, written)
  }
  if (when === 'after') cursor = fetchSessionCursor(rig.fetch('t'))
  rig.submit({ kind: 'retire-partition', name: 't', partition, afterMs: 10 })
  rig.pass(100)
  for (const resets of [[{ partition, from: 0, to: 1 }], []]) {
    const session = rig.fetch('t', { start: { kind: 'cursor', entries: readCursor(cursor) as CursorEntry[] } })
    expect(session.takeJumps()).toMatchObject(resets)
    cursor = fetchSessionCursor(session)
  }
})

test.each([1, 2])(
  'a cursor gets one reset for the removed partition %d, even if that was added after the cursor',
  (partition) => {
    const rig = new BrokerRig().start().create('t', 2)
    const standing = rig.fetch('t')
    let cursor = fetchSessionCursor(standing)
    rig.submit({ kind: 'add-partitions', name: 't', count: 3 })
    rig.produce('t', ['a'], { partition })
    rig.submit({ kind: 'retire-partition', name: 't', partition, afterMs: 10 })
    rig.pass(100)
    const missed = [{ partition, from: 0, to: 1 }]
    standing.refreshPartitions()
    expect(standing.takeJumps()).toMatchObject(missed)
    for (const resets of [missed, []]) {
      const session = rig.fetch('t', { start: { kind: 'cursor', entries: readCursor(cursor) as CursorEntry[] } })
      expect(session.takeJumps()).toMatchObject(resets)
      cursor = fetchSessionCursor(session)
    }
  },
)

test('a final offset is lowered if the restored log is shorter', () => {
  const { id } = startRig().broker.image.topicNamed('t')!
  const rig = new BrokerRig({ seed: 2 }).start()
  const topic = {
    id,
    name: 't',
    partitionCount: 2,
    replicationFactor: 1,
    config: {},
    createdAt: 0,
    removed: [],
    retiring: [],
  }
  const sets = {
    resizes: [{ firstPartition: 1, resizedAt: rig.clock.now() }],
    ends: [{ partition: 0, finalOffset: 9 }],
  }
  expect(rig.submit({ kind: 'restore-topic', ...topic, ...sets, begins: [4, 0], epochAtLeast: 1 })).toBe('created')
  rig.produce('t', ['d'])
  rig.pass(2_000)
  expect(rig.broker.image.topicNamed('t')!.finalOffsets).toEqual({ 0: 4 })
  expect(readValues(rig, rig.fetch('t'))).toBe('d')
})
