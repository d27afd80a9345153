// The records of `__groups`, stored as JSON under readable keys. Each record holds the full state of its key and is
// independent of the order of other keys, so the topic can be compacted. The meaning of a stored field never changes.
// An unknown field was written by a newer version and makes the record unreadable.
//
//   group/<group>                          epoch, settings and leader
//   member/<group>/<member>                subscription, and owned, revoked and target partitions
//   offset/<group>/<topic id>/<partition>  a committed offset
//   pending/<group>/<topic id>/<partition> an offset that takes effect if its transaction commits
//   settled/<group>/<producer id>          the producer's latest transaction that was settled in the group
//
// Names never contain a slash. A record without a value is a tombstone.

import { isValidResourceName, isTopicId } from '../../../base/index.ts'
import {
  type StoredFieldValidators,
  type StoredRecord,
  storedFieldValidators,
  parseStoredJson,
  UnreadableRecordError,
} from '../../../machine/index.ts'
import type { CommittedOffset, PendingOffset } from '../commands.ts'
import type { Assignment, GroupSettings, TopicPartitions } from '../view.ts'

/** Partitions that a member has owned continuously since generation `since`. */
export interface AssignedPartitions extends TopicPartitions {
  readonly since: number
}

/** The stored state of a group, excluding its members and offsets. */
export interface GroupStateRecord {
  readonly kind: 'group'
  readonly group: string
  /** Incremented when members, subscriptions or topics change. */
  readonly epoch: number
  /** The epoch for which the members' targets were computed. It is lower than `epoch` while new targets are pending. */
  readonly plannedEpoch: number
  /** Whether the last decision did not fit in one batch, so that a refresh must apply the remaining changes. */
  readonly isCut: boolean
  /** The highest generation assigned to any member. */
  readonly lastGeneration: number
  readonly settings: GroupSettings
  readonly leader: string | null
  /** How long the group leader may take to submit a plan. */
  readonly planMs: number
  readonly emptySince: number | null
  /** The time at which the group was created or an operator last set its offsets. Stored from feature level 5 on. */
  readonly begunAt?: number
}

/** The stored state of a group member. */
export interface MemberStateRecord {
  readonly kind: 'member'
  readonly group: string
  readonly member: string
  readonly topics: readonly string[]
  readonly static: string | null
  /**
   * The principal that sent the member's join request. Stored from feature level 4 on. Absent if the broker does not
   * distinguish principals.
   */
  readonly owner?: string
  readonly sessionMs: number
  readonly pollMs: number
  readonly rebalanceMs: number
  readonly joinedAt: number
  /**
   * The first generation of this membership. A command with a lower generation belongs to an earlier member with the
   * same id.
   */
  readonly joinedGeneration: number
  readonly generation: number
  readonly isAway: boolean
  /** The member owns the union of `holding` and `revoking`, which are disjoint. */
  readonly holding: readonly AssignedPartitions[]
  readonly revoking: readonly AssignedPartitions[]
  readonly target: Assignment
  readonly targetEpoch: number
}

/** The stored record of a committed offset. */
export interface CommittedOffsetRecord extends CommittedOffset {
  readonly kind: 'offset'
  readonly group: string
}

/** The stored record of an offset whose transaction is not settled yet. */
export interface PendingOffsetRecord extends PendingOffset {
  readonly kind: 'pending'
  readonly group: string
}

/** Marks a transaction as settled. Further offsets from it, or from earlier epochs of its producer id, are rejected. */
export interface SettledTransactionRecord {
  readonly kind: 'settled'
  readonly group: string
  readonly producerId: number
  readonly producerEpoch: number
  readonly settledAt: number
}

export type GroupRecord =
  | GroupStateRecord
  | MemberStateRecord
  | CommittedOffsetRecord
  | PendingOffsetRecord
  | SettledTransactionRecord
  | { readonly kind: 'group-removed'; readonly group: string }
  | { readonly kind: 'member-removed'; readonly group: string; readonly member: string }
  | { readonly kind: 'settled-removed'; readonly group: string; readonly producerId: number }
  | ({ readonly kind: 'offset-removed' | 'pending-removed'; readonly group: string } & Pick<
      CommittedOffset,
      'topicId' | 'partition'
    >)

const { isWhole, isFlag, isText, orNull, optional, oneOf, listOf, objectOf } = storedFieldValidators

const partitions = {
  topicId: (value: unknown) => typeof value === 'string' && isTopicId(value),
  partitions: listOf(isWhole),
}
const isAssignment = listOf(objectOf(partitions))
const isHolding = listOf(objectOf({ ...partitions, since: isWhole }))

