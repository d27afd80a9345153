// Immutable views of groups and their members. An unchanged group or member is the same object in the next view. Views
// exclude committed offsets, so that a commit does not create a new view. The `describe` and `poll` replies return the
// offsets.

import type { TopicId } from '../../../foundation/base/index.ts'

/** Where a group starts reading a partition in which it has no committed offset. */
export type GroupStartPolicy = 'earliest' | 'latest' | 'none'
/** Whether offsets are committed on the consumer's request or before the records are sent. */
export type DeliveryGuarantee = 'at-least-once' | 'at-most-once'
export type Assignor = 'sticky' | 'range' | 'leader'

/** The settings that all members of a group must share. */
export interface GroupSettings {
  readonly from: GroupStartPolicy
  readonly delivery: DeliveryGuarantee
  /**
   * Only records with one of these tags are delivered, or all records if the list is empty. Sorted and without
   * duplicates.
   */
  readonly tags: readonly string[]
  readonly assignor: Assignor
}

/** Partitions of one topic, in ascending order and without duplicates. */
export interface TopicPartitions {
  readonly topicId: TopicId
  readonly partitions: readonly number[]
}

/** A list of partitions per topic, sorted by topic id. Each topic appears once and has at least one partition. */
export type Assignment = readonly TopicPartitions[]

export type GroupStateName =
  /** The group has no members. */
  | 'empty'
  /**
   * The target assignments of the current epoch are not complete yet. For example, the coordinator may be waiting for
   * the group leader to submit an assignment plan.
   */
  | 'assigning'
  /** Some members still have to release or receive partitions. */
  | 'reconciling'
  | 'stable'

export type MemberStateName =
  /** The member must release revoked partitions before it receives new ones. */
  | 'revoking'
  /** The member is waiting for partitions in its target assignment that other members have not released yet. */
  | 'waiting'
  | 'stable'
  /** A static member has left, and its partitions are reserved for its return. */
  | 'away'

export interface MemberView {
  readonly member: string
  /**
   * The member's generation. It changes when the assignment changes or another process takes over the member id. A
   * generation is never reused within a group.
   */
  readonly generation: number
  /** The first generation of this membership. It changes when another process joins under the same member id. */
  readonly joinedGeneration: number
  readonly state: MemberStateName
  /** The partitions that the member owns and that are not being revoked. */
  readonly assignment: Assignment
  /** The partitions that the member must release. It may commit offsets for them until it releases them. */
  readonly revoke: Assignment
  /** The partitions that the member will own when the rebalance completes. */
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
  readonly state: GroupStateName
  /** Incremented when members, subscriptions or topics change. */
  readonly epoch: number
  readonly settings: GroupSettings
  readonly leader: string | null
  readonly members: ReadonlyMap<string, MemberView>
  /** The time at which the group became empty, or null while it has members. */
  readonly emptySince: number | null
  /**
   * The time at which the group was created or an operator last set its offsets. Absent if unknown. After an offset
   * reset, the group may process a record again, and processing may fail again. This time distinguishes the new failure
   * from a failure before the reset.
   */
  readonly begunAt?: number
}

export interface GroupsView {
  readonly groups: ReadonlyMap<string, GroupView>
}
