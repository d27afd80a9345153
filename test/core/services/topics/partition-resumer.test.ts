// Tests the offset at which a partition resumes after an accepted data loss.

import { expect, test } from 'bun:test'
import {
  PartitionResumer,
  type PartitionResumerContext,
} from '../../../../src/core/services/topics/partition-resumer.ts'
import { loseAllUnsynced } from '../../../sim/disk.ts'
import { PartitionRig } from '../../storage/partition/partition-bench.ts'

/** Runs the first attempt to resume the partition. `offsets` collects the offsets that are sent to the controller. */
function startResumer(
  bench: PartitionRig,
  archived: { offset: number; epoch: number } | null = { offset: 0, epoch: -1 },
) {
  const offsets: number[] = []
  const topic = { id: 'id', partitions: [{ partition: 0, leader: 1, losses: [{ offset: null }] }] }
  let retry = Promise.withResolvers<() => void>()
  const resumer = new PartitionResumer({
    nodeId: 1,
    timers: { sleep: () => new Promise<void>((wake) => retry.resolve(wake)) },
    image: () => ({ topicNamed: () => topic }),
    replicas: { localPartition: () => ({ topicId: 'id', partition: 0, live: bench.partition, isResuming: true }) },
    archives: { archivedEnd: async () => archived },
    forwarding: { submit: async ({ partitions }) => void offsets.push(partitions[0].offset) },
    halt: (_, error) => retry.reject(error),
  } as unknown as PartitionResumerContext)
  resumer.start()
  resumer.topicChanged('orders')
  const wake = bench.run(retry.promise)
  return {
    offsets,
    retry: (): void => {
      retry = Promise.withResolvers()
      wake()
      bench.run(retry.promise)
    },
  }
}

test('a partition whose log is offline resumes only after the log opens, at the end of that log', () => {
  const bench = new PartitionRig().open()
  bench.leaderEpoch = 7
  bench.reopen()
  bench.append(['a', 'b', 'c'])
  bench.settle()
  // A log that is newer than the leader epoch is taken offline.
  bench.leaderEpoch = 2
  bench.reopen()
  expect(bench.complaints).toContain('log-offline')

  const { offsets, retry } = startResumer(bench)
  expect(offsets).toEqual([])

  bench.leaderEpoch = 8
  bench.reopen()
  retry()
  expect(offsets).toEqual([3])
})

test('the log is durable up to the offset at which a partition resumes', () => {
  const bench = new PartitionRig().open()
  bench.append(['a', 'b', 'c'])
  expect(startResumer(bench).offsets).toEqual([3])
  expect(bench.crash(loseAllUnsynced).partition.endOffset).toBe(3)
})

test.each([
  ['keeps a log that contains the archive', { offset: 2, epoch: 1 }, 0, 3],
  ['discards a log that ends before the archive', { offset: 5, epoch: 1 }, 5, 5],
  ['discards a longer log from an earlier epoch than the archive', { offset: 2, epoch: 2 }, 2, 2],
])('a resuming partition %s', (_, archived, startOffset, endOffset) => {
  const bench = new PartitionRig().open()
  bench.append(['a', 'b', 'c'])
  bench.reopen().reopen()
  expect(startResumer(bench, archived).offsets).toEqual([endOffset])
  expect(bench.partition.startOffset).toBe(startOffset)
})

test('a partition does not resume while the end of its archive is unknown', () => {
  expect(startResumer(new PartitionRig().open(), null).offsets).toEqual([])
})
