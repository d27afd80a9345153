// The records of the metadata log. Each is one JSON object that starts with `kind` and describes the resulting state,
// so applying it is idempotent. Kinds and fields are persisted: new ones may be added, but existing ones never change
// their meaning.
//
// An unknown kind belongs to a feature level that this version cannot read (feature-level.ts), so the log is rejected.
// An unknown field is optional: it is preserved in the image's `extra` and written back to snapshots. Only kinds whose
// image has `extra` may gain fields: topic-created, partition-changed, replicas-changed and broker-registered.

import { isValidResourceName, isTopicId, type TopicId } from '../base/index.ts'
import { UnreadableRecordError } from '../machine/index.ts'
import { isStoredTopicConfig } from './topic-config-check.ts'
import { ACCESS_RECORD_VALIDATORS, type AccessRecord } from './access/access-records.ts'
import type { TopicConfigPatch } from './topic-config.ts'

/** The highest feature level that this version supports. See feature-level.ts. */
export const NEWEST_FEATURE_LEVEL = 6

/**
 * The feature level that enables detection of rolled-back data folders, recovery of a lost quorum and repair of corrupt
 * batches.
 */
export const RECOVERY_FEATURE_LEVEL = 6

/** The feature level that enables transactions, whose batches, markers and snapshots older versions cannot read. */
export const TRANSACTIONS_FEATURE_LEVEL = 3

/** The feature level that enables queues and their internal topic. */
export const QUEUES_FEATURE_LEVEL = 3

/** The feature level that enables the archive settings of topics and the `__archive` topic. */
export const ARCHIVE_FEATURE_LEVEL = 4

/** The feature level that enables scheduled records and their internal topic. */
export const SCHEDULES_FEATURE_LEVEL = 4
/** The feature level that lets queues preserve per-key order and release completed records. */
export const ORDERED_QUEUES_FEATURE_LEVEL = 4

/** The feature level that binds each group member to the principal that joined it. */
export const MEMBER_OWNERSHIP_FEATURE_LEVEL = 4

/** The feature level that allows a batch to carry a time to live for its records. */
export const TTL_FEATURE_LEVEL = 5

/** The feature level that lets a broker forward scheduled records to a coordinator on another broker. */
export const REMOTE_SCHEDULING_FEATURE_LEVEL = 5

/**
 * The feature level from which a resource such as a producer id can be used only by the principal to which it was
 * issued.
 */
export const PRINCIPAL_BINDING_FEATURE_LEVEL = 5

/** The feature level at which a group stores the time when it started consuming. */
export const GROUP_START_TIME_FEATURE_LEVEL = 5

/** The feature level at which a single-request transaction records the broker that runs it. */
export const BROKER_OWNED_TRANSACTIONS_FEATURE_LEVEL = 5

/**
 * The feature level from which the cursor of a group poll also contains the offsets at which that poll started reading.
 */
export const CURSOR_SPANS_FEATURE_LEVEL = 5

/**
 * The feature level from which the transaction coordinator stores how many consecutive transactions of a producer id
 * had the same outcome.
 */
export const TRANSACTION_OUTCOME_COUNT_FEATURE_LEVEL = 5

/** The feature level that allows a batch to carry headers shared by all of its records. */
export const SHARED_HEADERS_FEATURE_LEVEL = 5

/** Maximum number of partitions that a topic can ever create. Key routing stores partition numbers in 16 bits. */
export const LIFETIME_PARTITIONS_MAX = 65_535

export type ClusterRecord =
  | TopicCreated
  | TopicAltered
  | ReplicationFactorChanged
  | PartitionsAdded
  | TopicDeleted
  | ProducerIdsAllocated
  | PartitionsPlaced
  | PartitionsAssigned
  | PartitionChanged
  | ReplicasChanged
  | ReplicasLost
  | BrokerDraining
  | BrokerForgotten
  | PartitionRetiring
  | PartitionRemoved
  | BrokerRegistered
  | BrokerFenced
  | BrokerUnfenced
  | EpochsReserved
  | FeatureLevelRaised
  | AccessRecord

export interface TopicCreated {
  kind: 'topic-created'
  id: TopicId
  name: string
  partitionCount: number
  replicationFactor: number
  config: TopicConfigPatch
  createdAt: number
  /**
   * The initial offset of each partition of a topic restored from an archive (level 4). If absent, all logs start at 0.
   */
  begins?: readonly number[]
}

