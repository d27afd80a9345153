// The records of `__groups`, stored as JSON under readable keys. Each record holds the full state of its key and is
// independent of the order of other keys, so the topic can be compacted. The meaning of a stored field never changes.
// An unknown field was written by a newer version and makes the record unreadable.
//
//   group/<group>                          epoch, settings and leader
//   member/<group>/<member>                subscription, and owned, revoked and target partitions
//   offset/<group>/<topic id>/<partition>  a committed offset
//   pending/<group>/<topic id>/<partition> an offset that takes effect if its transaction commits
//   settled/<group>/<producer id>          the producer's latest transaction that was settled in the group
//   classic-member/<group>/<member>        a member that uses Kafka's protocol
//   classic-plan/<group>                   the assignments of those members
//   losses/<group>                         the records that were deleted before the group read them
//
// Names never contain a slash. A record without a value is a tombstone.

import {
  type Infer,
  isTopicId,
  isValidGroupName,
  isValidResourceName,
  schema,
} from '../../../../foundation/base/index.ts'
import { type StoredRecord, parseStoredJson, UnreadableRecordError } from '../../../../foundation/machine/index.ts'
import type { CommittedOffset, PendingOffset } from '../commands.ts'
import type { TopicPartitions } from '../view.ts'
import {
  CLASSIC_MEMBER_SCHEMA,
  CLASSIC_PLAN_SCHEMA,
  type ClassicRecord,
  isClassicGeneration,
} from './classic-records.ts'

const { isBoolean, isCount, isString, isTopicIdField, listOf, nullable, oneOf, optional, strictObject } = schema

/** Partitions that a member has owned continuously since generation `since`. */
export interface AssignedPartitions extends TopicPartitions {
  readonly since: number
}

const partitions = {
  topicId: isTopicIdField,
  partitions: listOf(isCount),
}
const isAssignment = listOf(strictObject(partitions))
const isHolding = listOf(strictObject({ ...partitions, since: isCount }))

const GROUP_SCHEMA = {
  /** Incremented when members, subscriptions or topics change. */
  epoch: isCount,
  /** The epoch for which the members' targets were computed. It is lower than `epoch` while new targets are pending. */
  plannedEpoch: isCount,
  /**
   * True if the changes of the last decision did not fit in one batch. A later refresh must apply the remaining
   * changes.
   */
  isCut: isBoolean,
  /** The highest generation assigned to any member. */
  lastGeneration: isCount,
  settings: strictObject({
    from: oneOf('earliest', 'latest', 'none'),
    delivery: oneOf('at-least-once', 'at-most-once'),
    tags: listOf(isString),
    assignor: oneOf('sticky', 'range', 'leader'),
  }),
  leader: nullable(isString),
  /** How long the group leader may take to submit a plan. */
  planMs: isCount,
  emptySince: nullable(isCount),
  /** The time at which the group was created or an operator last set its offsets. Stored from feature level 5 on. */
  begunAt: optional(isCount),
  /** The topics with `keep` in which the group had no offset when its last member left. */
  uncommittedTopics: optional(listOf(isTopicIdField)),
  /** Present once the group has had classic members. Its phase is `empty` exactly if it has none now. */
  classic: optional(isClassicGeneration),
}

/** The stored state of a group, excluding its members and offsets. */
export interface GroupStateRecord extends Infer<typeof GROUP_SCHEMA> {
  readonly kind: 'group'
  readonly group: string
}

const MEMBER_SCHEMA = {
  topics: listOf(isString),
  static: nullable(isString),
  /**
   * The principal that sent the member's join request. Stored at feature level 4 and above. Absent if the broker does
   * not identify individual clients.
   */
  owner: optional(isString),
  sessionMs: isCount,
  pollMs: isCount,
  rebalanceMs: isCount,
  joinedAt: isCount,
  /** When the member last added a topic with `removalTimes` to its subscription. Stored at feature level 8 and above. */
  subscribedAt: optional(isCount),
  /**
   * The first generation of this membership. A command with a lower generation belongs to an earlier member with the
   * same id.
   */
  joinedGeneration: isCount,
  generation: isCount,
  isAway: isBoolean,
  /** The member owns the union of `holding` and `revoking`, which are disjoint. */
  holding: isHolding,
  revoking: isHolding,
  target: isAssignment,
  targetEpoch: isCount,
  /** Present if the member is a Kafka consumer. Stored from feature level 9. */
  kafka: optional(
    strictObject({ clientId: isString, clientHost: isString, names: listOf(isString), pattern: isString }),
  ),
}

