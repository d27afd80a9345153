// Tests that an idempotency key holds for its whole window, and that the snapshots that preserve it do not accumulate.

import { drainMicrotasks } from 'bun:jsc'
import { describe, expect, test } from 'bun:test'
import { loseAllUnsynced } from '../../../sim/disk.ts'
import { createIdempotencyEntry, PARTITION_DIRECTORY, PartitionRig } from './partition-bench.ts'
import { assignLeadership, catchUpFollower, createLeaderAssignment, openThreeReplicas } from './replica-bench.ts'

const SNAPSHOTS_MAX = 4
const LARGE = 'x'.repeat(10_000)
const keyed = (key: number) => ({ idempotency: createIdempotencyEntry(key, 0, 7n) })

function append(rig: PartitionRig, value: string, fields = {}): void {
  expect(rig.append([value], fields).kind).toBe('appended')
  rig.settle()
}

test.each([
  ['part of a segment', 2],
  ['a segment that is smaller than the snapshot', 3],
])('a full disk keeps finished records whose removal would free only %s', (_, end) => {
  const rig = new PartitionRig().open()
  for (const key of [1, 2, 3]) append(rig, 'job', keyed(key))
  rig.fill()
  expect(rig.run(rig.partition.deleteFinished(end))).toBe('uncommitted')
  rig.crash().makeRoom()
  expect(rig.run(rig.partition.deleteFinished(end))).toBe('trimmed')
  rig.crash(loseAllUnsynced)
  for (const key of [1, 2, 3]) expect(rig.append(['job'], keyed(key)).kind).toBe('duplicate')
  expect(rig.complaints).not.toContain('producer-snapshot-unwritable')
})

test('a full disk loses finished records whose removal makes room, and their keys are saved at once', () => {
  const rig = new PartitionRig().open()
  append(rig, LARGE, keyed(1))
  rig.fill()
  expect(rig.run(rig.partition.deleteFinished(1))).toBe('trimmed')
  rig.crash(loseAllUnsynced).makeRoom()
  expect(rig.append([LARGE], keyed(1)).kind).toBe('duplicate')
})

test("a follower with a full disk adopts its leader's start offset only after it has saved its keys", () => {
  const [leader, follower] = openThreeReplicas()
  assignLeadership(leader, createLeaderAssignment(1, [1]))
  follower.partition.becomeFollower(1)
  for (const key of [1, 2]) append(leader, 'job', keyed(key))
  catchUpFollower(leader, follower)
  follower.fill()
  leader.run(leader.partition.deleteFinished(1))
  catchUpFollower(leader, follower)
  follower.settle()
  expect(follower.partition.startOffset).toBe(0)
  follower.makeRoom()
  follower.run(follower.partition.maintain())
  follower.settle()
  expect(follower.partition.startOffset).toBe(1)
})

test.each([
  ['retention, without keys', { retentionBytes: 30_000 }, false],
  ['retention, with keys', { retentionBytes: 30_000 }, true],
  ['one trim, without keys', {}, false],
  ['one trim, with keys', {}, true],
])('the number of snapshots stays constant under %s', (_, config, hasKeys) => {
  const rig = new PartitionRig({ segmentBytes: 1, ...config }).open()
  for (let i = 1; i <= 60; i++) {
    append(rig, LARGE, hasKeys ? keyed(i) : {})
    if (i === 2) rig.run(rig.partition.trim(1))
    if (i === 30) rig.crash()
    rig.run(rig.partition.maintain())
    expect(rig.snapshots().length).toBeLessThanOrEqual(SNAPSHOTS_MAX)
  }
  rig.crash(loseAllUnsynced)
  expect(rig.append([LARGE], keyed(1)).kind).toBe(hasKeys ? 'duplicate' : 'appended')
  expect(rig.complaints).not.toContain('producer-state-lost')
})

test('maintenance deletes the snapshots that an earlier version has left', () => {
  const rig = new PartitionRig({ segmentBytes: 1 }).open()
  const left = new Map<string, Uint8Array>()
  for (let i = 0; i < 100; i++) {
    append(rig, LARGE)
    for (const name of rig.snapshots()) left.set(name, rig.disk.contentOf(`${PARTITION_DIRECTORY}/${name}`))
  }
  rig.run(rig.partition.trim(90))
  for (const [name, bytes] of left) rig.disk.open(`${PARTITION_DIRECTORY}/${name}`, 'create').write(bytes, 0)
  expect(rig.crash().snapshots().length).toBeGreaterThan(90)
  rig.run(rig.partition.maintain())
  expect(rig.snapshots().length).toBeLessThanOrEqual(SNAPSHOTS_MAX)
})

