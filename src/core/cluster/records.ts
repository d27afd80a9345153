// What the metadata log holds: one JSON object a record, `kind` first. Each says what is so after it, so that applying one
// twice changes nothing. Kinds and members are persisted: new ones may come, these never change their meaning.
//
// A kind that is not known here belongs to a feature level this version cannot read (feature-level.ts): it refuses the log. A member
// that is not known is optional: it stays with what the record describes (`extra`) and comes back in snapshots. Only kinds whose
// image has an `extra` may get new members: topic-created, partition-changed, replicas-changed, broker-registered.

import { isName, isTopicId, type TopicId } from '../base/index.ts'
import { UnreadableRecord } from '../machine/index.ts'
import { isStoredTopicConfig } from './topic-config-check.ts'
import { ACCESS_MEMBERS, type AccessRecord } from './access/access-records.ts'
import type { TopicConfigPatch } from './topic-config.ts'

/** The highest feature level this version reads and writes. feature-level.ts says what a level is. */
export const NEWEST_FEATURE_LEVEL = 6

/** The level of the formats that detect rolled-back data folders, recover a lost quorum and repair corrupt batches. */
export const RECOVERY_LEVEL = 6

/** From here on logs may hold transactions: batches, markers and snapshots that older versions cannot read. */
export const TRANSACTIONS_LEVEL = 3

/** From here on there may be queues, which have an internal topic of their own. */
export const QUEUES_LEVEL = 3

/** From here on topics may be archived: their settings say so, and `__archive` knows what is. */
export const ARCHIVE_LEVEL = 4

/** From here on records may be scheduled, which takes an internal topic of its own. */
export const SCHEDULES_LEVEL = 4
/** From here on queues may keep the order of keys, and let go of what is done. */
export const QUEUE_ORDER_LEVEL = 4

/** From here on members of groups belong to the principal that joined them. */
export const OWNERS_LEVEL = 4

/** From here on batches may say how long readers get their records. */
export const TTL_LEVEL = 5

/** From here on a broker has records scheduled by another one, which keeps them. */
export const KEEP_ELSEWHERE_LEVEL = 5

/** From here on what a broker hands to a principal, such as a producer id, is of use to nobody else. */
export const HOLDERS_LEVEL = 5

/** From here on a group knows when it began to read. */
export const GROUP_BEGUN_LEVEL = 5

/** From here on a transaction that is one request names the broker that runs it. */
export const RUNNERS_LEVEL = 5

/** From here on the cursor of a poll says where its batch began. */
export const CURSOR_SPANS_LEVEL = 5

/** From here on it is counted how many transactions of a producer id ended alike in a row. */
export const OUTCOME_ROWS_LEVEL = 5

/** From here on batches may have headers that are those of all their records. */
export const SHARED_HEADERS_LEVEL = 5

/** Numbers of partitions fit 16 bits wherever keys are routed. */
export const PARTITIONS_EVER_MAX = 65_535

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
  | EpochsDrawn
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
  /** By partition: where its log begins, for one that goes on behind what is archived. From feature level 4 on. Absent: at 0. */
  begins?: readonly number[]
}

export interface TopicAltered {
  kind: 'topic-altered'
  id: TopicId
  /** The whole patch from now on. */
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
  /** How many there are from now on, also counting those that have been removed: the next gets this number. */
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
  /** Every id of its prefix below is allocated; of an id without prefix, every id below. */
  nextProducerId: number
}

/** Where new partitions are: all of a topic from `first` on. Follows their creation in the same batch. */
export interface PartitionsPlaced {
  kind: 'partitions-placed'
  id: TopicId
  first: number
  /** By partition: node ids, the leader first, which alone is in sync; the others are planned. */
  replicas: readonly (readonly number[])[]
  epoch: number
}

/** All there is to say of who holds and leads a partition from now on. */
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

/** Where new partitions are, from feature level 2 on. All of their replicas are empty, so every one that is not fenced is in sync. */
export interface PartitionsAssigned {
  kind: 'partitions-assigned'
  id: TopicId
  first: number
  /** By partition: node ids, the preferred leader first. */
  replicas: readonly (readonly number[])[]
  /** Node ids among them that are fenced at this time. */
  fenced: readonly number[]
  epoch: number
}

