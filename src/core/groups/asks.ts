// What the edge can ask of consumer groups, and what it is told. How a member stands, what a group refuses and how groups are viewed is
// defined in core/group. A broker adds where positions lie in the logs, and the refusals of a coordinator that cannot be asked.

import type { TopicId } from '../base/index.ts'
import type {
  Asker,
  GroupRefusal,
  GroupTransaction,
  Membership,
  OffsetCommit,
  PendingOffset,
  Settle,
} from './machine/commands.ts'
import type { GroupStateWord, GroupView } from './machine/view.ts'
import type { CoordinatorRefusal } from '../coordinator/index.ts'
import type { FetchStart, FetchRefusal } from '../contracts/index.ts'

/** Every reason for which a call about a group is refused. The edge turns each into a problem, in one table. */
export type GroupsRefusal =
  | GroupRefusal
  | CoordinatorRefusal
  /**
   * Another broker leads the topic, and this one cannot read it for a member. A join is refused before anything is done; a poll
   * says it, after its commit, when the lead has changed since the join.
   */
  | { kind: 'held-elsewhere'; group: string; topic: string }
  /** With `from: none`: no offset was committed in a held partition, so it is not known where to begin. */
  | { kind: 'no-position'; group: string; topicId: TopicId; partition: number }
  /** The group has committed nothing and nobody subscribes for it, so a reset has to name a topic. */
  | { kind: 'nothing-to-reset'; group: string }
  /** A held partition cannot be read; with `from: none` also because the committed position is not in its log any more. */
  | { kind: 'unreadable'; refusal: FetchRefusal }

/** A call of a member. Its generation is checked when given. */
export interface MemberAsk extends Asker {
  group: string
  member: string
  generation: number | null
}

/** A group as the list of groups shows it. */
export interface GroupSummary {
  readonly group: string
  readonly state: GroupStateWord
  readonly members: number
}

/** Where a group stands in one partition. */
export interface GroupPlace {
  readonly topic: string
  readonly topicId: TopicId
  readonly partition: number
  /** The member that holds it, or is asked to drop it. */
  readonly member: string | null
  /** Null: the group never committed there, and there is no lag. */
  readonly nextOffset: number | null
  readonly metadata: string | null
  readonly committedAt: number | null
  /** What is committed instead if its transaction is. */
  readonly pending: PendingOffset | null
  /** Null, as the high watermark: this broker does not know it at present, because another leads the partition. */
  readonly logStartOffset: number | null
  readonly highWatermark: number | null
  /** Records between the place and the high watermark; null where one of them is not known. */
  readonly lag: number | null
}

/** A group with where it stands. */
export interface DescribedGroup {
  readonly group: GroupView
  /** All partitions that it subscribes, holds or has committed, by topic name, then partition. */
  readonly places: readonly GroupPlace[]
}

/** Where a reset goes. An offset is only allowed for a single partition. */
export type ResetTo = Exclude<FetchStart, { kind: 'cursor' }>

/** A reset of the offsets of a group. */
export interface ResetAsk {
  group: string
  to: ResetTo
  /** Null: all partitions the group subscribes or has committed. An offset beyond either end of a log is brought inside. */
  only: readonly { readonly topicId: TopicId; readonly partitions: readonly number[] | null }[] | null
  /** Of all partitions, those of these topics. Absent: of every topic. */
  isMeant?: (topic: string) => boolean
  dryRun: boolean
}

/** The offset of a partition before a reset, and after it. */
export interface ResetPlace {
  readonly topic: string
  readonly topicId: TopicId
  readonly partition: number
  readonly before: number | null
  readonly nextOffset: number
  readonly leaderEpoch: number | null
}

/** A commit of offsets. */
export interface CommitAsk extends Asker {
  group: string
  /** Null: an operator commits, which takes a group without members. */
  member: string | null
  generation: number | null
  offsets: readonly OffsetCommit[]
}

/** Offsets that are to be committed with a transaction: checked as a commit is, and pending until `settle`. */
export interface HoldAsk extends CommitAsk {
  transaction: GroupTransaction
}

/** The decision of a transaction, for one group. */
export type SettleAsk = Omit<Settle, 'kind'>

/** How a member stands, or why that is not told. */
export type Standing = Membership | GroupsRefusal
