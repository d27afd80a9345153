// Tests a leader that has lost contact with the controller. The ISR cannot change without a controller, so commit
// waiters must be failed or they could wait forever.

import { expect, test } from 'bun:test'
import type { LocalPartition } from '../../../../src/core/data/replicas/local-partition.ts'
import { ReplicationManager, type ReplicationContext } from '../../../../src/core/data/replication/replication.ts'
import { EMPTY_CLUSTER_IMAGE } from '../../../../src/core/cluster/metadata/index.ts'
import { Timers } from '../../../../src/core/foundation/timers/index.ts'
import { SimClock } from '../../../sim/clock.ts'
import { SimRandom } from '../../../sim/random.ts'
import { PartitionRig } from '../../storage/partition/partition-bench.ts'

test('waits for a commit fail with lead-ended if the leader has had no lease for a long time, but continue through a controller election', () => {
  const bench = new PartitionRig({}, { nodeId: 1, isAlone: false })
  bench.open()
  const { partition: live } = bench
  const replicas = [1, 2]
  bench.run(live.becomeLeader({ leaderEpoch: 1, partitionEpoch: 1, replicas, isr: replicas, minInSync: 2 }))
  const held = {
    live,
    isClosed: false,
    leader: null,
    lagBounds: { lagMsMax: 30_000, lagMessagesMax: 0 },
  } as LocalPartition
  const clock = new SimClock()
  let hasLease = true
  const replication = new ReplicationManager({
    nodeId: 1,
    clock,
    timers: new Timers(clock),
    random: new SimRandom(1, 'leader'),
    catchUpBytesPerS: 0,
    peers: { listen: () => {}, send: () => false, isCongested: () => false } as unknown as ReplicationContext['peers'],
    events: { info: () => {}, warn: () => {}, error: () => {} },
    forwarding: { submit: () => new Promise<never>(() => {}) },
    image: () => EMPTY_CLUSTER_IMAGE,
    localPartitions: () => [held],
    localPartition: () => null,
    onLogConfirmed: () => {},
    commits: bench.commits,
    hasLease: () => hasLease,
  })
  replication.start()
  replication.onRoleChanged(held)
  const waitForCommit = (): string[] => {
    const fates: string[] = []
    bench.append(['a'])
    live.notifyWhenCommitted({ lastOffset: live.endOffset - 1, settle: (fate) => void fates.push(fate) })
    return fates
  }
  const first = waitForCommit()
  clock.pass(60_000)
  hasLease = false
  clock.pass(5_000)
  hasLease = true
  clock.pass(60_000)
  expect(first).toEqual([])
  hasLease = false
  clock.pass(12_000)
  expect(first).toEqual(['lead-ended'])
  const second = waitForCommit()
  clock.pass(1_000)
  expect(second).toEqual(['lead-ended'])
  replication.close()
})
