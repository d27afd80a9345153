// How far groups are behind, for the metrics of this broker. It is measured when a page of metrics is asked for, in steps that let
// requests in between, so that a broker whose metrics are not read spends nothing on it.
//
// Names of groups are made by clients, so only so many are tracked by name: those that were used last. How many have no name is told
// beside them, and the total is over all groups.

import { Slices, type TopicId } from '../base/index.ts'
import type { CommittedOffset } from './machine/commands.ts'
import type { Clock } from '../ports/index.ts'
import type { FetchRefusal } from '../contracts/index.ts'
import type { TopicRoutes } from '../replicas/index.ts'
import type { ConsumerEnd } from './ends.ts'
import { lagOf } from './places.ts'
import type { AgedUnread, Unread } from '../fetch/index.ts'

/** A tracked group gives way to another one when it was silent for this long. */
const SILENT_MS = 10 * 60_000
/** One group may have committed in any number of topics. */
const TOPIC_LAGS_MAX = 500
/** Partitions whose leaders are asked for one page, and how many of them at once. */
const ENDS_MAX = 1_000
const ENDS_AT_ONCE = 64
/** Places of groups that are behind for which it is told since when. */
const UNREAD_MAX = 1_000
/** What was measured is good for so long to whoever does not need it to the moment. */
const FRESH_MS = 2_000

export interface TopicLag {
  readonly group: string
  readonly topic: string
  readonly records: number
}

/** All topics of a group together. */
export interface GroupBehind {
  readonly topics: number
  readonly records: number
}

/** What each group of one coordinator has committed. */
export interface CommittedGroups {
  committed(): Iterable<{ readonly group: string; readonly offsets: Iterable<CommittedOffset> }>
}

/** A partition that another broker leads, and how far groups have read it. */
interface CommittedElsewhere {
  readonly topicId: TopicId
  readonly partition: number
  readonly groups: Pick<Unread, 'group' | 'nextOffset' | 'committedAt'>[]
}

export interface GroupLagContext {
  readonly routes: TopicRoutes
  coordinators(): Iterable<CommittedGroups>
  /** Where a partition ends that another broker leads. */
  endOf(topicId: TopicId, partition: number): Promise<Pick<ConsumerEnd, 'logStartOffset' | 'visibleEnd'> | FetchRefusal>
  /** Since when there was something to read. */
  agesOf(unread: readonly Unread[]): Promise<readonly AgedUnread[]>
  readonly clock: Clock
  /** Monotonic. */
  nowMs(): number
  /** How many groups have series of their own. */
  readonly namesMax: number
}

export class GroupLag {
  readonly #context: GroupLagContext
  /** When each tracked group was last used, the one that was silent for longest first. */
  readonly #usedAtMs = new Map<string, number>()
  #measuring: Promise<void> | null = null
  #lags: readonly TopicLag[] = []
  #totalRecords = 0
  #untrackedLags = 0
  #unmeasured = 0
  #byGroup: ReadonlyMap<string, GroupBehind> = new Map()
  #unread: readonly AgedUnread[] = []
  #measuredAtMs = Number.NEGATIVE_INFINITY

  constructor(context: GroupLagContext) {
    this.#context = context
  }

  /** Of tracked groups, as last measured. */
  get lags(): readonly TopicLag[] {
    return this.#lags
  }

  /** Of all groups, as last measured. */
  get totalRecords(): number {
    return this.#totalRecords
  }

  /** Pairs of a tracked group and a topic that were left out of `lags`, as last measured. */
  get untrackedLags(): number {
    return this.#untrackedLags
  }

  /** Committed offsets in partitions that other brokers lead, beyond those whose leaders are asked, as last measured. */
  get unmeasured(): number {
    return this.#unmeasured
  }

  /** How far any group is behind that has committed something, as last measured. */
  of(group: string): GroupBehind | null {
    return this.#byGroup.get(group) ?? null
  }

  /** Where groups are behind and since when, as last measured: some places, where there are very many. */
  get unread(): readonly AgedUnread[] {
    return this.#unread
  }

  isTracked(group: string): boolean {
    return this.#usedAtMs.has(group)
  }

  /** The group was loaded, or one of its members or an operator has asked for something. */
  used(group: string): void {
    const nowMs = this.#context.nowMs()
    if (!this.#usedAtMs.delete(group) && !this.#hasRoom(nowMs)) return
    this.#usedAtMs.set(group, nowMs)
  }

  removed(group: string): void {
    this.#usedAtMs.delete(group)
  }

  /** Measures unless that was done a moment ago. */
  async refresh(): Promise<void> {
    if (this.#context.nowMs() - this.#measuredAtMs > FRESH_MS) await this.measure()
  }

  /** Calls that come while it is measured share the result. */
  measure(): Promise<void> {
    this.#measuring ??= this.#measure().finally(() => {
      this.#measuring = null
    })
    return this.#measuring
  }