export interface TopicAltered {
  kind: 'topic-altered'
  id: TopicId
  /** All of the topic's own settings. They replace the previous ones. */
  config: TopicConfigPatch
}

export interface ReplicationFactorChanged {
  kind: 'replication-factor-changed'
  id: TopicId
  replicationFactor: number
}

export interface PartitionsAdded {
  kind: 'partitions-added'
  id: TopicId
  /** The new partition count, including removed partitions. It is also the number of the next partition. */
  partitionCount: number
}

export interface TopicDeleted {
  kind: 'topic-deleted'
  id: TopicId
  name: string
  deletedAt: number
}

export interface ProducerIdsAllocated {
  kind: 'producer-ids-allocated'
  /**
   * The first producer id that is not allocated yet. It applies to the ids with the same prefix as this value, or to
   * the ids without a prefix if this value has none.
   */
  nextProducerId: number
}

/**
 * Assigns replicas to a topic's new partitions, starting at partition number `first`. This record follows the record
 * that creates those partitions, in the same batch.
 */
export interface PartitionsPlaced {
  kind: 'partitions-placed'
  id: TopicId
  first: number
  /** The node ids for each partition. The first is the leader and the only in-sync replica. */
  replicas: readonly (readonly number[])[]
  epoch: number
}

/** Replaces the replica and leader state of a partition below feature level 2. */
export interface PartitionChanged {
  kind: 'partition-changed'
  id: TopicId
  partition: number
  replicas: readonly number[]
  adding: readonly number[]
  isr: readonly number[]
  leader: number | null
  leaderEpoch: number
  partitionEpoch: number
}

/** Assigns replicas to new partitions (level 2). All replicas are empty, so every unfenced one is in sync. */
export interface PartitionsAssigned {
  kind: 'partitions-assigned'
  id: TopicId
  first: number
  /** The node ids for each partition, with the preferred leader first. */
  replicas: readonly (readonly number[])[]
  /** The node ids in `replicas` that were fenced at the time of the assignment. */
  fenced: readonly number[]
  epoch: number
}

/** Replaces the replica and leader state of a partition (level 2). */
export interface ReplicasChanged {
  kind: 'replicas-changed'
  id: TopicId
  partition: number
  replicas: readonly number[]
  /** The replica count that an operator chose for this partition. If absent, the partition keeps its previous value. */
  replicasWanted?: number
  adding: readonly number[]
  removing: readonly number[]
  isr: readonly number[]
  elr: readonly number[]
  leader: number | null
  lastKnownLeader: number | null
  /**
   * The leader epoch at which an operator last accepted data loss. If absent, the partition keeps its previous value.
   * Requires feature level 6.
   */
  lossAcceptedEpoch?: number
  leaderEpoch: number
  partitionEpoch: number
}

export interface PartitionName {
  readonly topicId: TopicId
  readonly partition: number
}

/** Removes a broker's corrupt or lost replicas from the ISR and ELR of their partitions (level 2). */
export interface ReplicasLost {
  kind: 'replicas-lost'
  nodeId: number
  epoch: number
  partitions: readonly PartitionName[]
}

/** Sets a broker's drain mode and moves its leaderships to other in-sync replicas where possible (level 2). */
export interface BrokerDraining {
  kind: 'broker-draining'
  nodeId: number
  drains: 'none' | 'leaders' | 'replicas'
  epoch: number
}

/** Removes a broker that no partition refers to any more (level 2). */
export interface BrokerForgotten {
  kind: 'broker-forgotten'
  nodeId: number
}

export interface PartitionRetiring {
  kind: 'partition-retiring'
  id: TopicId
  partition: number
  /** The time at which the partition stopped accepting records. */
  retiredAt: number
  removeAt: number
}

/** Removes a partition and its data. */
export interface PartitionRemoved {
  kind: 'partition-removed'
  id: TopicId
  partition: number
}

/**
 * Registers a broker that has started. The effect depends on the feature level at this point in the log.
 *
 * Below level 2, a fenced broker's partitions go offline. An unfenced broker leads the partitions that it led before or
 * that were waiting for it, with the broker epoch as leader epoch. From level 2 on, the broker first leaves every ISR
 * as if it had been fenced, and other in-sync replicas take over its leaderships.
 */
