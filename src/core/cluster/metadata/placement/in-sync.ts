// ISR changes and leader election. See partitions.ts for lower levels.
//
// `isr` lists the replicas that the leader waits for before it acknowledges a write. None of them is fenced. `elr`
// lists replicas that left the ISR while it was below the minimum. The high watermark does not advance in that state,
// so they still have every committed record and may be elected if `isr` is empty. Only an operator can elect any other
// replica (KIP-966). Every function here is pure and idempotent, as records are.

import { isBugInjected, isResuming } from '../../../foundation/base/index.ts'
import { impairmentRank, isImpaired } from '../broker-condition.ts'
import { type BrokerImage, type ClusterImage, NO_NODES, type PartitionImage, type TopicImage } from '../image.ts'
import { TOPIC_SETTINGS } from '../topic-config.ts'

/** The inputs of a leader election, other than the partition. */
export interface ElectionContext {
  /**
   * The epoch for the change. It becomes the partition epoch if anything changes, and also the leader epoch if the
   * leader changes.
   */
  readonly epoch: number
  /**
   * The minimum ISR size, as returned by `minInSyncReplicas`. The high watermark does not advance while the ISR is
   * below this size.
   */
  readonly minInSync: number
  readonly isLive: (nodeId: number) => boolean
  readonly avoidsLeading: (nodeId: number) => boolean
  /** A stopping broker is the last choice, because its partitions would soon need another election. */
  readonly isStopping: (nodeId: number) => boolean
}

/** Returns the part of an `ElectionContext` that depends only on the brokers. */
export function describeCandidates(
  brokerOf: (nodeId: number) => BrokerImage | null | undefined,
): Omit<ElectionContext, 'epoch' | 'minInSync'> {
  return {
    isLive: (nodeId) => brokerOf(nodeId)?.isFenced === false,
    avoidsLeading: (nodeId) => avoidsLeading(brokerOf(nodeId)),
    isStopping: (nodeId) => brokerOf(nodeId)?.isStopping === true,
  }
}

/** Whether the broker is drained, impaired or stopping, and is therefore elected only if no other broker can be. */
export function avoidsLeading(broker: BrokerImage | null | undefined): boolean {
  return broker?.drains !== undefined || isImpaired(broker) || broker?.isStopping === true
}

/** Whether a broker is neither down nor impaired. */
export function isBrokerHealthy(image: ClusterImage, nodeId: number): boolean {
  const broker = image.broker(nodeId)
  return broker?.isFenced === false && !isImpaired(broker)
}

/**
 * Returns the ISR size required to advance the high watermark and to acknowledge `acks=all`. It is the topic's setting,
 * capped by the number of assigned replicas that have caught up at least once.
 *
 * The result depends only on metadata, never on a broker's defaults. If the leader and the controller used different
 * values, the controller could elect a replica from the ELR that lacks committed records.
 */
export function minInSyncReplicas(topic: Pick<TopicImage, 'config'>, partition: PartitionImage): number {
  const wanted = topic.config.minInSyncReplicas ?? TOPIC_SETTINGS.minInSyncReplicas.default
  return Math.min(wanted, Math.max(1, partition.replicas.length - partition.adding.length))
}

export type PartitionHealth = 'ok' | 'under-replicated' | 'under-min-isr' | 'offline'

/**
 * Classifies the replication health of a partition. Replicas that are still being added do not make it
 * under-replicated.
 */
export function partitionHealth(topic: Pick<TopicImage, 'config'>, partition: PartitionImage): PartitionHealth {
  const { leader, isr, replicas, adding } = partition
  if (leader === null || isResuming(partition.losses)) return 'offline'
  if (isr.length < minInSyncReplicas(topic, partition)) return 'under-min-isr'
  return replicas.some((nodeId) => !isr.includes(nodeId) && !adding.includes(nodeId)) ? 'under-replicated' : 'ok'
}

/** Removes a fenced or restarted broker from the ISR, and elects a new leader if that broker was the leader. */
export function removeFromIsr(partition: PartitionImage, nodeId: number, election: ElectionContext): PartitionImage {
  if (!partition.isr.includes(nodeId) && partition.leader !== nodeId) return partition
  const isr = partition.isr.filter((member) => member !== nodeId)
  return electLeader(withIsr(partition, isr, election), election)
}

/** Whether the broker leads the partition, is in sync, or may be elected. */
export function isEligibleReplica({ leader, isr, elr }: PartitionImage, nodeId: number): boolean {
  return leader === nodeId || isr.includes(nodeId) || elr.includes(nodeId)
}

/** Whether the partition stays offline even if all its brokers run, because any replica may lack committed records. */
export function lacksEligibleReplica({ leader, isr, elr }: PartitionImage): boolean {
  return leader === null && isr.length === 0 && elr.length === 0
}

/** Whether the ISR and the ELR contain no broker other than `nodeId`. */
export function isLastEligibleReplica({ isr, elr }: PartitionImage, nodeId: number): boolean {
  return isr.every((other) => other === nodeId) && elr.every((other) => other === nodeId)
}

/**
 * Removes a replica that may lack records from both the ISR and the ELR, and elects another leader if necessary and
 * possible.
 */
export function markReplicaLost(partition: PartitionImage, nodeId: number, election: ElectionContext): PartitionImage {
  if (!isEligibleReplica(partition, nodeId)) return partition
  const isr = partition.isr.filter((member) => member !== nodeId)
  const changed = withIsr(partition, isr, election)
  return electLeader({ ...changed, elr: changed.elr.filter((member) => member !== nodeId) }, election)
}

/**
 * Returns the partition with `isr` as its new ISR. Replicas in the new ISR are removed from `adding`. If the new ISR is
 * below the minimum size, the replicas that left it move to the ELR. The leader is unchanged; see `electLeader`.
 */
