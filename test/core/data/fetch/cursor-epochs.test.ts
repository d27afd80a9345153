// Tests a consumer that moves from the new leader of a partition to a broker that is unaware of that leader. The broker
// must return a cursor that is valid on every replica. If it substituted its own older epoch, the cursor would later be
// rejected as diverged.

import { expect, test } from 'bun:test'
import { resolveReplicaPosition } from '../../../../src/core/data/fetch/positions.ts'
import { lastReadEpoch } from '../../../../src/core/data/contracts/index.ts'
import { FollowerReplica } from '../../../../src/core/data/replicas/follower-replica.ts'
import { Replica, type ReplicaContext } from '../../../../src/core/data/replicas/replica.ts'
import type { TopicImage } from '../../../../src/core/cluster/metadata/index.ts'
import { BrokerThroughputMetrics } from '../../../../src/core/data/replicas/traffic.ts'
import type { PartitionRig } from '../../storage/partition/partition-bench.ts'
import {
  createLeaderAssignment,
  catchUpFollower,
  assignLeadership,
  openThreeReplicas,
} from '../../storage/partition/replica-bench.ts'

const TOPIC = { id: 'topic', name: 't', partitions: [{ partition: 0 }] } as unknown as TopicImage
const CONTEXT = {
  nodeId: 1,
  traffic: new BrokerThroughputMetrics(),
  onAdvance: () => {},
  hasLease: () => true,
} as unknown as ReplicaContext

/** A cursor in epoch 2, after two committed records. The leader of epoch 2 wrote the second one. */
const CURSOR = { topicId: null, partition: 0, offset: 2, epoch: 2 }

/**
 * Creates the leader of epoch 1 and its follower. The leader has one committed record and one that will never be
 * committed.
 */
function createDeposedLeader(): { old: PartitionRig; follower: PartitionRig } {
  const [old, follower] = openThreeReplicas()
  assignLeadership(old, createLeaderAssignment(1, [1, 2]))
  follower.partition.becomeFollower(1)
  old.append(['committed'])
  catchUpFollower(old, follower)
  old.append(['overruled'])
  old.settle()
  expect([old.partition.highWatermark, follower.partition.highWatermark]).toEqual([1, 1])
  return { old, follower }
}

test.each(['old', 'follower'] as const)(
  'a replica that has not yet learned of the new leader preserves the newer leader epoch of a fetch cursor (replica: %s)',
  (who) => {
    const { partition: live } = createDeposedLeader()[who]
    const place = who === 'old' ? new Replica(TOPIC, 0, live, CONTEXT) : new FollowerReplica(TOPIC, 0, live, CONTEXT)
    const start = { kind: 'cursor', entries: [CURSOR] } as const
    const position = resolveReplicaPosition(TOPIC, place, {
      topics: [],
      partition: 0,
      start,
      until: null,
      clamp: false,
    })
    if (position instanceof Promise || !('reader' in position)) throw new Error(JSON.stringify(position))
    expect([position.offset, lastReadEpoch(position)]).toEqual([2, 2])
    position.offset = 1
    expect(lastReadEpoch(position)).toBe(1)
  },
)
