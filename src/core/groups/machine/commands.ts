// The commands of the group machine, and every reply there is. Refusals are values of the same closed union. They carry the numbers that a
// client needs to go on, and mean that nothing was changed; a bad plan is the one exception.
//
// Topics are named where people name them (in a subscription or a plan) and identified by their id everywhere else, because a topic that
// is deleted and made again is another topic.

import type { TopicId } from '../../base/index.ts'
import type { Assignment, GroupSettings, GroupView, MemberView } from './view.ts'

export interface OffsetCommit {
  readonly topicId: TopicId
  readonly partition: number
  /** The offset of the record to go on with. */
  readonly nextOffset: number
  /** The leader epoch of the record before it, where the consumer knows it. */
  readonly leaderEpoch?: number | null
  readonly metadata?: string | null
  /**
   * In a transaction: the first offset that was read. It is refused where somebody has committed more since; without it where that goes
   * beyond `nextOffset`.
   */
  readonly from?: number | null
}

/** An offset as the group keeps it. */
export interface CommittedOffset {
  readonly topicId: TopicId
  readonly partition: number
  readonly nextOffset: number
  readonly leaderEpoch: number | null
  readonly metadata: string | null
  readonly committedAt: number
}

/** Each transaction has a producer id and epoch of its own, for good. */
export interface GroupTransaction {
  readonly producerId: number
  readonly producerEpoch: number
  /** The partition of `__transactions` that coordinates it. */
  readonly coordinator: number
}

/** An offset that is committed if its transaction is. Until then nobody knows where the group goes on in the partition. */
export interface PendingOffset {
  readonly topicId: TopicId
  readonly partition: number
  readonly nextOffset: number
  readonly leaderEpoch: number | null
  readonly metadata: string | null
  readonly heldAt: number
  /** The generation since which the member that read the records has the partition. Null: it was no member. */
  readonly since: number | null
  readonly transaction: GroupTransaction
}

/** A partition of a member that cannot be read yet, because a transaction has offsets pending there. */
export interface UndecidedPlace {
  readonly topicId: TopicId
  readonly partition: number
  readonly transaction: GroupTransaction
  /** The member itself held them, and is to end the transaction. Otherwise it was somebody who had the partition before. */
  readonly isOwn: boolean
}

/**
 * Where a held partition is read from. `nextOffset` is null where the group never committed: `from: none` refuses to read there, and the
 * other two start at the first record, because `latest` commits the ends of a topic when the topic is first subscribed.
 */
export interface HeldPosition {
  readonly topicId: TopicId
  readonly partition: number
  readonly nextOffset: number | null
  /** The leader epoch of the record before `nextOffset`; null where the commit did not say. */
  readonly leaderEpoch: number | null
}

/** Who asks for a member, where principals are told apart: a member belongs to the one that joined it. Absent: not checked. */
export interface Asker {
  readonly by?: string
}

// --- commands ----------------------------------------------------------------------------------------------------------

/** A member joins. The same command again changes nothing; one that asks for something else takes the place of the first. */
export interface Join extends Partial<GroupSettings>, Asker {
  kind: 'join'
  group: string
  /** Chosen by the client. */
  member: string
  /** By name. A topic that does not exist is taken up when it is created. */
  topics: readonly string[]
  /** The member is removed when it gives no sign of life for this long. */
  sessionMs?: number
  /** It is also removed when it neither polls nor commits for this long, while it has records that it has not committed. */
  pollMs?: number
  /** It is also removed when it has not dropped what it was asked to drop after this long. */
  rebalanceMs?: number
  /**
   * The name of a place that outlives the member. A member that joins with it later, under any member id, takes over the assignment, and
   * the earlier one is no member any more. Leaving keeps the place for the session.
   */
  static?: string
  /** Asked by another process than the member was until now: that one is fenced. A repeat gives another generation. */
  takeOver?: boolean
  /** For `from: latest`: the ends of partitions that other brokers lead, by `<topic id>/<partition>`. */
  ends?: ReadonlyMap<string, PartitionEnd>
}

/** Where a partition ends for consumers. */
export interface PartitionEnd {
  readonly nextOffset: number
  readonly leaderEpoch: number | null
}

/** A sign of life without a poll. */
export interface Heartbeat extends Asker {
  kind: 'heartbeat'
  group: string
  member: string
  /** Null: not checked. */
  generation: number | null
  /**
   * The part of its assignment at that generation that it has not dropped, whether it has begun to read there or not. What it was asked to
   * drop and does not name has been dropped. Null: it does not say.
   */
  owned: Assignment | null
  /** The answer may be held back for this long, and the session begins with the answer. `touch` says that it has gone out earlier. */
  waitMs: number
}

