// The in-sync set of a partition and the election of its leader, from feature level 2 on (partitions.ts has what came before).
//
// `isr` are the replicas that the leader waits for before it acknowledges; all of them are on brokers that are not fenced. `elr` are
// replicas that have left it while it was smaller than the minimum: the high watermark does not move below the minimum, so they still
// have every committed record and may be elected when `isr` is empty. Nobody else is ever elected without an operator's word
// (KIP-966). Every function here is pure and takes the state after it was applied once to itself, as records do.

import { isPlanted } from '../../base/index.ts'
import type { PartitionImage, TopicImage } from '../image.ts'
import { TOPIC_SETTINGS } from '../topic-config.ts'

/** The feature level from which all assigned replicas copy data, and may come to lead. */
export const REPLICAS_LEVEL = 2

/** What an election has to know beside the partition. */
export interface Electorate {
  /** Becomes the leader epoch where the leader changes, and the partition epoch where anything does. */
  readonly epoch: number
  /** Below it the high watermark stands still: the result of `minInSyncReplicas`. */
  readonly minInSync: number
  readonly isLive: (nodeId: number) => boolean
  /** It leads only where nobody else can. */
  readonly isDraining: (nodeId: number) => boolean
}

/**
 * How many replicas must be in sync for the high watermark to move, and for `acks=all` to be given: what the topic asks for, at most
 * as many as are assigned and have had all data once. The leader and the controller must agree on it, or a replica that misses
 * records could be elected from `elr`. So it is worked out from metadata alone, without the defaults of any one broker.
 */
export function minInSyncReplicas(topic: Pick<TopicImage, 'config'>, partition: PartitionImage): number {
  const wanted = topic.config.minInSyncReplicas ?? TOPIC_SETTINGS.minInSyncReplicas.default
  return Math.min(wanted, Math.max(1, partition.replicas.length - partition.adding.length))
}

export type PartitionHealth = 'ok' | 'under-replicated' | 'under-min-isr' | 'offline'

/** Replicas that are being added are not missed yet. */
export function healthOf(topic: Pick<TopicImage, 'config'>, partition: PartitionImage): PartitionHealth {
  const { leader, isr, replicas, adding } = partition
  if (leader === null) return 'offline'
  if (isr.length < minInSyncReplicas(topic, partition)) return 'under-min-isr'
  return replicas.some((nodeId) => !isr.includes(nodeId) && !adding.includes(nodeId)) ? 'under-replicated' : 'ok'
}

/** The broker is fenced or has started anew: it leaves the in-sync set, and another leads what it led. */
export function withoutInSync(partition: PartitionImage, nodeId: number, electorate: Electorate): PartitionImage {
  if (!partition.isr.includes(nodeId) && partition.leader !== nodeId) return partition
  const isr = partition.isr.filter((member) => member !== nodeId)
  return elected(changedIsr(partition, isr, electorate), electorate)
}

/** Whether the broker leads the partition, is in sync, or may be elected. */
export function isCountedOn({ leader, isr, elr }: PartitionImage, nodeId: number): boolean {
  return leader === nodeId || isr.includes(nodeId) || elr.includes(nodeId)
}

/** Whether the metadata counts on no other broker: what that one has is all there is. */
export function isLastCountedOn({ isr, elr }: PartitionImage, nodeId: number): boolean {
  return isr.every((other) => other === nodeId) && elr.every((other) => other === nodeId)
}

/** The broker's replica may miss records: it is neither in sync nor eligible, and another leads if there is one. */
export function withoutReplicaData(partition: PartitionImage, nodeId: number, electorate: Electorate): PartitionImage {
  if (!isCountedOn(partition, nodeId)) return partition
  const isr = partition.isr.filter((member) => member !== nodeId)
  const changed = changedIsr(partition, isr, electorate)
  return elected({ ...changed, elr: changed.elr.filter((member) => member !== nodeId) }, electorate)
}

/**
 * The same partition with another in-sync set. Its members are no longer `adding`, those that left stay eligible below the minimum.
 * The leader is as it was; `elected` looks after it.
 */
export function changedIsr(
  partition: PartitionImage,
  isr: readonly number[],
  { epoch, minInSync }: Pick<Electorate, 'epoch' | 'minInSync'>,
): PartitionImage {
  const eligible = new Set([...partition.elr, ...partition.isr])
  return {
    ...partition,
    adding: partition.adding.filter((nodeId) => !isr.includes(nodeId)),
    isr,
    elr: isr.length >= minInSync ? [] : partition.replicas.filter((id) => eligible.has(id) && !isr.includes(id)),
    partitionEpoch: epoch,
  }
}

/**
 * The leader stays if it is in sync and live. Else the first replica that is leads; if none is in sync, the first eligible one that
 * is live, alone in sync. Without any the partition is offline, and remembers who led it last.
 */
export function elected(partition: PartitionImage, electorate: Electorate): PartitionImage {
  const { epoch, minInSync, isLive } = electorate
  const { leader, replicas, isr, elr } = partition
  if (leader !== null && isr.includes(leader) && isLive(leader)) return partition
  const mayLead = replicas.filter((nodeId) => isr.includes(nodeId) && isLive(nodeId))
  const fromIsr = mayLead.find((nodeId) => !electorate.isDraining(nodeId)) ?? mayLead[0]
  const fromElr = isr.length > 0 ? undefined : replicas.find((nodeId) => elr.includes(nodeId) && isLive(nodeId))
  const anybody = NARU_PLANTS && isPlanted('elect-out-of-sync') ? replicas.find(isLive) : undefined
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
    elr: nextIsr.length >= minInSync ? [] : elr.filter((nodeId) => nodeId !== next),
    leader: next,
    lastKnownLeader: null,
    leaderEpoch: epoch,
    partitionEpoch: epoch,
  }
}

/** The broker is to lead no more: another that is in sync leads, if there is one. */
export function withoutLead(partition: PartitionImage, nodeId: number, electorate: Electorate): PartitionImage {
  const { leader, replicas, isr } = partition
  if (leader !== nodeId) return partition
  const mayLead = (id: number): boolean => isr.includes(id) && electorate.isLive(id) && !electorate.isDraining(id)
  const next = replicas.find((id) => id !== nodeId && mayLead(id))
  if (next === undefined) return partition
  return { ...partition, leader: next, leaderEpoch: electorate.epoch, partitionEpoch: electorate.epoch }
}

/** Once the minimum is lower than the in-sync set is large, the high watermark moves without those outside: none is eligible. */
export function withMinimum(partition: PartitionImage, minInSync: number): PartitionImage {
  if (partition.elr.length === 0 || partition.isr.length < minInSync) return partition
  return { ...partition, elr: [] }
}

/**
 * A reassignment ends in the change that brings the last of its targets into sync: the replicas that were to go are gone with it, and
 * with them, under a new epoch, the lead of one of them.
 */
export function withoutRemoving(partition: PartitionImage, electorate: Electorate): PartitionImage {
  const { replicas, removing, isr } = partition
  const kept = replicas.filter((nodeId) => !removing.includes(nodeId))
  const areInSync = kept.every((nodeId) => isr.includes(nodeId)) || (NARU_PLANTS && isPlanted('drop-last-copy'))
  if (removing.length === 0 || !areInSync) return partition
  const { epoch } = electorate
  const left = { ...partition, replicas: kept, removing: [], isr: kept, elr: [], leaderEpoch: epoch }
  return elected({ ...left, partitionEpoch: epoch }, electorate)
}
