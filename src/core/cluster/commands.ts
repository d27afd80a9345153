// What can be asked of the cluster's metadata, and every answer there is. Answers that are not what was wanted are values
// of the same closed union; they carry what the caller needs to go on, and mean that nothing was changed.

import type { TopicId } from '../base/index.ts'
import type { AccessCommand, AccessReply } from './access.ts'
import type { PartitionImage, TopicImage } from './image.ts'
import type { DrainStep, OperatorCommand, OperatorReply } from './operations.ts'
import type { PartitionName, PartitionRetiring, TopicCreated } from './records.ts'
import type { InternalTopic } from './internal-names.ts'
import type { InvalidField } from './topic-config-check.ts'

/** As a client gave it, unchecked. */
export type GivenConfig = Readonly<Record<string, unknown>>

export interface CreateTopic {
  kind: 'create-topic'
  name: string
  partitions?: number
  replicationFactor?: number
  config?: GivenConfig
  /** Asked by a produce, not by a person: not for a name that was deleted a moment ago. */
  isAuto?: boolean
}

/** A topic of a cluster that was lost, as its archive has it: the same id, and logs that go on behind what is archived. Repeatable. */
export interface RestoreTopic extends Omit<TopicCreated, 'kind' | 'begins'> {
  kind: 'restore-topic'
  /** By partition: where its log begins. */
  begins: readonly number[]
  /** Partitions that had been removed. */
  removed: readonly number[]
  retiring: readonly Omit<PartitionRetiring, 'kind' | 'id'>[]
  /** Leaders of the lost cluster had lower epochs. */
  epochAtLeast: number
}

export interface CreateInternalTopic {
  kind: 'create-internal-topic'
  name: InternalTopic
}

export interface AlterTopic {
  kind: 'alter-topic'
  name: string
  /** Merged into what the topic has; null takes a value back. */
  config: GivenConfig
  /** From feature level 2 on. Replicas come and go until each partition has as many, or as many as there are brokers. */
  replicationFactor?: number
}

export interface DeleteTopic {
  kind: 'delete-topic'
  name: string
}

export interface AddPartitions {
  kind: 'add-partitions'
  name: string
  /** How many that take records there shall be. */
  count: number
}

export interface RetirePartition {
  kind: 'retire-partition'
  name: string
  partition: number
  /** So long it can still be read. */
  afterMs: number
}

/** By its timer. */
export interface RemovePartition {
  kind: 'remove-partition'
  id: TopicId
  partition: number
}

export interface AllocateProducerIds {
  kind: 'allocate-producer-ids'
  count: number
}

export type TopicCommand =
  | CreateTopic
  | RestoreTopic
  | CreateInternalTopic
  | AlterTopic
  | DeleteTopic
  | AddPartitions
  | RetirePartition
  | AllocateProducerIds

/** At each start of a broker. Repeatable. */
export interface RegisterBroker {
  kind: 'register-broker'
  nodeId: number
  incarnationId: string
  directoryId: string
  rack: string | null
  address: string
  /** It has all metadata: only the one who decides knows so of itself. */
  isCaughtUp: boolean
  /** Its logs may hold leader epochs below this one. */
  epochAtLeast: number
  /** The highest feature level it reads. Brokers older than levels do not say: 0. */
  featureLevel?: number
  /**
   * It did not stop in order, and its machine has been started since: what topics with `flush: os` had there may be lost. The value is what
   * the broker does for topics that name no flush. Counts from feature level 2 on.
   */
  uncleanFlush?: 'group' | 'os'
}

export interface BrokerHeartbeat {
  kind: 'broker-heartbeat'
  nodeId: number
  brokerEpoch: number
  /** Its own image shows this registration. */
  isCaughtUp: boolean
  isStopping: boolean
  featureLevel?: number
  /** Replicas that this broker has and cannot use. From feature level 2 on. */
  damaged?: readonly DamagedReplica[]
}

export interface DamagedReplica extends PartitionName {
  /** The replica is partly readable, so it stays if no other replica is eligible. From feature level 6 on. */
  readonly keepIfLast?: boolean
}

/** By its timer. */
export interface FenceBroker {
  kind: 'fence-broker'
  nodeId: number
  brokerEpoch: number
}

/** By its timer. */
export interface GrowReplicas {
  kind: 'grow-replicas'
}

/** By its timer. */
export interface BalanceByItself {
  kind: 'balance-by-itself'
}

/** Sent by a timer of the controller: returns leadership to the broker for the partitions that prefer it. */
export interface RestoreLeaders {
  kind: 'restore-leaders'
  nodeId: number
}