/** A member asks for records: it is alive, commits what it is done with, has dropped what it was to drop, and is told its positions. */
export interface Poll extends Asker {
  kind: 'poll'
  group: string
  member: string
  /** Null: not checked. */
  generation: number | null
  /** Only these offsets are committed. One below what is committed already is a late repeat and changes nothing. */
  commit: readonly OffsetCommit[]
  /** As in a heartbeat. Left out, it is nothing: a member that polls one call after another works on nothing during a poll. */
  owned?: Assignment
  /** What is read will belong to this transaction, so the member goes on behind the offsets that are pending in it. */
  transaction?: GroupTransaction
  waitMs: number
}

/** An answer that was held back has gone out, or its client has gone. The session begins now. */
export interface Touch {
  kind: 'touch'
  group: string
  member: string
}

/** A member leaves, or gives its static place up for the session. */
export interface Leave extends Asker {
  kind: 'leave'
  group: string
  member: string
  /** Absent: not checked. Another process may have joined under the name since. */
  generation?: number
}

/**
 * Commits offsets, forward or back: for a member in partitions that it holds, or for an operator (null) while the group has no members.
 */
export interface Commit extends Asker {
  kind: 'commit'
  group: string
  member: string | null
  /** Null: not checked. */
  generation: number | null
  offsets: readonly OffsetCommit[]
  /** The offsets are pending until this transaction is settled, which may replace them by higher ones. Absent: they are committed now. */
  transaction?: GroupTransaction
}

/** The transaction is decided: what it has pending in the group is committed, or dropped. It may have nothing pending, or no more. */
export interface Settle {
  kind: 'settle'
  group: string
  producerId: number
  producerEpoch: number
  isCommitted: boolean
}

/** What one partition contributes to an answer. */
export interface OffsetClaim extends OffsetCommit {
  /** The offset of the first record to be sent. */
  readonly from: number
}

/**
 * Commits what is about to be sent, for at-most-once delivery. Of two polls that read the same records one gets them, the other is fenced.
 */
export interface ClaimOffsets {
  kind: 'claim-offsets'
  group: string
  member: string
  /** Null: not checked. */
  generation: number | null
  claims: readonly OffsetClaim[]
}

/** The part of one member in a plan. */
export interface PlannedMember {
  readonly member: string
  readonly partitions: readonly { readonly topic: string; readonly partitions: readonly number[] }[]
}

/** The division that the member named leader has made of a `PlanRequest`. */
export interface PutPlan extends Asker {
  kind: 'put-plan'
  group: string
  member: string
  epoch: number
  plan: readonly PlannedMember[]
}

/** Deletes a group and its offsets. After the reply `deleting` it has to be submitted again. */
export interface DeleteGroup {
  kind: 'delete-group'
  group: string
}

/** Deletes the offsets of a topic that no member subscribes. The topic is then read as if the group had never committed there. */
export interface DeleteOffsets {
  kind: 'delete-offsets'
  group: string
  topicId: TopicId
  /** Null: all partitions. */
  partition: number | null
}

/**
 * Brings a group in line with the topics there are: submitted for each group after a load, and for subscribers of a topic that changed.
 */
export interface Refresh {
  kind: 'refresh'
  group: string
}

/** Reads a group with its offsets. */
export interface Describe {
  kind: 'describe'
  group: string
}

/** The commands of timers. Each checks whether its reason still holds. */
export type GroupTimer =
  | { kind: 'session-expired'; group: string; member: string }
  | { kind: 'poll-expired'; group: string; member: string }
  | { kind: 'rebalance-expired'; group: string; member: string }
  | { kind: 'plan-expired'; group: string; epoch: number }
  | { kind: 'offsets-expired'; group: string }

export type GroupCommand =
  | Join
  | Heartbeat
  | Poll
  | Touch
  | Leave
  | Commit
  | Settle
  | ClaimOffsets
  | PutPlan
  | DeleteGroup
  | DeleteOffsets
  | Refresh
  | Describe
  | GroupTimer

// --- replies -----------------------------------------------------------------------------------------------------------

/** What the member named leader is asked to divide: all partitions of all subscribed topics. */
export interface PlanRequest {
  readonly epoch: number
  readonly members: readonly { readonly member: string; readonly topics: readonly string[] }[]
  readonly partitions: readonly { readonly topic: string; readonly partitions: readonly number[] }[]
}

/** How a member stands after its command. */
export interface Membership {
  readonly group: string
  readonly settings: GroupSettings
  /** Its generation and state, what it holds, and what it has to drop. */
  readonly member: MemberView
  /** The member that makes the plan; null unless the assignor is `leader`. */
  readonly leader: string | null
  /** What to divide; only for the leader, and only while its plan is awaited. */
  readonly plan: PlanRequest | null
}