const VALUE_CHECKS = {
  group: {
    epoch: isWhole,
    plannedEpoch: isWhole,
    isCut: isFlag,
    lastGeneration: isWhole,
    settings: objectOf({
      from: oneOf('earliest', 'latest', 'none'),
      delivery: oneOf('at-least-once', 'at-most-once'),
      tags: listOf(isText),
      assignor: oneOf('sticky', 'range', 'leader'),
    }),
    leader: orNull(isText),
    planMs: isWhole,
    emptySince: orNull(isWhole),
    begunAt: optional(isWhole),
  },
  member: {
    topics: listOf(isText),
    static: orNull(isText),
    owner: optional(isText),
    sessionMs: isWhole,
    pollMs: isWhole,
    rebalanceMs: isWhole,
    joinedAt: isWhole,
    joinedGeneration: isWhole,
    generation: isWhole,
    isAway: isFlag,
    holding: isHolding,
    revoking: isHolding,
    target: isAssignment,
    targetEpoch: isWhole,
  },
  offset: { nextOffset: isWhole, leaderEpoch: orNull(isWhole), metadata: orNull(isText), committedAt: isWhole },
  pending: {
    nextOffset: isWhole,
    leaderEpoch: orNull(isWhole),
    metadata: orNull(isText),
    heldAt: isWhole,
    since: orNull(isWhole),
    transaction: objectOf({ producerId: isWhole, producerEpoch: isWhole, coordinator: isWhole }),
  },
  settled: { producerEpoch: isWhole, settledAt: isWhole },
} satisfies Record<string, StoredFieldValidators>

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
    if (group === undefined || !isValidResourceName(group))
      throw new UnreadableRecordError('the key contains no group name')
    if (kind === 'group' && names.length === 2) {
      if (value === null) return { kind: 'group-removed', group }
      return { kind, group, ...parseValue<GroupStateRecord>(kind, value) }
    }
    if (kind === 'member' && names.length === 3 && isValidResourceName(third)) {
      if (value === null) return { kind: 'member-removed', group, member: third }
      return { kind, group, member: third, ...parseValue<MemberStateRecord>(kind, value) }
    }
    if (kind === 'offset' && names.length === 4 && isTopicId(third) && /^\d{1,9}$/.test(fourth)) {
      const topicId = third
      const partition = Number(fourth)
      if (value === null) return { kind: 'offset-removed', group, topicId, partition }
      // Copy the fields explicitly for speed, because most records read at startup are offsets.
      const { nextOffset, leaderEpoch, metadata, committedAt } = parseValue<CommittedOffsetRecord>(kind, value)
      return { kind, group, topicId, partition, nextOffset, leaderEpoch, metadata, committedAt }
    }
    if (kind === 'pending' && names.length === 4 && isTopicId(third) && /^\d{1,9}$/.test(fourth)) {
      const place = { group, topicId: third, partition: Number(fourth) }
      if (value === null) return { kind: 'pending-removed', ...place }
      return { kind, ...place, ...parseValue<PendingOffsetRecord>(kind, value) }
    }
    if (kind === 'settled' && names.length === 3 && /^\d{1,16}$/.test(third)) {
      const producerId = Number(third)
      if (value === null) return { kind: 'settled-removed', group, producerId }
      return { kind, group, producerId, ...parseValue<Omit<SettledTransactionRecord, 'producerId'>>(kind, value) }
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
    case 'offset':
    case 'offset-removed':
      return `offset/${record.group}/${record.topicId}/${record.partition}`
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
      return null
    case 'settled': {
      const { producerEpoch, settledAt } = record
      return encoder.encode(JSON.stringify({ producerEpoch, settledAt }))
    }
    case 'pending': {
      const { nextOffset, leaderEpoch, metadata, heldAt, since, transaction } = record
      return encoder.encode(JSON.stringify({ nextOffset, leaderEpoch, metadata, heldAt, since, transaction }))
    }
    case 'offset': {
      const { nextOffset, leaderEpoch, metadata, committedAt } = record
      return encoder.encode(JSON.stringify({ nextOffset, leaderEpoch, metadata, committedAt }))
    }
    case 'member': {
      const { kind: _, group: _group, member: _member, ...value } = record
      return encoder.encode(JSON.stringify(value))
    }
    case 'group': {
      const { kind: _, group: _group, ...value } = record
      return encoder.encode(JSON.stringify(value))
    }
  }
}

type KeyFields = 'kind' | 'group' | 'member' | 'topicId' | 'partition'

function parseValue<Rec>(kind: keyof typeof VALUE_CHECKS, bytes: Uint8Array): Omit<Rec, KeyFields> {
  return parseStoredJson(kind, bytes, VALUE_CHECKS[kind]) as Omit<Rec, KeyFields>
}