export function withIsr(
  partition: PartitionImage,
  isr: readonly number[],
  { epoch, minInSync }: Pick<ElectionContext, 'epoch' | 'minInSync'>,
): PartitionImage {
  const { adding, replicas } = partition
  const hasLeft = (id: number): boolean =>
    (partition.elr.includes(id) || partition.isr.includes(id)) && !isr.includes(id)
  return {
    ...partition,
    adding: adding.length === 0 ? adding : adding.filter((nodeId) => !isr.includes(nodeId)),
    isr,
    elr: isr.length >= minInSync ? NO_NODES : replicas.filter(hasLeft),
    partitionEpoch: epoch,
  }
}

/**
 * Keeps the current leader if it is live and in sync. Otherwise elects the first live ISR member or, if the ISR is
 * empty, the first live ELR member, which becomes the only ISR member. Without a candidate, the partition goes offline
 * and records its last leader.
 */
export function electLeader(partition: PartitionImage, election: ElectionContext): PartitionImage {
  const { epoch, minInSync, isLive } = election
  const { leader, replicas, isr, elr } = partition
  if (leader !== null && isr.includes(leader) && isLive(leader)) return partition
  const mayLead = replicas.filter((nodeId) => isr.includes(nodeId) && isLive(nodeId))
  const preferStaying = (ids: readonly number[]): number | undefined =>
    ids.find((id) => !election.isStopping(id)) ?? ids[0]
  const fromIsr = mayLead.find((nodeId) => !election.avoidsLeading(nodeId)) ?? preferStaying(mayLead)
  const fromElr =
    isr.length > 0 ? undefined : preferStaying(replicas.filter((nodeId) => elr.includes(nodeId) && isLive(nodeId)))
  const anybody = NARU_INJECT_BUGS && isBugInjected('elect-out-of-sync') ? replicas.find(isLive) : undefined
  const next = fromIsr ?? fromElr ?? anybody
  if (next === undefined) {
    if (leader === null) return partition
    const lastKnownLeader = isr.length === 0 ? leader : partition.lastKnownLeader
    return { ...partition, leader: null, lastKnownLeader, leaderEpoch: epoch, partitionEpoch: epoch }
  }
  const nextIsr = fromIsr === undefined ? [next] : isr
  return {
    ...partition,
    isr: nextIsr,
    elr: nextIsr.length >= minInSync ? NO_NODES : elr.filter((nodeId) => nodeId !== next),
    leader: next,
    lastKnownLeader: null,
    leaderEpoch: epoch,
    partitionEpoch: epoch,
  }
}

/** Transfers leadership from the broker to another ISR member that is live and does not avoid leading, if there is one. */
export function transferLeadershipFrom(
  partition: PartitionImage,
  nodeId: number,
  election: ElectionContext,
): PartitionImage {
  const { leader, replicas, isr } = partition
  if (leader !== nodeId) return partition
  const mayLead = (id: number): boolean => isr.includes(id) && election.isLive(id) && !election.avoidsLeading(id)
  const next = replicas.find((id) => id !== nodeId && mayLead(id))
  if (next === undefined) return partition
  return { ...partition, leader: next, leaderEpoch: election.epoch, partitionEpoch: election.epoch }
}

/** Transfers leadership from an impaired broker to a fitter ISR member, if there is one, even if that is draining. */
export function transferLeadershipToFitter(
  partition: PartitionImage,
  nodeId: number,
  epoch: number,
  brokerOf: (nodeId: number) => BrokerImage | null | undefined,
): PartitionImage {
  if (partition.leader !== nodeId) return partition
  const fitter = partition.isr.filter((id) => impairmentRank(brokerOf(id)) < impairmentRank(brokerOf(nodeId)))
  if (fitter.length === 0) return partition
  const leader = fitter.find((id) => !avoidsLeading(brokerOf(id))) ?? fitter[0]
  return { ...partition, leader, leaderEpoch: epoch, partitionEpoch: epoch }
}

/**
 * Makes a member of the ELR the leader although the ISR is not empty. An ELR exists only while the ISR is below its
 * minimum, so the current leader cannot commit. The members of the old ISR move to the ELR. The new
 * leader waits for the lease of its predecessor to expire.
 */
export function transferLeadershipToElr(
  partition: PartitionImage,
  nodeId: number,
  election: ElectionContext,
): PartitionImage {
  return { ...withIsr(partition, [nodeId], election), leader: nodeId, leaderEpoch: election.epoch }
}

/** Clears the ELR if the ISR meets `minInSync`, because the high watermark can then advance without the ELR members. */
export function clearElrIfMinIsrMet(partition: PartitionImage, minInSync: number): PartitionImage {
  if (partition.elr.length === 0 || partition.isr.length < minInSync) return partition
  return { ...partition, elr: [] }
}

/**
 * Completes a reassignment if all target replicas are in sync. Drops the `removing` replicas, starts a new leader
 * epoch, and elects a new leader if the current one was dropped.
 */
export function completeReassignment(partition: PartitionImage, election: ElectionContext): PartitionImage {
  const { replicas, removing, isr } = partition
  const retained = replicas.filter((nodeId) => !removing.includes(nodeId))
  const areInSync =
    retained.every((nodeId) => isr.includes(nodeId)) || (NARU_INJECT_BUGS && isBugInjected('drop-last-copy'))
  if (removing.length === 0 || !areInSync) return partition
  const { epoch } = election
  const left = { ...partition, replicas: retained, removing: [], isr: retained, elr: [], leaderEpoch: epoch }
  return electLeader({ ...left, partitionEpoch: epoch }, election)
}