export type GroupReply =
  | ({ kind: 'joined' } & Membership)
  | ({ kind: 'alive' } & Membership)
  /** Each assigned partition is in one of the lists: in `positions` with the offset that is committed. */
  | ({
      kind: 'polled'
      positions: readonly HeldPosition[]
      undecided: readonly UndecidedPlace[]
    } & Membership)
  | { kind: 'touched' }
  | { kind: 'left' }
  | { kind: 'committed' }
  /** The offsets are pending in their transaction. */
  | { kind: 'held' }
  | { kind: 'settled' }
  | { kind: 'claimed' }
  /** The ends of some topics are committed now. The same join has to be submitted again for the rest, which do not fit one decision. */
  | { kind: 'pinning' }
  | { kind: 'planned'; epoch: number }
  | { kind: 'deleted' }
  | { kind: 'deleting'; offsetsLeft: number }
  /** `count` are deleted. While some are left, because one decision takes a limited number, it has to be submitted again. */
  | { kind: 'offsets-deleted'; count: number; offsetsLeft: number }
  | { kind: 'refreshed' }
  | {
      kind: 'described'
      group: GroupView
      offsets: readonly CommittedOffset[]
      pending: readonly PendingOffset[]
    }
  | { kind: 'timed' }
  | GroupRefusal

export interface SettingDifference {
  readonly field: keyof GroupSettings
  readonly given: unknown
  readonly existing: unknown
}

export type PlanFault =
  | { kind: 'unknown-member'; member: string }
  | { kind: 'unknown-partition'; topic: string; partition: number }
  | { kind: 'not-subscribed'; member: string; topic: string }
  | { kind: 'doubled'; topic: string; partition: number }
  | { kind: 'missing'; topic: string; partition: number }

export interface FencedMember {
  readonly kind: 'fenced'
  readonly group: string
  readonly member: string
  readonly generation: number
  readonly currentGeneration: number
  readonly isReplaced?: true
}

export type GroupRefusal =
  | { kind: 'unknown-group'; group: string }
  /** It never joined, has left, was silent for too long, or its static place was taken. It has to join. */
  | { kind: 'unknown-member'; group: string; member: string }
  /** Another principal joined it. */
  | { kind: 'foreign-member'; group: string; member: string }
  /**
   * It is a member, but the command is of an earlier generation. It has to join again and go on with what that reply says. `isReplaced`:
   * the generation is of an earlier membership, and somebody has joined under its name since.
   */
  | FencedMember
  | { kind: 'not-held'; group: string; member: string; topicId: TopicId; partition: number }
  | { kind: 'foreign-topic'; group: string; topicId: TopicId }
  /** `from: latest` cannot commit the ends of a topic, because some partitions are not open yet. The join has to be repeated later. */
  | { kind: 'topic-opening'; group: string; topic: string }
  /** The offset is no whole number from 0 on, or the leader epoch is none. */
  | { kind: 'invalid-offset'; topicId: TopicId; partition: number; nextOffset: number; leaderEpoch: number | null }
  | { kind: 'unknown-partition'; topicId: TopicId; partition: number }
  | { kind: 'beyond-end'; topicId: TopicId; partition: number; nextOffset: number; endOffset: number }
  | { kind: 'metadata-too-large'; bytes: number; bytesMax: number }
  | { kind: 'too-many-offsets'; given: number; offsetsMax: number }
  /** The offsets come late: their transaction, or a later one of its producer id, has been settled in the group. */
  | { kind: 'offsets-settled'; group: string; producerId: number; producerEpoch: number }
  /** Others have committed what was read, too: `nextOffset` is where the group stands. */
  | { kind: 'offsets-moved'; group: string; topicId: TopicId; partition: number; nextOffset: number }
  /** Another transaction is not decided that has an offset pending there. Where the group goes on is known when it is. */
  | { kind: 'offsets-pending'; group: string; topicId: TopicId; partition: number; transaction: GroupTransaction }
  | { kind: 'group-differs'; group: string; differences: readonly SettingDifference[] }
  | { kind: 'too-many-members'; group: string; membersMax: number }
  | { kind: 'too-many-groups'; groupsMax: number }
  | { kind: 'invalid-name'; field: 'group' | 'member' | 'topics' | 'static'; name: string }
  | { kind: 'out-of-bounds'; field: GroupBound; given: number; min: number; max: number }
  | { kind: 'not-leader-member'; group: string; member: string; leader: string | null }
  | { kind: 'stale-plan'; group: string; epoch: number; currentEpoch: number }
  /** The one refusal that changes something: the sticky assignor has divided the partitions of this epoch instead. */
  | { kind: 'invalid-plan'; group: string; epoch: number; fault: PlanFault }
  | { kind: 'group-not-empty'; group: string; members: number }
  /** Members subscribe the topic whose offsets were to be deleted. */
  | { kind: 'topic-subscribed'; group: string; topicId: TopicId; members: number }

/** The bounded fields of a join. `topics` and `tags` are bounded in number. */
export type GroupBound = 'topics' | 'tags' | 'sessionMs' | 'pollMs' | 'rebalanceMs'