export interface BrokerRegistered {
  kind: 'broker-registered'
  nodeId: number
  incarnationId: string
  /** The incarnation that this registration replaces. From feature level 6 on. */
  previousIncarnationId?: string
  directoryId: string
  rack: string | null
  address: string
  brokerEpoch: number
  isFenced: boolean
}

/**
 * Fences a broker. Below feature level 2, its partitions go offline. From level 2 on, it leaves every ISR and the next
 * in-sync replica becomes leader at `epoch`. One record covers all of its partitions.
 */
export interface BrokerFenced {
  kind: 'broker-fenced'
  nodeId: number
  epoch: number
}

/** Unfences a broker and elects it for each offline partition for which it is eligible. */
export interface BrokerUnfenced {
  kind: 'broker-unfenced'
  nodeId: number
  epoch: number
}

export interface EpochsReserved {
  kind: 'epochs-drawn'
  /** The next epoch to assign. All lower epochs have been used. */
  nextEpoch: number
}

/** Raises the feature level. Records that require `level` may follow it. */
export interface FeatureLevelRaised {
  kind: 'feature-level-raised'
  level: number
  raisedAt: number
}

/** Record fields that a newer version wrote and that this version does not recognize. */
export type UnknownRecordFields = Readonly<Record<string, unknown>>

type Check = (value: unknown) => boolean
type FieldValidators<Rec> = { readonly [Member in Exclude<keyof Rec, 'kind'>]: Check }

const isId: Check = (value) => typeof value === 'string' && isTopicId(value)
const isTopicName: Check = (value) => typeof value === 'string' && isValidResourceName(value)
const isNonNegativeInteger: Check = (value) => Number.isSafeInteger(value) && Number(value) >= 0
const isPositive: Check = (value) => Number.isSafeInteger(value) && Number(value) > 0
const isPositiveIfAny: Check = (value) => value === undefined || isPositive(value)
const isText: Check = (value) => typeof value === 'string'
const isTextOrNull: Check = (value) => value === null || isText(value)
/**
 * Validates a partition count. It is bounded because applying the record allocates every partition, and partition
 * numbers must fit in 16 bits.
 */
const isPartitionCount: Check = (value) => isPositive(value) && Number(value) <= LIFETIME_PARTITIONS_MAX
const isNodes: Check = (value) => Array.isArray(value) && value.every(isPositive)
const isNodeOrNull: Check = (value) => value === null || isPositive(value)
const isPartitionNames: Check = (value) =>
  Array.isArray(value) && value.every((one) => isId(one?.topicId) && isNonNegativeInteger(one?.partition))
const isAssignment: Check = (value) =>
  Array.isArray(value) && value.every((nodes) => isNodes(nodes) && nodes.length > 0)