/** All there is to say of the replicas of a partition from now on, from feature level 2 on. */
export interface ReplicasChanged {
  kind: 'replicas-changed'
  id: TopicId
  partition: number
  replicas: readonly number[]
  /** Absent: as it was. */
  replicasWanted?: number
  adding: readonly number[]
  removing: readonly number[]
  isr: readonly number[]
  elr: readonly number[]
  leader: number | null
  lastKnownLeader: number | null
  /** See `PartitionImage`. From feature level 6 on. If absent, the previous value stays. */
  lossAcceptedEpoch?: number
  leaderEpoch: number
  partitionEpoch: number
}

export interface PartitionName {
  readonly topicId: TopicId
  readonly partition: number
}

/** Replicas of a broker that are damaged: they are neither in sync nor eligible from now on. From feature level 2 on. */
export interface ReplicasLost {
  kind: 'replicas-lost'
  nodeId: number
  epoch: number
  partitions: readonly PartitionName[]
}

/** What the broker is drained of from now on. What it led is led by others where they are in sync. From feature level 2 on. */
export interface BrokerDraining {
  kind: 'broker-draining'
  nodeId: number
  drains: 'none' | 'leaders' | 'replicas'
  epoch: number
}

/** No partition names it any more. From feature level 2 on. */
export interface BrokerForgotten {
  kind: 'broker-forgotten'
  nodeId: number
}

export interface PartitionRetiring {
  kind: 'partition-retiring'
  id: TopicId
  partition: number
  /** No record was taken since. */
  retiredAt: number
  removeAt: number
}

/** Its data goes with it. */
export interface PartitionRemoved {
  kind: 'partition-removed'
  id: TopicId
  partition: number
}

/**
 * A broker has started. Fenced: what it led has no leader. Not fenced: it leads, under the broker epoch as leader epoch, what it
 * led before and what waits for it alone. From feature level 2 on a start takes it out of every in-sync set, as if it had been fenced
 * before, and what it led is led by another that is in sync. The level in force where the record lies decides which of the two.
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
 * What it led has no leader from now on, unless a later record names one. From feature level 2 on it leaves every in-sync set, and
 * the next that is in sync leads, under `epoch`: one record for all of its partitions.
 */
export interface BrokerFenced {
  kind: 'broker-fenced'
  nodeId: number
  epoch: number
}

/** It leads what waits for it alone; from feature level 2 on, what has no leader and may elect it. */
export interface BrokerUnfenced {
  kind: 'broker-unfenced'
  nodeId: number
  epoch: number
}

export interface EpochsDrawn {
  kind: 'epochs-drawn'
  /** Every epoch below is taken. */
  nextEpoch: number
}

/** From here on records up to this feature level may follow. */
export interface FeatureLevelRaised {
  kind: 'feature-level-raised'
  level: number
  raisedAt: number
}

/** Members of a record that a newer version wrote and this one does not know. */
export type UnknownMembers = Readonly<Record<string, unknown>>

type Check = (value: unknown) => boolean
type MembersOf<Rec> = { readonly [Member in Exclude<keyof Rec, 'kind'>]: Check }

const isId: Check = (value) => typeof value === 'string' && isTopicId(value)
const isTopicName: Check = (value) => typeof value === 'string' && isName(value)
const isWhole: Check = (value) => Number.isSafeInteger(value) && Number(value) >= 0
const isPositive: Check = (value) => Number.isSafeInteger(value) && Number(value) > 0
const isPositiveIfAny: Check = (value) => value === undefined || isPositive(value)
const isText: Check = (value) => typeof value === 'string'
const isTextOrNull: Check = (value) => value === null || isText(value)
/** Numbers of partitions fit 16 bits; what is above would be made one by one when the record is applied. */
const isPartitionCount: Check = (value) => isPositive(value) && Number(value) <= PARTITIONS_EVER_MAX
const isNodes: Check = (value) => Array.isArray(value) && value.every(isPositive)
const isNodeOrNull: Check = (value) => value === null || isPositive(value)
const isPartitionNames: Check = (value) =>
  Array.isArray(value) && value.every((one) => isId(one?.topicId) && isWhole(one?.partition))
const isAssignment: Check = (value) =>
  Array.isArray(value) && value.every((nodes) => isNodes(nodes) && nodes.length > 0)

