// Tests that the sequence numbers of producers survive retention and a crash, even if the end of the log cannot be
// committed.

import { drainMicrotasks } from 'bun:jsc'
import { expect, test } from 'bun:test'
import { loseAllUnsynced } from '../../../sim/disk.ts'
import { PartitionRig } from './partition-bench.ts'

const PRODUCER = { producerId: 7, producerEpoch: 0 }
const RETENTION_MS = 60_000

test('producer state survives retention and a crash while the ISR is below its minimum size', () => {
  const bench = new PartitionRig({ retentionMs: RETENTION_MS, segmentMs: 1_000 }, { isAlone: false }).open()
  const lead = (leaderEpoch: number, partitionEpoch: number, isr: readonly number[]): void => {
    const assignment = { leaderEpoch, partitionEpoch, replicas: [1, 2], isr, minInSync: 2 }
    expect(bench.run(bench.partition.becomeLeader(assignment))).toBe('leads')
  }
  lead(1, 1, [1, 2])
  bench.append(['a'], { ...PRODUCER, baseSequence: 0 })
  bench.settle()
  bench.partition.recordFollowerProgress(2, { syncedEnd: 1, startOffset: 0 }, 1)
  lead(1, 2, [1])
  bench.clock.pass(2_000)
  bench.append(['b'])
  bench.clock.pass(2 * RETENTION_MS)
  for (let i = 0; i < 3; i++) bench.run(bench.partition.maintain())

  bench.leaderEpoch = 3
  bench.crash()
  lead(4, 3, [1])
  expect(bench.append(['a'], { ...PRODUCER, baseSequence: 0 })).toMatchObject({ kind: 'duplicate', baseOffset: 0 })
})

/** The ways in which the only segment stops growing, after which retention by size may delete it. */
const SEALINGS: Record<string, (bench: PartitionRig) => void> = {
  'its age': (bench) => bench.clock.pass(2_000),
  'a later write': (bench) => {
    bench.clock.pass(2_000)
    bench.append(['b'])
  },
  'a full disk': (bench) => {
    bench.fill()
    bench.append(['b'])
    bench.settle()
    bench.makeRoom()
  },
  'the end of the partition': (bench) => {
    bench.partition.hasEnded = true
  },
}

/** Runs retention twice, and stops after `steps` events. */
function interruptRetention(cause: string, steps: number): { bench: PartitionRig; hasEnded: boolean } {
  const bench = new PartitionRig({ retentionBytes: 0, segmentMs: 1_000 }).open()
  bench.append(['a'], { ...PRODUCER, baseSequence: 0 })
  bench.settle()
  SEALINGS[cause](bench)
  bench.settle()
  let hasEnded = false
  void bench.partition
    .maintain()
    .then(() => bench.partition.maintain())
    .then(() => (hasEnded = true))
  for (let step = 0; step < steps; step++) {
    if (step > 0) bench.clock.world.step()
    drainMicrotasks()
  }
  return { bench, hasEnded }
}

test.each(Object.keys(SEALINGS))(
  'a crash at any step of retention keeps the producers of a segment sealed by %s',
  (cause) => {
    for (const outcome of [null, loseAllUnsynced]) {
      for (let steps = 1; ; steps++) {
        const { bench, hasEnded } = interruptRetention(cause, steps)
        bench.crash(outcome)
        expect(bench.append(['a'], { ...PRODUCER, baseSequence: 0 })).toMatchObject({
          kind: 'duplicate',
          baseOffset: 0,
        })
        if (!hasEnded) continue
        expect(bench.partition.startOffset).toBe(1)
        break
      }
    }
  },
)

test('retention deletes what an earlier snapshot covers while the end of the log cannot be committed', () => {
  const bench = new PartitionRig(
    { retentionMs: 100 * RETENTION_MS, segmentMs: 5 * RETENTION_MS },
    { isAlone: false },
  ).open()
  const lead = (partitionEpoch: number, isr: readonly number[]): unknown =>
    bench.run(bench.partition.becomeLeader({ leaderEpoch: 1, partitionEpoch, replicas: [1, 2], isr, minInSync: 2 }))
  const commit = (syncedEnd: number): void => {
    bench.settle()
    bench.partition.recordFollowerProgress(2, { syncedEnd, startOffset: 0 }, 1)
  }
  lead(1, [1, 2])
  bench.append(['expires'], { ...PRODUCER, baseSequence: 0 })
  commit(1)
  bench.clock.pass(98 * RETENTION_MS)
  for (let i = 0; i < 2; i++) bench.run(bench.partition.maintain())
  bench.append(['committed'])
  commit(2)
  bench.append(['not committed'])
  bench.settle()
  SEALINGS['a full disk'](bench)
  lead(2, [1])
  bench.clock.pass(3 * RETENTION_MS)

  bench.run(bench.partition.maintain())
  expect(bench.partition.startOffset).toBe(1)
})

test('retention saves the producer state again if later snapshots have replaced the synced one', () => {
  const bench = new PartitionRig({ retentionBytes: 1e9, segmentMs: 1_000, archive: 'copy' }).open()
  // A roll writes a snapshot only if the segment is larger than the last one.
  const values = ['x'.repeat(2_000)]
  bench.append(values, { ...PRODUCER, baseSequence: 0 })
  bench.settle()
  bench.partition.archivedEnd = 1
  for (let i = 0; i < 5; i++) {
    bench.clock.pass(2_000)
    bench.append(values)
    bench.settle()
    bench.run(bench.partition.maintain())
  }
  bench.partition.configure({ ...bench.partition.config, retentionBytes: 0 })
  bench.run(bench.partition.maintain())

  bench.crash(loseAllUnsynced)
  expect(bench.partition.startOffset).toBe(1)
  expect(bench.append(values, { ...PRODUCER, baseSequence: 0 })).toMatchObject({ kind: 'duplicate', baseOffset: 0 })
})