  #hasRoom(nowMs: number): boolean {
    const { namesMax } = this.#context
    if (this.#usedAtMs.size < namesMax) return true
    for (const [silent, atMs] of this.#usedAtMs) {
      if (nowMs - atMs < SILENT_MS) return false
      this.#usedAtMs.delete(silent)
      return true
    }
    return false
  }

  async #measure(): Promise<void> {
    const sums = new LagSums()
    const elsewhere = new Map<string, CommittedElsewhere>()
    let unmeasured = 0
    const slices = new Slices(this.#context.clock)
    for (const coordinator of this.#context.coordinators()) {
      for (const { group, offsets } of coordinator.committed()) {
        for (const offset of offsets) {
          const { topicId, partition } = offset
          const replica = this.#context.routes.route(topicId)?.replica(partition) ?? null
          if (replica !== null && !replica.isEndUnknown) sums.add({ ...offset, group }, lagOf(replica, offset))
          else if (!this.#note(elsewhere, group, offset)) unmeasured++
          const turn = slices.pause()
          if (turn !== undefined) await turn
        }
      }
    }
    await this.#addElsewhere(elsewhere, sums)
    this.#unread = await this.#context.agesOf(sums.unread)
    await this.#publish(sums, slices)
    this.#unmeasured = unmeasured
    this.#measuredAtMs = this.#context.nowMs()
  }

  /** False: the partition is not asked for, as there are too many. */
  #note(
    elsewhere: Map<string, CommittedElsewhere>,
    group: string,
    { topicId, partition, nextOffset, committedAt }: CommittedOffset,
  ): boolean {
    if (this.#context.routes.image.topicById(topicId) === null) return true
    const key = `${topicId}/${partition}`
    const known = elsewhere.get(key)
    if (known === undefined && elsewhere.size >= ENDS_MAX) return false
    const groups = known?.groups ?? []
    groups.push({ group, nextOffset, committedAt })
    if (known === undefined) elsewhere.set(key, { topicId, partition, groups })
    return true
  }

  /** Each partition is asked for once, whichever groups have committed there. A leader that does not answer has no lag. */
  async #addElsewhere(elsewhere: ReadonlyMap<string, CommittedElsewhere>, sums: LagSums): Promise<void> {
    const partitions = [...elsewhere.values()]
    for (let at = 0; at < partitions.length; at += ENDS_AT_ONCE) {
      const asked = partitions.slice(at, at + ENDS_AT_ONCE).map(async ({ topicId, partition, groups }) => {
        const end = await this.#context.endOf(topicId, partition)
        if ('kind' in end) return
        const { visibleEnd, logStartOffset } = end
        for (const at of groups) {
          const records = Math.max(0, visibleEnd - Math.max(at.nextOffset, logStartOffset))
          sums.add({ ...at, topicId, partition }, records)
        }
      })
      await Promise.all(asked)
    }
  }

  async #publish({ byGroup }: LagSums, slices: Slices): Promise<void> {
    const lags: TopicLag[] = []
    const behind = new Map<string, GroupBehind>()
    let totalRecords = 0
    let untrackedLags = 0
    for (const [group, byTopic] of byGroup) {
      await slices.pause()
      const records = byTopic.values().reduce((sum, one) => sum + one, 0)
      behind.set(group, { topics: byTopic.size, records })
      totalRecords += records
      if (!this.isTracked(group)) continue
      for (const [topicId, ofTopic] of byTopic) {
        const topic = this.#context.routes.image.topicById(topicId)?.name
        if (topic === undefined) continue
        if (lags.length < TOPIC_LAGS_MAX) lags.push({ group, topic, records: ofTopic })
        else untrackedLags++
      }
    }
    this.#totalRecords = totalRecords
    this.#untrackedLags = untrackedLags
    this.#lags = lags
    this.#byGroup = behind
  }
}

class LagSums {
  readonly byGroup = new Map<string, Map<TopicId, number>>()

  readonly unread: Unread[] = []

  add(place: Unread, records: number): void {
    const { group, topicId } = place
    if (records > 0 && this.unread.length < UNREAD_MAX) this.unread.push(place)
    let byTopic = this.byGroup.get(group)
    if (byTopic === undefined) this.byGroup.set(group, (byTopic = new Map()))
    byTopic.set(topicId, (byTopic.get(topicId) ?? 0) + records)
  }
}