const MEMBERS: { readonly [Kind in ClusterRecord['kind']]: MembersOf<Extract<ClusterRecord, { kind: Kind }>> } = {
  'topic-created': {
    id: isId,
    name: isTopicName,
    partitionCount: isPartitionCount,
    replicationFactor: isPositive,
    config: isStoredTopicConfig,
    createdAt: isWhole,
    begins: (value) => value === undefined || (Array.isArray(value) && value.every(isWhole)),
  },
  'topic-altered': { id: isId, config: isStoredTopicConfig },
  'replication-factor-changed': { id: isId, replicationFactor: isPositive },
  'partitions-added': { id: isId, partitionCount: isPartitionCount },
  'topic-deleted': { id: isId, name: isTopicName, deletedAt: isWhole },
  'producer-ids-allocated': { nextProducerId: isPositive },
  'partitions-placed': {
    id: isId,
    first: isWhole,
    replicas: isAssignment,
    epoch: isPositive,
  },
  'partitions-assigned': { id: isId, first: isWhole, replicas: isAssignment, fenced: isNodes, epoch: isPositive },
  'partition-changed': {
    id: isId,
    partition: isWhole,
    replicas: isNodes,
    adding: isNodes,
    isr: isNodes,
    leader: isNodeOrNull,
    leaderEpoch: isWhole,
    partitionEpoch: isWhole,
  },
  'replicas-changed': {
    id: isId,
    partition: isWhole,
    replicas: isNodes,
    replicasWanted: isPositiveIfAny,
    adding: isNodes,
    removing: isNodes,
    isr: isNodes,
    elr: isNodes,
    leader: isNodeOrNull,
    lastKnownLeader: isNodeOrNull,
    lossAcceptedEpoch: isPositiveIfAny,
    leaderEpoch: isWhole,
    partitionEpoch: isWhole,
  },
  'replicas-lost': { nodeId: isPositive, epoch: isPositive, partitions: isPartitionNames },
  'broker-draining': {
    nodeId: isPositive,
    drains: (value) => value === 'none' || value === 'leaders' || value === 'replicas',
    epoch: isPositive,
  },
  'broker-forgotten': { nodeId: isPositive },
  'partition-retiring': { id: isId, partition: isWhole, retiredAt: isWhole, removeAt: isWhole },
  'partition-removed': { id: isId, partition: isWhole },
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
  'feature-level-raised': { level: isPositive, raisedAt: isWhole },
  ...ACCESS_MEMBERS,
}

const encoder = new TextEncoder()
const decoder = new TextDecoder('utf-8', { fatal: true })

export const clusterRecords = {
  encode(record: ClusterRecord): Uint8Array {
    return encoder.encode(JSON.stringify(record))
  },

  /** Throws `UnreadableRecord`. */
  decode(bytes: Uint8Array): ClusterRecord {
    const value = parsed(bytes)
    if (typeof value !== 'object' || value === null || !('kind' in value))
      throw new UnreadableRecord('the kind field is missing')
    const { kind, ...rest } = value
    if (typeof kind !== 'string' || !Object.hasOwn(MEMBERS, kind)) {
      throw new UnreadableRecord(`kind ${JSON.stringify(kind)} is not known to this version`)
    }
    const members: Readonly<Record<string, Check>> = MEMBERS[kind as ClusterRecord['kind']]
    const given: Readonly<Record<string, unknown>> = rest
    for (const [member, isGood] of Object.entries(members)) {
      const isThere = Object.hasOwn(given, member)
      if (!isGood(isThere ? given[member] : undefined)) {
        throw new UnreadableRecord(`field ${member} of ${kind} is invalid or unsupported by this version`)
      }
    }
    const record = value as ClusterRecord
    if (record.kind === 'feature-level-raised' && record.level > NEWEST_FEATURE_LEVEL) {
      throw new UnreadableRecord(
        `the cluster is at feature level ${record.level}, but this version supports only levels up to ` +
          `${NEWEST_FEATURE_LEVEL}. Upgrade Naru on this broker`,
      )
    }
    return record
  },
}

/** The members of a record that this version does not know, or undefined where it knows them all. */
export function unknownMembersOf(record: ClusterRecord): UnknownMembers | undefined {
  const known: Readonly<Record<string, Check>> = MEMBERS[record.kind]
  const unknown = Object.entries(record).filter(([name]) => name !== 'kind' && !Object.hasOwn(known, name))
  return unknown.length === 0 ? undefined : Object.fromEntries(unknown)
}

function parsed(bytes: Uint8Array): unknown {
  try {
    return JSON.parse(decoder.decode(bytes))
  } catch {
    throw new UnreadableRecord('invalid JSON')
  }
}