const RECORD_VALIDATORS: {
  readonly [Kind in ClusterRecord['kind']]: FieldValidators<Extract<ClusterRecord, { kind: Kind }>>
} = {
  'topic-created': {
    id: isId,
    name: isTopicName,
    partitionCount: isPartitionCount,
    replicationFactor: isPositive,
    config: isStoredTopicConfig,
    createdAt: isNonNegativeInteger,
    begins: (value) => value === undefined || (Array.isArray(value) && value.every(isNonNegativeInteger)),
  },
  'topic-altered': { id: isId, config: isStoredTopicConfig },
  'replication-factor-changed': { id: isId, replicationFactor: isPositive },
  'partitions-added': { id: isId, partitionCount: isPartitionCount },
  'topic-deleted': { id: isId, name: isTopicName, deletedAt: isNonNegativeInteger },
  'producer-ids-allocated': { nextProducerId: isPositive },
  'partitions-placed': {
    id: isId,
    first: isNonNegativeInteger,
    replicas: isAssignment,
    epoch: isPositive,
  },
  'partitions-assigned': {
    id: isId,
    first: isNonNegativeInteger,
    replicas: isAssignment,
    fenced: isNodes,
    epoch: isPositive,
  },
  'partition-changed': {
    id: isId,
    partition: isNonNegativeInteger,
    replicas: isNodes,
    adding: isNodes,
    isr: isNodes,
    leader: isNodeOrNull,
    leaderEpoch: isNonNegativeInteger,
    partitionEpoch: isNonNegativeInteger,
  },
  'replicas-changed': {
    id: isId,
    partition: isNonNegativeInteger,
    replicas: isNodes,
    replicasWanted: isPositiveIfAny,
    adding: isNodes,
    removing: isNodes,
    isr: isNodes,
    elr: isNodes,
    leader: isNodeOrNull,
    lastKnownLeader: isNodeOrNull,
    lossAcceptedEpoch: isPositiveIfAny,
    leaderEpoch: isNonNegativeInteger,
    partitionEpoch: isNonNegativeInteger,
  },
  'replicas-lost': { nodeId: isPositive, epoch: isPositive, partitions: isPartitionNames },
  'broker-draining': {
    nodeId: isPositive,
    drains: (value) => value === 'none' || value === 'leaders' || value === 'replicas',
    epoch: isPositive,
  },
  'broker-forgotten': { nodeId: isPositive },
  'partition-retiring': {
    id: isId,
    partition: isNonNegativeInteger,
    retiredAt: isNonNegativeInteger,
    removeAt: isNonNegativeInteger,
  },
  'partition-removed': { id: isId, partition: isNonNegativeInteger },
  'broker-registered': {
    nodeId: isPositive,
    incarnationId: isText,
    previousIncarnationId: (value) => value === undefined || isText(value),
    directoryId: isText,
    rack: isTextOrNull,
    address: isText,
    brokerEpoch: isPositive,
    isFenced: (value) => typeof value === 'boolean',
  },
  'broker-fenced': { nodeId: isPositive, epoch: isPositive },
  'broker-unfenced': { nodeId: isPositive, epoch: isPositive },
  'epochs-drawn': { nextEpoch: isPositive },
  'feature-level-raised': { level: isPositive, raisedAt: isNonNegativeInteger },
  ...ACCESS_RECORD_VALIDATORS,
}

const encoder = new TextEncoder()
const decoder = new TextDecoder('utf-8', { fatal: true })

export const clusterRecordCodec = {
  encode(record: ClusterRecord): Uint8Array {
    return encoder.encode(JSON.stringify(record))
  },

  /** Parses and validates a record. Throws `UnreadableRecordError` if it is invalid or unsupported. */
  decode(bytes: Uint8Array): ClusterRecord {
    const value = parsed(bytes)
    if (typeof value !== 'object' || value === null || !('kind' in value))
      throw new UnreadableRecordError('the kind field is missing')
    const { kind, ...rest } = value
    if (typeof kind !== 'string' || !Object.hasOwn(RECORD_VALIDATORS, kind)) {
      throw new UnreadableRecordError(`kind ${JSON.stringify(kind)} is not known to this version`)
    }
    const members: Readonly<Record<string, Check>> = RECORD_VALIDATORS[kind as ClusterRecord['kind']]
    const given: Readonly<Record<string, unknown>> = rest
    for (const [member, isGood] of Object.entries(members)) {
      const isPresent = Object.hasOwn(given, member)
      if (!isGood(isPresent ? given[member] : undefined)) {
        throw new UnreadableRecordError(`field ${member} of ${kind} is invalid or unsupported by this version`)
      }
    }
    const record = value as ClusterRecord
    if (record.kind === 'feature-level-raised' && record.level > NEWEST_FEATURE_LEVEL) {
      throw new UnreadableRecordError(
        `the cluster is at feature level ${record.level}, but this version supports only levels up to ` +
          `${NEWEST_FEATURE_LEVEL}. Upgrade Naru on this broker`,
      )
    }
    return record
  },
}

/** Returns the fields of a record that this version does not recognize, or undefined if there are none. */
export function unknownRecordFields(record: ClusterRecord): UnknownRecordFields | undefined {
  const known: Readonly<Record<string, Check>> = RECORD_VALIDATORS[record.kind]
  const unknown = Object.entries(record).filter(([name]) => name !== 'kind' && !Object.hasOwn(known, name))
  return unknown.length === 0 ? undefined : Object.fromEntries(unknown)
}

function parsed(bytes: Uint8Array): unknown {
  try {
    return JSON.parse(decoder.decode(bytes))
  } catch {
    throw new UnreadableRecordError('invalid JSON')
  }
}
