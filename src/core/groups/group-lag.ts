// Measures consumer group lag for this broker's metrics. Lag is measured on demand, so it costs nothing unless metrics
// are read, and the measurement yields to the event loop between steps.
//
// Clients choose group names, so only a limited number of recently used groups get their own series. The number of
// untracked groups is reported separately, and the total covers all groups.

import { Slices, type TopicId } from '../base/index.ts'
import type { CommittedOffset } from './machine/commands.ts'
import type { Clock } from '../ports/index.ts'
import type { FetchRefusal } from '../contracts/index.ts'
import type { TopicRoutes } from '../replicas/index.ts'
import type { ConsumerEnd } from './ends.ts'
import { lagOf } from './places.ts'
import type { AgedUnread, Unread } from '../fetch/index.ts'

/** Idle time after which a tracked group may be evicted in favour of another. */
const SILENT_MS = 10 * 60_000
/** Maximum number of per-topic lag series, because a group can commit in any number of topics. */
const TOPIC_LAGS_MAX = 500
/** Maximum number of remote partitions queried per measurement. The next constant limits the concurrency. */
const ENDS_MAX = 1_000
const ENDS_AT_ONCE = 64
/** Maximum number of lagging group partitions for which the age of the lag is reported. */
const UNREAD_MAX = 1_000
/** How long `refresh` reuses a measurement. */
const FRESH_MS = 2_000

export interface TopicLag {
  readonly group: string
  readonly topic: string
  readonly records: number
}

/** The lag of a group, summed over all its topics. */
export interface GroupBehind {
  readonly topics: number
  readonly records: number
}

/** Provides the committed offsets of all groups of one coordinator. */
export interface CommittedGroups {
  committed(): Iterable<{ readonly group: string; readonly offsets: Iterable<CommittedOffset> }>
}

/** A remotely led partition and the offsets that groups have committed in it. */
interface CommittedElsewhere {
  readonly topicId: TopicId
  readonly partition: number
  readonly groups: Pick<Unread, 'group' | 'nextOffset' | 'committedAt'>[]
}

export interface GroupLagContext {
  readonly routes: TopicRoutes
  coordinators(): Iterable<CommittedGroups>
  /** Fetches the start and end offsets of a partition that another broker leads. */
  endOf(topicId: TopicId, partition: number): Promise<Pick<ConsumerEnd, 'logStartOffset' | 'visibleEnd'> | FetchRefusal>
  /** Determines how long each position has had unread records. */
  agesOf(unread: readonly Unread[]): Promise<readonly AgedUnread[]>
  readonly clock: Clock
  /** Returns the monotonic time. */
  nowMs(): number
  /** Maximum number of groups that get their own metric series. */
  readonly namesMax: number
}

export class GroupLag {
  readonly #context: GroupLagContext
  /** The last use of each tracked group, least recently used first. */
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

  /** Per-topic lag of the tracked groups at the last measurement. */
  get lags(): readonly TopicLag[] {
    return this.#lags
  }

  /** Total lag of all groups at the last measurement. */
  get totalRecords(): number {
    return this.#totalRecords
  }

  /** Number of pairs of a tracked group and a topic that the last measurement omitted from `lags`. */
  get untrackedLags(): number {
    return this.#untrackedLags
  }

  /** Number of committed offsets that the last measurement skipped because of the limit on remote partitions. */
  get unmeasured(): number {
    return this.#unmeasured
  }

  /** Returns the last measured lag of a group, tracked or not, or null if none was measured. */
  of(group: string): GroupBehind | null {
    return this.#byGroup.get(group) ?? null
  }

  /** The lagging group partitions and their ages at the last measurement, limited to `UNREAD_MAX` entries. */
  get unread(): readonly AgedUnread[] {
    return this.#unread
  }

  isTracked(group: string): boolean {
    return this.#usedAtMs.has(group)
  }

  /** Marks a group as used. Called when it is loaded and on each request from a member or an operator. */
  used(group: string): void {
    const nowMs = this.#context.nowMs()
    if (!this.#usedAtMs.delete(group) && !this.#hasRoom(nowMs)) return
    this.#usedAtMs.set(group, nowMs)
  }

  removed(group: string): void {
    this.#usedAtMs.delete(group)
  }

  /** Measures lag unless the last measurement is still fresh. */
  async refresh(): Promise<void> {
    if (this.#context.nowMs() - this.#measuredAtMs > FRESH_MS) await this.measure()
  }

  /** Measures lag. Concurrent calls share one measurement. */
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

  /** Adds an offset in a remote partition to the pending lookups. Returns false if the partition limit is reached. */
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

  /**
   * Adds the lag of remote partitions, querying each partition once for all groups. A partition whose leader does not
   * respond adds no lag.
   */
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
