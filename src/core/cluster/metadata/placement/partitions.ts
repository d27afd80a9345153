// Replica and leader state of a partition below feature level 2. See in-sync.ts for later levels.
//
// At these levels data is not replicated: only the leader is in sync, and the other replicas stay in `adding`. If the
// leader is fenced, the partition is offline until that broker returns. Epochs come from one cluster-wide counter, so a
// partition's epochs always increase. Every change is idempotent.

import { NO_NODES, type PartitionImage } from '../image.ts'
import type { PartitionsAssignedRecord } from '../records.ts'

/**
 * The node id of a standalone broker. Topics that were created before the metadata had broker records were always on
 * such a broker.
 */
const FIRST_NODE_ID = 1

export function createPartitionWithoutReplicas(partition: number): PartitionImage {
  return {
    partition,
    state: 'active',
    replicas: [FIRST_NODE_ID],
    adding: NO_NODES,
    removing: NO_NODES,
    isr: [FIRST_NODE_ID],
    elr: NO_NODES,
    leader: null,
    lastKnownLeader: null,
    leaderEpoch: 0,
    partitionEpoch: 0,
  }
}

/** Assigns a partition to `replicas`. The first becomes the leader, and the others are listed in `adding`. */
export function assignReplicasWithLeaderInSync(
  known: PartitionImage,
  replicas: readonly number[],
  epoch: number,
): PartitionImage {
  const [leader, ...adding] = replicas
  return {
    ...known,
    replicas,
    adding,
    isr: [leader],
    leader,
    leaderEpoch: epoch,
    partitionEpoch: epoch,
  }
}

/**
 * Assigns an empty partition to `replicas`. All unfenced replicas are in sync, and the first of them becomes the
 * leader.
 */
export function assignReplicasToEmptyPartition(
  known: PartitionImage,
  replicas: readonly number[],
  { fenced, epoch }: Pick<PartitionsAssignedRecord, 'fenced' | 'epoch'>,
): PartitionImage {
  const isr = fenced.length === 0 ? replicas : replicas.filter((nodeId) => !fenced.includes(nodeId))
  return {
    ...known,
    replicas,
    adding: NO_NODES,
    removing: NO_NODES,
    isr,
    elr: NO_NODES,
    leader: isr[0] ?? null,
    lastKnownLeader: null,
    leaderEpoch: epoch,
    partitionEpoch: epoch,
  }
}

/** Takes the partition offline if the fenced broker `nodeId` was its leader. */
export function clearFencedLeader(partition: PartitionImage, nodeId: number, epoch: number): PartitionImage {
  if (partition.leader !== nodeId) return partition
  return { ...partition, leader: null, leaderEpoch: epoch, partitionEpoch: epoch }
}

/**
 * Restores the leadership of a returning broker. If the partition is offline and the broker is its only ISR member, the
 * broker is elected. If the broker is still the leader and has restarted, a new leader epoch starts.
 */
export function reinstateLeader(partition: PartitionImage, nodeId: number, epoch: number): PartitionImage {
  const waitsForIt = partition.leader === null && partition.isr.length === 1 && partition.isr[0] === nodeId
  if (!waitsForIt && partition.leader !== nodeId) return partition
  if (partition.leader === nodeId && partition.leaderEpoch >= epoch) return partition
  return { ...partition, leader: nodeId, leaderEpoch: epoch, partitionEpoch: epoch }
}
