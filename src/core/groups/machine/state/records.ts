// The records of `__groups`: JSON under a readable key. Each holds the whole state of its key, and none depends on the order between keys,
// so compaction may keep only the latest of each. The members of the JSON are persisted and never change their meaning. A record with a
// member that is not known here was written by a newer version, and is refused.
//
//   group/<group>                          epoch, settings, leader
//   member/<group>/<member>                subscription, and what it holds, drops and is to hold
//   offset/<group>/<topic id>/<partition>  a committed offset
//   pending/<group>/<topic id>/<partition> an offset that is committed if its transaction is
//   settled/<group>/<producer id>          the latest transaction of this producer id that was settled in the group
//
// Names have no slash. A record without a value removes what its key names.

import { isName, isTopicId } from '../../../base/index.ts'
import { type Checks, type StoredRecord, storedChecks, storedValue, UnreadableRecord } from '../../../machine/index.ts'
import type { CommittedOffset, PendingOffset } from '../commands.ts'
import type { Assignment, GroupSettings, TopicPartitions } from '../view.ts'

/** Partitions that a member has held without a break since one of its generations. */
export interface HeldPartitions extends TopicPartitions {
  readonly since: number
}

/** The state of a group apart from its members and offsets. */
export interface GroupChanged {
  readonly kind: 'group'
  readonly group: string
  /** Counts changes of members, subscriptions and topics. */
  readonly epoch: number
  /** The epoch for which the targets of the members were made. It is behind `epoch` while they are being made. */
  readonly plannedEpoch: number
  /** The decision did not fit one batch. A refresh goes on with the rest. */
  readonly isCut: boolean
  /** The highest generation that was given to any member. */
  readonly lastGeneration: number
  readonly settings: GroupSettings
  readonly leader: string | null
  /** How long the leader has for a plan. */
  readonly planMs: number
  readonly emptySince: number | null
  /** See `GroupView`. From feature level 5 on. */
  readonly begunAt?: number
}

/** The state of a member. */
export interface MemberChanged {
  readonly kind: 'member'
  readonly group: string
  readonly member: string
  readonly topics: readonly string[]
  readonly static: string | null
  /** The principal that joined it, from feature level 4 on. Absent: principals are not told apart. */
  readonly owner?: string
  readonly sessionMs: number
  readonly pollMs: number
  readonly rebalanceMs: number
  readonly joinedAt: number
  /** The first generation of this membership. A command that names an earlier one belongs to an earlier membership of the same name. */
  readonly joinedGeneration: number
  readonly generation: number
  readonly isAway: boolean
  /** A member holds `holding` and `revoking` together; no partition is in both. */
  readonly holding: readonly HeldPartitions[]
  readonly revoking: readonly HeldPartitions[]
  readonly target: Assignment
  readonly targetEpoch: number
}

/** A committed offset. */
export interface OffsetCommitted extends CommittedOffset {
  readonly kind: 'offset'
  readonly group: string
}

/** An offset in a transaction that is not settled. */
export interface OffsetPending extends PendingOffset {
  readonly kind: 'pending'
  readonly group: string
}

/** Offsets of this transaction, and of earlier ones of the same producer id, come too late. */
export interface TransactionSettled {
  readonly kind: 'settled'
  readonly group: string
  readonly producerId: number
  readonly producerEpoch: number
  readonly settledAt: number
}

export type GroupRecord =
  | GroupChanged
  | MemberChanged
  | OffsetCommitted
  | OffsetPending
  | TransactionSettled
  | { readonly kind: 'group-removed'; readonly group: string }
  | { readonly kind: 'member-removed'; readonly group: string; readonly member: string }
  | { readonly kind: 'settled-removed'; readonly group: string; readonly producerId: number }
  | ({ readonly kind: 'offset-removed' | 'pending-removed'; readonly group: string } & Pick<
      CommittedOffset,
      'topicId' | 'partition'
    >)

const { isWhole, isFlag, isText, orNull, optional, oneOf, listOf, objectOf } = storedChecks

const partitions = {
  topicId: (value: unknown) => typeof value === 'string' && isTopicId(value),
  partitions: listOf(isWhole),
}
const isAssignment = listOf(objectOf(partitions))
const isHolding = listOf(objectOf({ ...partitions, since: isWhole }))

const VALUES = {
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
} satisfies Record<string, Checks>

const encoder = new TextEncoder()
const decoder = new TextDecoder('utf-8', { fatal: true })

export const groupRecords = {
  encode(record: GroupRecord): StoredRecord {
    return { key: encoder.encode(keyOf(record)), value: valueOf(record) }
  },

  /** Throws `UnreadableRecord`. */
  decode({ key, value }: StoredRecord): GroupRecord {
    const names = key === null ? [] : decoder.decode(key).split('/')
    const [kind, group, third, fourth] = names
    if (group === undefined || !isName(group)) throw new UnreadableRecord('the key contains no group name')
    if (kind === 'group' && names.length === 2) {
      if (value === null) return { kind: 'group-removed', group }
      return { kind, group, ...parsed<GroupChanged>(kind, value) }
    }
    if (kind === 'member' && names.length === 3 && isName(third)) {
      if (value === null) return { kind: 'member-removed', group, member: third }
      return { kind, group, member: third, ...parsed<MemberChanged>(kind, value) }
    }
    if (kind === 'offset' && names.length === 4 && isTopicId(third) && /^\d{1,9}$/.test(fourth)) {
      const topicId = third
      const partition = Number(fourth)
      if (value === null) return { kind: 'offset-removed', group, topicId, partition }
      // Written out by member, because most records that a start reads are offsets.
      const { nextOffset, leaderEpoch, metadata, committedAt } = parsed<OffsetCommitted>(kind, value)
      return { kind, group, topicId, partition, nextOffset, leaderEpoch, metadata, committedAt }
    }
    if (kind === 'pending' && names.length === 4 && isTopicId(third) && /^\d{1,9}$/.test(fourth)) {
      const place = { group, topicId: third, partition: Number(fourth) }
      if (value === null) return { kind: 'pending-removed', ...place }
      return { kind, ...place, ...parsed<OffsetPending>(kind, value) }
    }
    if (kind === 'settled' && names.length === 3 && /^\d{1,16}$/.test(third)) {
      const producerId = Number(third)
      if (value === null) return { kind: 'settled-removed', group, producerId }
      return { kind, group, producerId, ...parsed<Omit<TransactionSettled, 'producerId'>>(kind, value) }
    }
    throw new UnreadableRecord(`key ${JSON.stringify(names.join('/'))} is not known to this version`)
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

type KeyMembers = 'kind' | 'group' | 'member' | 'topicId' | 'partition'

function parsed<Rec>(kind: keyof typeof VALUES, bytes: Uint8Array): Omit<Rec, KeyMembers> {
  return storedValue(kind, bytes, VALUES[kind]) as Omit<Rec, KeyMembers>
}