/** The stored state of a group member. */
export interface MemberStateRecord extends Infer<typeof MEMBER_SCHEMA> {
  readonly kind: 'member'
  readonly group: string
  readonly member: string
}

const OFFSET_SCHEMA = {
  nextOffset: isCount,
  leaderEpoch: nullable(isCount),
  /** Stored from feature level 7 on. */
  lossEpoch: optional(isCount),
  kafkaEpoch: optional(isCount),
  metadata: nullable(isString),
  committedAt: isCount,
}

/** The stored record of a committed offset. */
export interface CommittedOffsetRecord extends CommittedOffset {
  readonly kind: 'offset'
  readonly group: string
}

const PENDING_SCHEMA = {
  nextOffset: isCount,
  leaderEpoch: nullable(isCount),
  lossEpoch: optional(isCount),
  kafkaEpoch: optional(isCount),
  metadata: nullable(isString),
  heldAt: isCount,
  since: nullable(isCount),
  transaction: strictObject({ producerId: isCount, producerEpoch: isCount, coordinator: isCount }),
}

/** The stored record of an offset whose transaction is not settled yet. */
export interface PendingOffsetRecord extends PendingOffset {
  readonly kind: 'pending'
  readonly group: string
}

const SETTLED_SCHEMA = { producerEpoch: isCount, settledAt: isCount }

/** Marks a transaction as settled. Further offsets from it, or from earlier epochs of its producer id, are rejected. */
export interface SettledTransactionRecord extends Infer<typeof SETTLED_SCHEMA> {
  readonly kind: 'settled'
  readonly group: string
  readonly producerId: number
}

const LOSS_END_SCHEMA = { topicId: isTopicIdField, partition: isCount, until: isCount }

const LOSSES_SCHEMA = {
  /** The total number of offsets, and the latest ranges, oldest first. */
  lost: isCount,
  latest: listOf(strictObject({ ...LOSS_END_SCHEMA, from: isCount, at: isCount })),
  /**
   * How far the losses have been counted in the partitions whose committed offset is lower. With `blankFrom`, the
   * range has no records, which matters only while the offset is not reset below it.
   */
  countedEnds: listOf(strictObject({ ...LOSS_END_SCHEMA, blankFrom: optional(isCount) })),
  /** For how long coordinators have reported the group as idle since its use at `usedAt`. */
  idle: optional(strictObject({ usedAt: isCount, noticedMs: isCount })),
}

/** Stored from feature level 9. */
export type GroupLosses = Infer<typeof LOSSES_SCHEMA>

export type GroupRecord =
  | { readonly kind: 'losses'; readonly group: string; readonly losses: GroupLosses | null }
  | GroupStateRecord
  | MemberStateRecord
  | CommittedOffsetRecord
  | PendingOffsetRecord
  | SettledTransactionRecord
  | ClassicRecord
  | { readonly kind: 'group-removed'; readonly group: string }
  | { readonly kind: 'member-removed'; readonly group: string; readonly member: string }
  | { readonly kind: 'settled-removed'; readonly group: string; readonly producerId: number }
  | ({ readonly kind: 'offset-removed' | 'pending-removed'; readonly group: string } & Pick<
      CommittedOffset,
      'topicId' | 'partition'
    >)

const encoder = new TextEncoder()
const decoder = new TextDecoder('utf-8', { fatal: true })

