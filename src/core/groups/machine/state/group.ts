// One group as the machine holds it: the latest record of each of its keys. A record is never changed, only replaced, so views and drafts
// may share it.

import type { TopicId } from '../../../base/index.ts'
import { Holding } from './holding.ts'
import { groupView, memberView } from './present.ts'
import type { GroupChanged, MemberChanged, OffsetCommitted, OffsetPending, TransactionSettled } from './records.ts'
import type { GroupView, MemberView } from '../view.ts'

/** A member's record, with what is computed from it when it is first asked for. */
export class Member {
  readonly record: MemberChanged
  #held: Holding | null = null
  #view: MemberView | null = null

  constructor(record: MemberChanged) {
    this.record = record
  }

  /** The partitions in which the member may commit: those it holds, also those it is asked to drop. */
  get held(): Holding {
    this.#held ??= Holding.of(this.record.holding, this.record.revoking)
    return this.#held
  }

  get view(): MemberView {
    this.#view ??= memberView(this.record)
    return this.#view
  }
}

export class Group {
  readonly name: string
  /** Null only while a compacted log is read whose record of the group comes later, or while the rest of a deleted group is removed. */
  record: GroupChanged | null = null
  readonly members = new Map<string, Member>()
  readonly offsets = new Offsets<OffsetCommitted>()
  /** Of transactions that are not settled. */
  readonly pending = new Offsets<OffsetPending>()
  /** The latest transaction that was settled, by producer id, the oldest first. */
  readonly settled = new Map<number, TransactionSettled>()
  #view: GroupView | null = null

  constructor(name: string) {
    this.name = name
  }

  /** Whether nothing is left, so that the machine drops the group. */
  get isNothing(): boolean {
    const { record, members, offsets, pending, settled } = this
    return record === null && members.size + offsets.count + pending.count + settled.size === 0
  }

  get view(): GroupView | null {
    if (this.record !== null) this.#view ??= groupView(this.record, this.members)
    return this.#view
  }

  /** Called when the record of the group or of a member has changed: the next view is made anew. */
  outdate(): void {
    this.#view = null
  }
}

/** Offsets by topic and partition. */
class Offsets<Rec extends OffsetCommitted | OffsetPending> {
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

  /** Of one topic, or of all. */
  *all(topicId?: TopicId): Iterable<Rec> {
    const topics =
      topicId === undefined ? this.#topics.values() : [this.#topics.get(topicId) ?? new Map<number, never>()]
    for (const topic of topics) yield* topic.values()
  }
}
