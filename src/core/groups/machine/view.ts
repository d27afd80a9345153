// The view of groups and their members, which is never changed after it is made. A group or a member that did not change is the same
// object in the next view. Committed offsets are not part of it, so that a commit makes no new view; `describe` and `poll` reply with
// them.

import type { TopicId } from '../../base/index.ts'

/** Where a partition begins that the group never committed. */
export type StartFrom = 'earliest' | 'latest' | 'none'
/** Whether a position is committed when the consumer says so, or before the records are sent. */
export type Delivery = 'at-least-once' | 'at-most-once'
export type Assignor = 'sticky' | 'range' | 'leader'

/** What all members of a group agree on. */
export interface GroupSettings {
  readonly from: StartFrom
  readonly delivery: Delivery
  /** Only records with one of them; none given means all records. Sorted, each once. */
  readonly tags: readonly string[]
  readonly assignor: Assignor
}

/** Partitions of one topic, ascending, each once. */
export interface TopicPartitions {
  readonly topicId: TopicId
  readonly partitions: readonly number[]
}

/** By topic id, each once, none of them empty. */
export type Assignment = readonly TopicPartitions[]

export type GroupStateWord =
  /** No members. */
  | 'empty'
  /** The leader's plan is awaited. */
  | 'assigning'
  /** Some members have yet to drop or to get partitions. */
  | 'reconciling'
  | 'stable'

export type MemberStateWord =
  /** It has to drop partitions before anything else changes for it. */
  | 'revoking'
  /** It gets partitions when others have dropped them. */
  | 'waiting'
  | 'stable'
  /** A static member that left: its partitions wait for its return. */
  | 'away'

export interface MemberView {
  readonly member: string
  /** Changes with the assignment, and when another process takes over; never used twice in a group. */
  readonly generation: number
  /** The first one of this membership: another says that somebody has joined under its name since. */
  readonly joinedGeneration: number
  readonly state: MemberStateWord
  /** What it holds and keeps. */
  readonly assignment: Assignment
  /** What it holds (and may commit) until it has dropped it. */
  readonly revoke: Assignment
  /** What it will hold in the end. */
  readonly target: Assignment
  readonly topics: readonly string[]
  readonly static: string | null
  readonly sessionMs: number
  readonly pollMs: number
  readonly rebalanceMs: number
  readonly joinedAt: number
}

export interface GroupView {
  readonly name: string
  readonly state: GroupStateWord
  /** Counts changes of members, subscriptions and topics. */
  readonly epoch: number
  readonly settings: GroupSettings
  readonly leader: string | null
  readonly members: ReadonlyMap<string, MemberView>
  /** Null while it has members. */
  readonly emptySince: number | null
  /**
   * When the group was made, or an operator last said where it reads. What it reads from then on it may have read before: a record that
   * fails again is given up anew. Absent: that is not known.
   */
  readonly begunAt?: number
}

export interface GroupsView {
  readonly groups: ReadonlyMap<string, GroupView>
}
