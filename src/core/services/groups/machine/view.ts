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

/** Identifies a transaction. No two transactions have the same combination of producer id and epoch. */
export interface GroupTransaction {
  readonly producerId: number
  readonly producerEpoch: number
  /** The partition of `__transactions` that coordinates the transaction. */
  readonly coordinator: number
}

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
  readonly kafka?: KafkaConsumer
  /** The principal that has joined. Present only with `kafka`. */
  readonly owner?: string | undefined
}

/** The details of a member that uses Kafka's consumer protocol. Its topics are `names` and those that match `pattern`. */
export interface KafkaConsumer {
  readonly clientId: string
  readonly clientHost: string
  readonly names: readonly string[]
  /** Empty if there is none. */
  readonly pattern: string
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
  /** Present if the group has had classic members, and has no native ones. Classic members also appear in `members`. */
  readonly classic?: ClassicGroupView
}

/** The progress of a group with classic members. classic/rebalance.ts describes the phases. */
export interface ClassicGeneration {
  readonly phase: 'empty' | 'gathering' | 'joining' | 'syncing' | 'stable'
  /** The timeout of the phase. Unused in `empty` and `stable`. */
  readonly phaseMs: number
  readonly generation: number
  /** The kind of application, such as `consumer` or `connect`. */
  readonly protocolType: string
  /** In `syncing` and `stable`, every member supports `protocol`, and `leader` is a member. */
  readonly protocol: string | null
  readonly leader: string | null
}

export interface ClassicMember {
  readonly member: string
  /** The static membership id, which no other member of the group has. */
  readonly instance: string | null
  /** The id under which the member's assignment is stored. A static member inherits it from its predecessor. */
  readonly assignee: string
  readonly owner?: string | undefined
  readonly clientId: string
  readonly clientHost: string
  readonly sessionMs: number
  readonly rebalanceMs: number
  /** The supported protocols in order of preference, each with opaque metadata in base64. */
  readonly protocols: readonly { readonly name: string; readonly metadata: string }[]
  /** The topics that a consumer's metadata names. */
  readonly topics: readonly string[]
  readonly joinedAt: number
  /** The latest generation that the member has joined. It is ahead of the group's while the member waits for others. */
  readonly generation: number
}

export interface ClassicAssignment {
  readonly member: string
  /** The opaque assignment in base64. */
  readonly bytes: string
  /** The partitions that a consumer's assignment names. */
  readonly partitions: Assignment
}

export interface ClassicGroupView extends ClassicGeneration {
  readonly members: ReadonlyMap<string, ClassicMember>
  /** The assignments of the last completed generation, by `assignee`. */
  readonly assignments: ReadonlyMap<string, ClassicAssignment>
}

export interface GroupsView {
  readonly groups: ReadonlyMap<string, GroupView>
}
