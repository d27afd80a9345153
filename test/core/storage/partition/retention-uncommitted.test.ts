// Tests retention while the end of the log cannot be committed. The sequence numbers of producers must survive, also
// after a crash.

import { expect, test } from 'bun:test'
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