export const groupRecordCodec = {
  encode(record: GroupRecord): StoredRecord {
    return { key: encoder.encode(keyOf(record)), value: valueOf(record) }
  },

  /** Decodes a stored record. Throws `UnreadableRecordError` if its key or value is invalid. */
  decode({ key, value }: StoredRecord): GroupRecord {
    const names = key === null ? [] : decoder.decode(key).split('/')
    const [kind, group, third, fourth] = names
    if (group === undefined || !isValidGroupName(group))
      throw new UnreadableRecordError('the key contains no group name')
    if (kind === 'group' && names.length === 2) {
      if (value === null) return { kind: 'group-removed', group }
      return { kind, group, ...parseStoredJson(kind, value, GROUP_SCHEMA) }
    }
    if (kind === 'member' && names.length === 3 && isValidGroupName(third)) {
      if (value === null) return { kind: 'member-removed', group, member: third }
      return { kind, group, member: third, ...parseStoredJson(kind, value, MEMBER_SCHEMA) }
    }
    if (kind === 'offset' && names.length === 4 && isTopicId(third) && /^\d{1,9}$/.test(fourth)) {
      const topicId = third
      const partition = Number(fourth)
      if (value === null) return { kind: 'offset-removed', group, topicId, partition }
      // Copy the fields explicitly for speed, because most records read at startup are offsets.
      const { nextOffset, leaderEpoch, lossEpoch, kafkaEpoch, metadata, committedAt } = parseStoredJson(
        kind,
        value,
        OFFSET_SCHEMA,
      )
      const record = { kind, group, topicId, partition, nextOffset, leaderEpoch, metadata, committedAt } as const
      if (kafkaEpoch !== undefined) return { ...record, lossEpoch, kafkaEpoch }
      return lossEpoch === undefined ? record : { ...record, lossEpoch }
    }
    if (kind === 'pending' && names.length === 4 && isTopicId(third) && /^\d{1,9}$/.test(fourth)) {
      const offsetKey = { group, topicId: third, partition: Number(fourth) }
      if (value === null) return { kind: 'pending-removed', ...offsetKey }
      return { kind, ...offsetKey, ...parseStoredJson(kind, value, PENDING_SCHEMA) }
    }
    if (kind === 'losses' && names.length === 2)
      return { kind, group, losses: value && parseStoredJson(kind, value, LOSSES_SCHEMA) }
    if (kind === 'settled' && names.length === 3 && /^\d{1,16}$/.test(third)) {
      const producerId = Number(third)
      if (value === null) return { kind: 'settled-removed', group, producerId }
      return { kind, group, producerId, ...parseStoredJson(kind, value, SETTLED_SCHEMA) }
    }
    if (kind === 'classic-member' && names.length === 3 && isValidResourceName(third)) {
      if (value === null) return { kind: 'classic-member-removed', group, member: third }
      return { kind, group, member: third, ...parseStoredJson(kind, value, CLASSIC_MEMBER_SCHEMA) }
    }
    if (kind === 'classic-plan' && names.length === 2) {
      if (value === null) return { kind: 'classic-plan-removed', group }
      return { kind, group, ...parseStoredJson(kind, value, CLASSIC_PLAN_SCHEMA) }
    }
    throw new UnreadableRecordError(`key ${JSON.stringify(names.join('/'))} is not known to this version`)
  },
}

function keyOf(record: GroupRecord): string {
  switch (record.kind) {
    case 'group':
    case 'group-removed':
      return `group/${record.group}`
    case 'member':
    case 'member-removed':
      return `member/${record.group}/${record.member}`
    case 'classic-member':
    case 'classic-member-removed':
      return `classic-member/${record.group}/${record.member}`
    case 'classic-plan':
    case 'classic-plan-removed':
      return `classic-plan/${record.group}`
    case 'offset':
    case 'offset-removed':
      return `offset/${record.group}/${record.topicId}/${record.partition}`
    case 'losses':
      return `losses/${record.group}`
    case 'settled':
    case 'settled-removed':
      return `settled/${record.group}/${record.producerId}`
    case 'pending':
    case 'pending-removed':
      return `pending/${record.group}/${record.topicId}/${record.partition}`
  }
}

function valueOf(record: GroupRecord): Uint8Array | null {
  switch (record.kind) {
    case 'group-removed':
    case 'member-removed':
    case 'offset-removed':
    case 'pending-removed':
    case 'settled-removed':
    case 'classic-member-removed':
    case 'classic-plan-removed':
      return null
    case 'losses':
      return record.losses && encoder.encode(JSON.stringify(record.losses))
    case 'settled': {
      const { producerEpoch, settledAt } = record
      return encoder.encode(JSON.stringify({ producerEpoch, settledAt }))
    }
    case 'pending': {
      const { nextOffset, leaderEpoch, lossEpoch, kafkaEpoch, metadata, heldAt, since, transaction } = record
      return encoder.encode(
        JSON.stringify({ nextOffset, leaderEpoch, lossEpoch, kafkaEpoch, metadata, heldAt, since, transaction }),
      )
    }
    case 'offset': {
      const { nextOffset, leaderEpoch, lossEpoch, kafkaEpoch, metadata, committedAt } = record
      return encoder.encode(JSON.stringify({ nextOffset, leaderEpoch, lossEpoch, kafkaEpoch, metadata, committedAt }))
    }
    case 'classic-member':
    case 'member': {
      const { kind: _, group: _group, member: _member, ...value } = record
      return encoder.encode(JSON.stringify(value))
    }
    case 'classic-plan':
    case 'group': {
      const { kind: _, group: _group, ...value } = record
      return encoder.encode(JSON.stringify(value))
    }
  }
}
