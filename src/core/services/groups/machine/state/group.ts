// The in-memory state of one group, which is the latest record for each of its keys. Records are immutable, so views
// and drafts can share them.

import { type TopicId, limits } from '../../../../foundation/base/index.ts'
import { OwnedPartitions } from './owned-partitions.ts'
import { buildGroupView, buildMemberView, withClassicMembers } from './build-views.ts'
import type { ClassicMemberRecord, ClassicPlanRecord } from './classic-records.ts'
import type {
  GroupLosses,
  GroupStateRecord,
  MemberStateRecord,
  CommittedOffsetRecord,
  PendingOffsetRecord,
  SettledTransactionRecord,
} from './records.ts'
import type { GroupView, MemberView } from '../view.ts'

/** A member's record with lazily computed derived values. */
export class GroupMemberState {
  readonly record: MemberStateRecord
  #ownedPartitions: OwnedPartitions | null = null
  #view: MemberView | null = null

  constructor(record: MemberStateRecord) {
    this.record = record
  }

  /**
   * The partitions for which the member may commit offsets. These are all partitions that it owns, including those
   * being revoked.
   */
  get ownedPartitions(): OwnedPartitions {
    this.#ownedPartitions ??= OwnedPartitions.of(this.record.holding, this.record.revoking)
    return this.#ownedPartitions
  }

  get view(): MemberView {
    this.#view ??= buildMemberView(this.record)
    return this.#view
  }
}

export class ConsumerGroupState {
  readonly name: string
  /**
   * The group record. It is null in two cases: the replay of a compacted log has not reached it yet, or the group was
   * deleted and its remaining state is being removed.
   */
  record: GroupStateRecord | null = null
  /** The native members. After each decision, either this map or `classicMembers` is empty. */
  readonly members = new Map<string, GroupMemberState>()
  readonly classicMembers = new Map<string, ClassicMemberRecord>()
  classicPlan: ClassicPlanRecord | null = null
  readonly offsets = new Offsets<CommittedOffsetRecord>()
  /** The pending offsets of transactions whose outcome has not been applied to the group yet. */
  readonly pending = new Offsets<PendingOffsetRecord>()
  /** For each producer id, the latest transaction whose outcome has been applied to the group. Ordered oldest first. */
  readonly settled = new Map<number, SettledTransactionRecord>()
  losses: GroupLosses | null = null
  #view: GroupView | null = null

  constructor(name: string) {
    this.name = name
  }

  get memberCount(): number {
    return this.members.size + this.classicMembers.size
  }

  /** Whether the group has no state left and can be removed from the state machine. */
  get hasNoState(): boolean {
    const { record, classicPlan, memberCount, offsets, pending, settled } = this
    if (record !== null || classicPlan !== null || this.losses !== null) return false
    return memberCount + offsets.count + pending.count + settled.size === 0
  }

  /** Returns the time of the last leave or commit if the group is idle (see `GROUP_IDLE_MS`), and null otherwise. */
  idleSince(now: number): number | null {
    let usedAt = this.record?.emptySince ?? now
    if (this.memberCount + this.pending.count > 0 || now - usedAt < limits.GROUP_IDLE_MS) return null
    for (const { committedAt } of this.offsets.all()) usedAt = Math.max(usedAt, committedAt)
    return now - usedAt < limits.GROUP_IDLE_MS ? null : usedAt
  }

  get view(): GroupView | null {
    if (this.record === null || this.#view !== null) return this.#view
    const { classic } = this.record
    this.#view = buildGroupView(this.record, this.members)
    if (classic !== undefined && this.members.size === 0)
      this.#view = withClassicMembers(this.#view, classic, this.classicMembers, this.classicPlan?.assignments ?? [])
    return this.#view
  }

  /** Invalidates the cached view after the group record or a member record has changed. */
  invalidateView(): void {
    this.#view = null
  }
}

/** Stores offset records by topic and partition. */
class Offsets<Rec extends CommittedOffsetRecord | PendingOffsetRecord> {
  readonly #topics = new Map<TopicId, Map<number, Rec>>()
  #count = 0

  get count(): number {
    return this.#count
  }

  get(topicId: TopicId, partition: number): Rec | null {
    return this.#topics.get(topicId)?.get(partition) ?? null
  }

  has(topicId: TopicId): boolean {
    return this.#topics.has(topicId)
  }

  put(record: Rec): void {
    let topic = this.#topics.get(record.topicId)
    if (topic === undefined) {
      topic = new Map()
      this.#topics.set(record.topicId, topic)
    }
    const before = topic.size
    topic.set(record.partition, record)
    this.#count += topic.size - before
  }

  remove(topicId: TopicId, partition: number): void {
    const topic = this.#topics.get(topicId)
    if (topic === undefined || !topic.delete(partition)) return
    this.#count--
    if (topic.size === 0) this.#topics.delete(topicId)
  }

  topicIds(): Iterable<TopicId> {
    return this.#topics.keys()
  }

  /** Yields the offsets of one topic, or of all topics if `topicId` is omitted. */
  *all(topicId?: TopicId): Iterable<Rec> {
    const topics =
      topicId === undefined ? this.#topics.values() : [this.#topics.get(topicId) ?? new Map<number, never>()]
    for (const topic of topics) yield* topic.values()
  }
}