/** What the controller has heard of a registered broker: the highest feature level it reads, null before it has said so. */
export interface BrokerLevel {
  nodeId: number
  brokerEpoch: number
  level: number | null
}

/** From the controller itself, which has asked around. Repeatable. */
export interface RaiseFeatureLevel {
  kind: 'raise-feature-level'
  level: number
  able: readonly BrokerLevel[]
}

/**
 * From the leader of a partition: its replicas that are in sync from now on, itself among them. Decided only if the leader has not been
 * replaced and has seen every change of the partition. Sent from feature level 2 on.
 */
export interface AlterPartition {
  kind: 'alter-partition'
  nodeId: number
  brokerEpoch: number
  topicId: TopicId
  partition: number
  leaderEpoch: number
  partitionEpoch: number
  isr: readonly number[]
  /** By member of `isr`, the registration that the leader knows it under, where it knows: a later one is not eligible. */
  brokerEpochs?: readonly number[]
}

/** Changes nothing: its answer lies behind all that was answered before it was asked. */
export interface Look {
  kind: 'look'
}

export type BrokerCommand =
  | BalanceByItself
  | RestoreLeaders
  | DrainStep
  | RegisterBroker
  | BrokerHeartbeat
  | FenceBroker
  | GrowReplicas
  | RaiseFeatureLevel
  | AlterPartition
  | Look

export type ClusterCommand = TopicCommand | BrokerCommand | OperatorCommand | AccessCommand | RemovePartition

export interface TopicDifference {
  pointer: string
  given: unknown
  existing: unknown
}

export type TopicRefusal =
  | { kind: 'invalid-name'; name: string }
  | { kind: 'internal-name'; name: string }
  | { kind: 'invalid-topic'; errors: readonly InvalidField[] }
  | { kind: 'unknown-topic'; name: string }
  | { kind: 'recently-deleted'; name: string; deletedAt: number; allowedAt: number }
  | { kind: 'exists-differently'; topic: TopicImage; differences: readonly TopicDifference[] }
  | { kind: 'too-many-topics'; topicsMax: number }
  /** No broker is there to hold it. */
  | { kind: 'no-live-broker' }
  | { kind: 'cannot-shrink'; topic: TopicImage; given: number }
  | { kind: 'no-such-partition'; topic: TopicImage; partition: number }
  | { kind: 'last-active-partition'; topic: TopicImage; partition: number }

export type BrokerReply =
  | { kind: 'registered'; brokerEpoch: number }
  /** No broker gets near this epoch by elections: what was given is damaged, and would use up the epochs of the cluster. */
  | { kind: 'epoch-out-of-bounds'; epochAtLeast: number; epochMax: number }
  /** The node id belongs to another data folder. */
  | { kind: 'foreign-directory'; nodeId: number; address: string }
  | { kind: 'heard'; isFenced: boolean }
  /** Not registered, or again since: another process has its data folder, or its registration was lost. */
  | { kind: 'stale-broker' }
  /** The cluster is at a feature level that the broker cannot read. */
  | { kind: 'level-too-low'; nodeId: number; knows: number; level: number }
  | { kind: 'level-raised'; level: number; was: number }
  /** Lower than what is in force, higher than the controller reads, or `unable` cannot read it or were not heard yet. */
  | { kind: 'level-refused'; level: number; was: number; newest: number; unable: readonly BrokerLevel[] }
  /** The partition as it is now; its epoch is the one to name in the next command. */
  | { kind: 'partition-altered'; partition: PartitionImage }
  /** It has another leader or epoch: the sender waits for its own metadata to say so. */
  | { kind: 'stale-partition' }
  | { kind: 'unknown-partition' }
  /** These hold no replica, are fenced, or have started anew since. Nothing changed. */
  | { kind: 'not-eligible'; nodeIds: readonly number[] }
  | { kind: 'done' }

export type ClusterReply = TopicReply | BrokerReply | OperatorReply | AccessReply

export type TopicReply =
  | { kind: 'created'; topic: TopicImage }
  /** It was there and every field given agrees. */
  | { kind: 'exists'; topic: TopicImage }
  | { kind: 'altered'; topic: TopicImage }
  | { kind: 'grown'; topic: TopicImage }
  | { kind: 'retiring'; topic: TopicImage }
  | { kind: 'deleted'; topic: TopicImage }
  | { kind: 'producer-ids'; firstId: number; count: number }
  | TopicRefusal
