// The commands of the cluster state machine and their replies. Errors are variants of the same reply union. They carry
// the details that the caller needs, and mean that nothing was changed.

import type { TopicId } from '../base/index.ts'
import type { AccessCommand, AccessReply } from './access.ts'
import type { PartitionImage, TopicImage } from './image.ts'
import type { BrokerDrainStepCommand, OperatorCommand, OperatorReply } from './operations.ts'
import type { TopicPartitionId, PartitionRetiringRecord, TopicCreatedRecord } from './records.ts'
import type { InternalTopic } from './internal-names.ts'
import type { InvalidField } from './topic-config-check.ts'
import type { WebhookCommand, WebhookReply } from './webhooks.ts'

/** Topic settings as sent by a client, before validation. */
export type UnvalidatedTopicConfig = Readonly<Record<string, unknown>>

export interface CreateTopicCommand {
  kind: 'create-topic'
  name: string
  partitions?: number
  replicationFactor?: number
  config?: UnvalidatedTopicConfig
  /** True if a produce request triggered the creation. Automatic creation is rejected for a recently deleted name. */
  isAuto?: boolean
}

/**
 * Recreates a topic of a lost cluster under its original id. The source is a backup if `restoreId` is set, and
 * otherwise the topic's archive. Idempotent.
 */
export interface RestoreTopicCommand extends Omit<TopicCreatedRecord, 'kind' | 'begins'> {
  kind: 'restore-topic'
  /** The first offset of each partition's log, indexed by partition. */
  begins: readonly number[]
  /** Partitions that had been removed. */
  removed: readonly number[]
  retiring: readonly Omit<PartitionRetiringRecord, 'kind' | 'id'>[]
  /** Lower bound for new epochs. All leader epochs of the lost cluster were below it. */
  epochAtLeast: number
}

/** Opens topics for writes after their records were restored from a backup (feature level 6). Idempotent. */
export interface FinishRestoreCommand {
  kind: 'finish-restore'
  ids: readonly TopicId[]
}

/** Restores metadata other than topics from a backup, such as API keys (feature level 6). Idempotent. */
export interface RestoreMetadataCommand {
  kind: 'restore-metadata'
  /** Encoded metadata records, as `exportPortableMetadata` yields them. */
  records: readonly string[]
}

export interface CreateInternalTopicCommand {
  kind: 'create-internal-topic'
  name: InternalTopic
}

export interface AlterTopicCommand {
  kind: 'alter-topic'
  name: string
  /** Settings to merge into the topic's configuration. A null value resets a setting to its default. */
  config: UnvalidatedTopicConfig
  /**
   * The new replication factor (feature level 2). Replicas are added or removed to match it, up to the number of
   * brokers.
   */
  replicationFactor?: number
}

export interface DeleteTopicCommand {
  kind: 'delete-topic'
  name: string
}

export interface AddPartitionsCommand {
  kind: 'add-partitions'
  name: string
  /** The desired number of active partitions. */
  count: number
}

export interface RetirePartitionCommand {
  kind: 'retire-partition'
  name: string
  partition: number
  /** How long the partition stays readable before it is removed. */
  afterMs: number
}

/** Sent by a controller timer to remove a retired partition. */
export interface RemovePartitionCommand {
  kind: 'remove-partition'
  id: TopicId
  partition: number
}

export interface AllocateProducerIdsCommand {
  kind: 'allocate-producer-ids'
  count: number
}

export type TopicCommand =
  | CreateTopicCommand
  | RestoreTopicCommand
  | FinishRestoreCommand
  | RestoreMetadataCommand
  | CreateInternalTopicCommand
  | AlterTopicCommand
  | DeleteTopicCommand
  | AddPartitionsCommand
  | RetirePartitionCommand
  | AllocateProducerIdsCommand

/** Sent by a broker each time it starts. Idempotent. */
export interface RegisterBrokerCommand {
  kind: 'register-broker'
  nodeId: number
  incarnationId: string
  directoryId: string
  rack: string | null
  address: string
  /**
   * Whether the broker has applied all committed metadata. Only the controller sets this, in its own registration,
   * because no other broker can be sure of it.
   */
  isCaughtUp: boolean
  /** Lower bound for the broker epoch. The broker's logs may contain leader epochs below this value. */
  epochAtLeast: number
  /** The highest feature level that the broker supports. Brokers that predate feature levels omit it, which means 0. */
  featureLevel?: number
  /**
   * Set if the broker shut down uncleanly and its host has rebooted since, so topics with `flush: os` may have lost
   * data. The value is the broker's default flush mode. Ignored below feature level 2.
   */
  uncleanFlush?: 'group' | 'os'
}

export interface BrokerHeartbeat {
  kind: 'broker-heartbeat'
  nodeId: number
  brokerEpoch: number
  /** Whether the broker's own image contains this registration. */
  isCaughtUp: boolean
  isStopping: boolean
  featureLevel?: number
  /** The broker's corrupt replicas. Ignored below feature level 2. */
  damaged?: readonly CorruptReplica[]
}

export interface CorruptReplica extends TopicPartitionId {
  /**
   * If set, the replica is still partly readable. The controller then keeps the replica if no other replica is eligible
   * to lead. Requires feature level 6.
   */
  readonly keepIfLast?: boolean
}

