// Request and response types of the consumer group service. The group state machine defines membership, group errors
// and views. This file adds log positions and the errors of an unavailable coordinator.

import type { TopicId } from '../../foundation/base/index.ts'
import type {
  CallerIdentity,
  GroupRefusal,
  GroupTransaction,
  Membership,
  OffsetCommit,
  PendingOffset,
  ResolvePendingOffsetsCommand,
} from './machine/commands.ts'
import type { GroupStateName, GroupView } from './machine/view.ts'
import type { CoordinatorRefusal } from '../coordinator/index.ts'
import type { FetchStart, FetchRefusal } from '../../data/contracts/index.ts'
import type { GroupLosses } from './machine/state/records.ts'

/** All errors that a group request can return. The edge maps each to a problem response in one table. */
export type GroupServiceRefusal =
  | GroupRefusal
  | CoordinatorRefusal
  /** The member uses `from: none`, and an assigned partition has no committed offset to start from. */
  | { kind: 'no-position'; group: string; topicId: TopicId; partition: number }
  /** The group has no committed offsets and no subscriptions, so the reset must name a topic. */
  | { kind: 'nothing-to-reset'; group: string }
  /**
   * An assigned partition cannot be read. With `from: none`, this includes a committed offset that is no longer in the
   * log.
   */
  | { kind: 'unreadable'; refusal: FetchRefusal }

/** A request from a group member. The generation is validated unless it is null. */
export interface GroupMemberRequest extends CallerIdentity {
  group: string
  member: string
  generation: number | null
}

/** One entry in the list of groups. */
export interface GroupSummary {
  readonly group: string
  readonly state: GroupStateName
  readonly members: number
}

/** The position and lag of a group in one partition. */
export interface GroupPartitionPosition {
  readonly topic: string
  readonly topicId: TopicId
  readonly partition: number
  /** The member that owns the partition. It is also set while the partition is being revoked from that member. */
  readonly member: string | null
  /** The committed offset, or null if the group has never committed in this partition. */
  readonly nextOffset: number | null
  readonly metadata: string | null
  readonly committedAt: number | null
  /** A partition of an earlier set that the group must finish before it reads this one. */
  readonly waitingFor?: number
  /** An offset that replaces the committed one if its transaction commits. */
  readonly pending: PendingOffset | null
  /**
   * The partition's log start offset. This field and `highWatermark` are null if another broker leads the partition and
   * its offsets are currently unavailable.
   */
  readonly logStartOffset: number | null
  readonly highWatermark: number | null
  /** The offset after the last record that consumers can read, or null if it is unknown. */
  readonly visibleEnd: number | null
  /**
   * Number of records that the group has yet to read. Null if the end of the partition is unknown, or if a group with
   * `from: none` has no committed offset.
   */
  readonly lag: number | null
  /** Whether `lag` is an upper bound. */
  readonly isEstimate: boolean
}

/** A group together with its position in each partition. */
export interface DescribedGroup {
  readonly losses?: GroupLosses | null
  readonly group: GroupView
  /**
   * Every partition that the group subscribes to, owns or has a committed offset for. Sorted by topic name and
   * partition.
   */
  readonly places: readonly GroupPartitionPosition[]
}

/** The target of an offset reset. An explicit offset is allowed only for a single partition. */
export type OffsetResetTarget = Exclude<FetchStart, { kind: 'cursor' }>

/** A request to reset the committed offsets of a group. */
export interface OffsetResetRequest {
  group: string
  to: OffsetResetTarget
  /**
   * The partitions to reset. Null selects every partition that the group subscribes to or has a committed offset for.
   * Out-of-range offsets are clamped to the log's offset range.
   */
  only: readonly { readonly topicId: TopicId; readonly partitions: readonly number[] | null }[] | null
  /** Selects the topics to reset if `only` is null. By default, every topic is selected. */
  isMeant?: (topic: string) => boolean
  /** Whether to create the group if it does not exist. */
  create?: boolean
  dryRun: boolean
}

/** The offset of a partition before and after a reset. */
export interface PartitionResetResult {
  readonly topic: string
  readonly topicId: TopicId
  readonly partition: number
  readonly before: number | null
  readonly nextOffset: number
  readonly leaderEpoch: number | null
}

/** A request to commit group offsets. */
export interface OffsetCommitRequest extends CallerIdentity {
  group: string
  /** Null for an operator's commit, which requires a group without members. */
  member: string | null
  generation: number | null
  offsets: readonly OffsetCommit[]
}

/**
 * A request to commit offsets in a transaction. The offsets are validated as in a normal commit and stay pending until
 * `settle` is called.
 */
export interface TransactionalOffsetCommitRequest extends OffsetCommitRequest {
  transaction: GroupTransaction
}

/** A request to apply the outcome of a transaction to the pending offsets of one group. */
export type ResolvePendingOffsetsRequest = Omit<ResolvePendingOffsetsCommand, 'kind'>

/** The current membership of a member, or the error that prevented reading it. */
export type MembershipResult = Membership | GroupServiceRefusal