test('rolls before the first deletion do not remove the snapshot on which it relies', () => {
  const rig = new PartitionRig({ segmentBytes: 1, retentionMs: 60_000 }).open()
  for (const key of [1, 2]) append(rig, LARGE, keyed(key))
  // Retention saves a snapshot for the closed segment, which has not expired yet.
  rig.run(rig.partition.maintain())
  const saved = rig.snapshots().at(-1)!
  for (let i = 0; i < 4; i++) append(rig, LARGE)
  expect([rig.partition.startOffset, rig.snapshots().includes(saved)]).toEqual([0, true])
  rig.run(rig.partition.trim(2))
  rig.crash(loseAllUnsynced)
  expect(rig.append([LARGE], keyed(1)).kind).toBe('duplicate')
})

test.each([0, 1, 2, 3])(
  'a trim keeps its keys if the log rolls after %i of its steps, and the power then fails',
  (steps) => {
    const rig = new PartitionRig({ segmentBytes: 1, flush: 'os' }).open()
    append(rig, LARGE, keyed(1))
    rig.append([LARGE], keyed(2))
    const trimming = rig.partition.trim(1)
    drainMicrotasks()
    for (let step = 0; step < steps; step++) rig.clock.world.step()
    // These rolls take snapshots that are newer than the trim's, without waiting for a sync.
    for (let i = 0; i < 4; i++) {
      rig.append([LARGE])
      rig.clock.pass(0)
    }
    expect(rig.run(trimming)).toBe('trimmed')
    rig.crash(loseAllUnsynced)
    expect(rig.append([LARGE], keyed(1)).kind).toBe('duplicate')
  },
)

test('a full disk gives up redundant snapshots to make room for one that a deletion needs', () => {
  const rig = new PartitionRig().open()
  for (const fields of [keyed(1), {}]) {
    append(rig, 'job', fields)
    rig.reopen()
  }
  append(rig, 'job')
  rig.fill()
  expect(rig.run(rig.partition.deleteFinished(1))).toBe('trimmed')
  rig.crash(loseAllUnsynced).makeRoom()
  expect(rig.append(['job'], keyed(1)).kind).toBe('duplicate')
})

describe('a replica that starts with corrupt batches', () => {
  const KEYS = [0, 1, 2, 3, 4, 5]
  const RETAINED = { retentionBytes: 45_000 }

  /** Writes one segment for each key. Returns a function that repairs the corrupt ones from an intact replica. */
  function startCorrupt(rig: PartitionRig, corruptOffsets: readonly number[]): () => void {
    for (const key of KEYS) append(rig, LARGE, keyed(key))
    const batches = KEYS.map((offset) => rig.run(Promise.resolve(rig.partition.read(offset, 1))))
    const bytes = batches.map((read) => (read.kind === 'batches' ? read.bytes.slice() : new Uint8Array()))
    const source = { nodeId: 2, read: async (offset: number) => ({ bytes: bytes[offset], anchorEpoch: 1 }) }
    rig.run(rig.partition.close())
    rig.loseSnapshots()
    for (const offset of corruptOffsets)
      rig.disk.flip(`${PARTITION_DIRECTORY}/${String(offset).padStart(20, '0')}.log`, 200, 1)
    rig.crash()
    expect(rig.partition.damages.map(({ offset }) => offset)).toEqual([...corruptOffsets])
    return () => {
      rig.run(rig.partition.clearDamage(rig.run(rig.partition.repair([source], () => {}))))
      expect(rig.partition.damage).toBeNull()
    }
  }

  const deletions: Record<string, (rig: PartitionRig) => Promise<unknown>> = {
    'a trim': (rig) => rig.partition.trim(1),
    'the removal of finished jobs': (rig) => rig.partition.deleteFinished(1),
    retention: (rig) => rig.partition.maintain(),
  }
  const cases = Object.keys(deletions).flatMap((name) =>
    [[0], [1], [3], [2, 4], [0, 3]].map((corruptOffsets) => ({ name, corruptOffsets })),
  )

  test.each(cases)('saves no snapshot that lacks a retained batch: $name, $corruptOffsets', (one) => {
    const rig = new PartitionRig({ segmentBytes: 1, ...RETAINED }).open()
    const repair = startCorrupt(rig, one.corruptOffsets)
    rig.run(deletions[one.name](rig))
    rig.settle()
    expect(rig.partition.startOffset).toBe(1)
    const isDeleted = one.corruptOffsets.includes(0)
    expect(rig.complaints.includes('producer-state-lost')).toBe(isDeleted)
    repair()
    const known = () => KEYS.filter((key) => rig.partition.lookupIdempotencyKey(keyed(key).idempotency.keyHash))
    expect(known()).toEqual(KEYS.slice(isDeleted ? 1 : 0))
    rig.crash(loseAllUnsynced)
    expect(known()).toEqual(KEYS.slice(isDeleted ? 1 : 0))
  })

  test('accepts writes again after retention has deleted them, and keeps the other keys', () => {
    const rig = new PartitionRig({ segmentBytes: 1, retentionBytes: 15_000 }).open()
    startCorrupt(rig, [2])
    rig.run(rig.partition.maintain())
    expect(rig.partition.startOffset).toBe(4)
    rig.crash(loseAllUnsynced)
    expect(KEYS.filter((key) => rig.append([LARGE], keyed(key)).kind !== 'duplicate')).toEqual([2])
  })
})