/** Sent by a controller timer when a broker's session expires. */
export interface FenceBrokerCommand {
  kind: 'fence-broker'
  nodeId: number
  brokerEpoch: number
}

/** Sent by a controller timer to add replicas to partitions that have fewer replicas than their replication factor. */
export interface AddMissingReplicasCommand {
  kind: 'grow-replicas'
}

/** Sent by a controller timer to balance leadership automatically. */
export interface AutoBalanceLeadersCommand {
  kind: 'balance-by-itself'
}

/** Sent by a controller timer to move partition leadership back to a broker that is the preferred leader. */
export interface RestorePreferredLeadersCommand {
  kind: 'restore-leaders'
  nodeId: number
}

/**
 * The highest feature level that a registered broker supports. `level` is null until the broker has reported it to the
 * controller.
 */
export interface BrokerFeatureLevel {
  nodeId: number
  brokerEpoch: number
  level: number | null
}

/** Raises the feature level. The controller sends it with the levels that the brokers have reported. Idempotent. */
export interface RaiseFeatureLevelCommand {
  kind: 'raise-feature-level'
  level: number
  able: readonly BrokerFeatureLevel[]
}

/**
 * Sent by a partition leader to propose a new ISR, which must include the leader. Accepted only if the leader epoch and
 * the partition epoch are current. Requires feature level 2.
 */
export interface AlterPartitionCommand {
  kind: 'alter-partition'
  nodeId: number
  brokerEpoch: number
  topicId: TopicId
  partition: number
  leaderEpoch: number
  partitionEpoch: number
  isr: readonly number[]
  /**
   * The broker epoch of each member of `isr`, if the leader knows them. A broker that has since registered with a newer
   * epoch is not eligible.
   */
  brokerEpochs?: readonly number[]
}

/**
 * A no-op that serves as a read barrier. Its reply is ordered after every command that completed before it was sent.
 */
export interface ReadBarrierCommand {
  kind: 'look'
}

export type BrokerCommand =
  | AutoBalanceLeadersCommand
  | RestorePreferredLeadersCommand
  | BrokerDrainStepCommand
  | RegisterBrokerCommand
  | BrokerHeartbeat
  | FenceBrokerCommand
  | AddMissingReplicasCommand
  | RaiseFeatureLevelCommand
  | AlterPartitionCommand
  | ReadBarrierCommand

export type ClusterCommand =
  TopicCommand | BrokerCommand | OperatorCommand | AccessCommand | WebhookCommand | RemovePartitionCommand

export interface TopicSettingMismatch {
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
  | { kind: 'exists-differently'; topic: TopicImage; differences: readonly TopicSettingMismatch[] }
  | { kind: 'too-many-topics'; topicsMax: number }
  /** No live broker is available for the topic's replicas. */
  | { kind: 'no-live-broker' }
  | { kind: 'cannot-shrink'; topic: TopicImage; given: number }
  | { kind: 'no-such-partition'; topic: TopicImage; partition: number }
  | { kind: 'last-active-partition'; topic: TopicImage; partition: number }

export type BrokerReply =
  | { kind: 'registered'; brokerEpoch: number }
  /**
   * The broker requested a minimum epoch that is higher than leader elections could have produced. The value is treated
   * as corrupt, because accepting it would use up the cluster's range of epochs.
   */
  | { kind: 'epoch-out-of-bounds'; epochAtLeast: number; epochMax: number }
  /** The node id belongs to another data folder. */
  | { kind: 'foreign-directory'; nodeId: number; address: string }
  | { kind: 'heard'; isFenced: boolean }
  /**
   * The broker epoch is not current: another process has registered with the same data folder, or the registration was
   * lost.
   */
  | { kind: 'stale-broker' }
  /** The broker does not support the cluster's feature level. */
  | { kind: 'level-too-low'; nodeId: number; knows: number; level: number }
  | { kind: 'level-raised'; level: number; was: number }
  /**
   * The feature level was not raised. The requested `level` is below the current level (`was`) or above the highest
   * that the controller supports (`newest`), or the brokers listed in `unable` have not reported support for it.
   */
  | { kind: 'level-refused'; level: number; was: number; newest: number; unable: readonly BrokerFeatureLevel[] }
  /**
   * The ISR change was accepted. The reply contains the new partition state, and the leader's next request must use its
   * partition epoch.
   */
  | { kind: 'partition-altered'; partition: PartitionImage }
  /** The partition has a different leader or epoch. The sender must wait for its own metadata to catch up. */
  | { kind: 'stale-partition' }
  | { kind: 'unknown-partition' }
  /** The listed brokers have no replica, are fenced or have restarted. Nothing was changed. */
  | { kind: 'not-eligible'; nodeIds: readonly number[] }
  | { kind: 'done' }

export type ClusterReply = TopicReply | BrokerReply | OperatorReply | AccessReply | WebhookReply

export type TopicReply =
  | { kind: 'created'; topic: TopicImage }
  /** The topic already exists and matches every specified field. */
  | { kind: 'exists'; topic: TopicImage }
  | { kind: 'altered'; topic: TopicImage }
  | { kind: 'grown'; topic: TopicImage }
  | { kind: 'retiring'; topic: TopicImage }
  | { kind: 'deleted'; topic: TopicImage }
  | { kind: 'producer-ids'; firstId: number; count: number }
  | TopicRefusal
