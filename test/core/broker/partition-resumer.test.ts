// Tests the offset at which a partition resumes after an accepted data loss.

import { expect, test } from 'bun:test'
import { PartitionResumer, type PartitionResumerContext } from '../../../src/core/broker/partition-resumer.ts'
import { PartitionRig } from '../partition/partition-bench.ts'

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

  const offsets: number[] = []
  const topic = { id: 'id', partitions: [{ partition: 0, leader: 1, losses: [{ offset: null }] }] }
  let retry = Promise.withResolvers<() => void>()
  const resumer = new PartitionResumer({
    nodeId: 1,
    timers: { sleep: () => new Promise<void>((wake) => retry.resolve(wake)) },
    image: () => ({ topicNamed: () => topic }),
    replicas: { localPartition: () => ({ topicId: 'id', partition: 0, live: bench.partition, isResuming: true }) },
    archives: { archivedEnd: async () => ({ offset: 0, epoch: -1 }) },
    forwarding: { submit: async ({ partitions }) => void offsets.push(partitions[0].offset) },
    halt: (_, error) => retry.reject(error),
  } as unknown as PartitionResumerContext)
  resumer.start()
  resumer.topicChanged('orders')
  const wake = bench.run(retry.promise)
  expect(offsets).toEqual([])

  bench.leaderEpoch = 8
  bench.reopen()
  retry = Promise.withResolvers()
  wake()
  bench.run(retry.promise)
  expect(offsets).toEqual([3])
})
