// Measures consumer group lag for this broker's metrics. Lag is measured on demand, so it costs nothing unless metrics
// are read, and the measurement yields to the event loop between steps.
//
// Clients choose group names, so only a limited number of recently used groups get their own series. The number of
// untracked groups is reported separately, and the total covers all groups that are not idle.

import { TimeSlicer, type TopicId } from '../../foundation/base/index.ts'
import type { CommittedOffset } from './machine/commands.ts'
import type { Clock } from '../../foundation/ports/index.ts'
import type { FetchRefusal } from '../../data/contracts/index.ts'
import type { TopicRouter } from '../../data/replicas/index.ts'
import type { ConsumerOffsetBounds } from './end-offsets.ts'
import type { GroupView } from './machine/view.ts'
import { computeOffsetLag } from './group-positions.ts'
import type { UnreadOffsetWithAppendTime, GroupFirstUnreadOffset, RecordCounter } from '../../data/fetch/index.ts'

/** Idle time after which a tracked group may be evicted in favour of another. */
const IDLE_EVICTION_MS = 10 * 60_000
/** Maximum number of per-topic lag series, because a group can commit in any number of topics. */
const TOPIC_LAGS_MAX = 500
/** Maximum number of partitions on other brokers that one lag measurement queries. */
const REMOTE_LOOKUPS_MAX = 1_000
const CONCURRENT_LOOKUPS_MAX = 64
/**
 * Maximum number of entries in the report of oldest unread records. Each entry has the record age for one group in one
 * partition.
 */
const UNREAD_MAX = 1_000
/** How long `refresh` reuses a measurement. */
const MEASUREMENT_CACHE_MS = 2_000

export interface TopicLag {
  readonly group: string
  readonly topic: string
  readonly records: number
}

/** The lag of a group, summed over all its topics. */
export interface GroupLagTotal {
  readonly topics: number
  readonly records: number
  /** Whether `records` is an upper bound. */
  readonly isEstimate: boolean
}

/** Provides the groups of one coordinator and their committed offsets. */
export interface CommittedOffsetSource {
  readonly groups: ReadonlyMap<string, GroupView>
  idleGroups(): ReadonlyMap<string, number>
  committed(): Iterable<{ readonly group: string; readonly offsets: Iterable<CommittedOffset> }>
}

/** The position of a group in a partition, and the tags that the group reads. */
interface LagPosition extends GroupFirstUnreadOffset {
  readonly tags: readonly string[]
  /**
   * The group's committed offset. Null if the group has not committed in the partition, in which case it starts at the
   * partition's first record.
   */
  readonly committed: CommittedOffset | null
}

/** A partition that another broker leads, and the position of each group in it. */
interface RemotePartitionOffsets {
  readonly topicId: TopicId
  readonly partition: number
  readonly groups: LagPosition[]
}

export interface GroupLagContext {
  readonly routes: TopicRouter
  coordinators(): Iterable<CommittedOffsetSource>
  /** Fetches the start and end offsets of a partition that another broker leads. */
  endOf(
    topicId: TopicId,
    partition: number,
  ): Promise<Pick<ConsumerOffsetBounds, 'logStartOffset' | 'visibleEnd'> | FetchRefusal>
  /** For each group position, determines how long its unread records have been waiting. */
  agesOf(unread: readonly GroupFirstUnreadOffset[]): Promise<readonly UnreadOffsetWithAppendTime[]>
  createCounter(): RecordCounter
  readonly clock: Clock
  /** Returns the monotonic time. */
  nowMs(): number
  /** Maximum number of groups that get their own metric series. */
  readonly namesMax: number
}

export class GroupLagTracker {
  readonly #context: GroupLagContext
  /** The time at which each tracked group was last used, least recently used first. */
  readonly #usedAtMs = new Map<string, number>()
  #measuring: Promise<void> | null = null
  #lags: readonly TopicLag[] = []
  #totalRecords = 0
  #untrackedLags = 0
  #unmeasured = 0
  #byGroup: ReadonlyMap<string, GroupLagTotal> = new Map()
  #unread: readonly UnreadOffsetWithAppendTime[] = []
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

  /**
   * Number of per-topic lag series that exceeded `TOPIC_LAGS_MAX` in the last measurement. They are omitted from
   * `lags`.
   */
  get untrackedLags(): number {
    return this.#untrackedLags
  }

  /** Number of committed offsets that the last measurement skipped because of the limit on remote partitions. */
  get unmeasured(): number {
    return this.#unmeasured
  }

  /** Returns the last measured lag of a group, tracked or not, or null if none was measured. */
  of(group: string): GroupLagTotal | null {
    return this.#byGroup.get(group) ?? null
  }

  /**
   * The first unread offset and its age, for each group and partition that had lag at the last measurement. Limited to
   * `UNREAD_MAX` entries.
   */
  get unread(): readonly UnreadOffsetWithAppendTime[] {
    return this.#unread
  }

  isTracked(group: string): boolean {
    return this.#usedAtMs.has(group)
  }

  /** Marks a group as used. Called when it is loaded and on each request from a member or an operator. */
  markUsed(group: string): void {
    const nowMs = this.#context.nowMs()
    if (!this.#usedAtMs.delete(group) && !this.#tryFreeSlot(nowMs)) return
    this.#usedAtMs.set(group, nowMs)
  }

  untrack(group: string): void {
    this.#usedAtMs.delete(group)
  }

  /** Measures lag unless the last measurement is still fresh. */
  async refresh(): Promise<void> {
    if (this.#context.nowMs() - this.#measuredAtMs > MEASUREMENT_CACHE_MS) await this.measure()
  }

  /** Measures lag. Concurrent calls share one measurement. */
  measure(): Promise<void> {
    this.#measuring ??= this.#measure().finally(() => {
      this.#measuring = null
    })
    return this.#measuring
  }

  #tryFreeSlot(nowMs: number): boolean {
    const { namesMax } = this.#context
    if (this.#usedAtMs.size < namesMax) return true
    for (const [silent, atMs] of this.#usedAtMs) {
      if (nowMs - atMs < IDLE_EVICTION_MS) return false
      this.#usedAtMs.delete(silent)
      return true
    }
    return false
  }

  async #measure(): Promise<void> {
    const sums = new LagSums(this.#context.createCounter())
    const remotePartitions = new Map<string, RemotePartitionOffsets>()
    let unmeasured = 0
    const slices = new TimeSlicer(this.#context.clock)
    for (const coordinator of this.#context.coordinators()) {
      for (const group of coordinator.idleGroups().keys()) sums.idle.add(group)
      for (const position of this.#positionsOf(coordinator)) {
        const replica = this.#context.routes.route(position.topicId)?.replica(position.partition) ?? null
        if (replica !== null && !replica.isEndUnknown) {
          const { visibleEnd } = replica
          await sums.add(position, visibleEnd - computeOffsetLag(replica, position.committed), visibleEnd)
        } else if (!this.#queueRemoteLookup(remotePartitions, position)) unmeasured++
        const pause = slices.pause()
        if (pause !== undefined) await pause
      }
    }
    await this.#addRemoteLag(remotePartitions, sums)
    this.#unread = await this.#context.agesOf(sums.unread)
    await this.#publish(sums, slices)
    this.#unmeasured = unmeasured
    this.#measuredAtMs = this.#context.nowMs()
  }

  /**
   * Yields each group's position in every partition of its topics. A group's topics include its subscribed topics and
   * all topics in which it has committed offsets.
   */
  *#positionsOf(coordinator: CommittedOffsetSource): Iterable<LagPosition> {
    const { image } = this.#context.routes
    const offsetsByGroup = new Map(Array.from(coordinator.committed(), ({ group, offsets }) => [group, offsets]))
    for (const {
      name: group,
      settings: { from, tags },
      members,
    } of coordinator.groups.values()) {
      const committedIn = new Map<TopicId, Set<number>>()
      // If a partition has no committed offset, measure the age of its lag from the time of the group's last commit or
      // last join.
      let activeAt = 0
      for (const committed of offsetsByGroup.get(group) ?? []) {
        const { topicId, partition, nextOffset, committedAt } = committed
        committedIn.set(topicId, (committedIn.get(topicId) ?? new Set<number>()).add(partition))
        activeAt = Math.max(activeAt, committedAt)
        yield { group, topicId, partition, nextOffset, committedAt, tags, committed }
      }
      if (from === 'none') continue
      for (const { topics, joinedAt } of members.values()) {
        activeAt = Math.max(activeAt, joinedAt)
        for (const name of topics) {
          const topicId = image.topicNamed(name)?.id
          if (topicId !== undefined && !committedIn.has(topicId)) committedIn.set(topicId, new Set())
        }
      }
      for (const [topicId, partitions] of committedIn) {
        for (const { partition } of image.topicById(topicId)?.partitions ?? []) {
          if (!partitions.has(partition))
            yield { group, topicId, partition, nextOffset: 0, committedAt: activeAt, tags, committed: null }
        }
      }
    }
  }

  /** Adds a position in a remote partition to the pending lookups. Returns false if the partition limit is reached. */
  #queueRemoteLookup(remotePartitions: Map<string, RemotePartitionOffsets>, position: LagPosition): boolean {
    const { topicId, partition } = position
    if (this.#context.routes.image.topicById(topicId) === null) return true
    const key = `${topicId}/${partition}`
    const known = remotePartitions.get(key)
    if (known === undefined && remotePartitions.size >= REMOTE_LOOKUPS_MAX) return false
    const groups = known?.groups ?? []
    groups.push(position)
    if (known === undefined) remotePartitions.set(key, { topicId, partition, groups })
    return true
  }

  /**
   * Adds the lag of remote partitions, querying each partition once for all groups. A partition whose leader does not
   * respond adds no lag.
   */
  async #addRemoteLag(remotePartitions: ReadonlyMap<string, RemotePartitionOffsets>, sums: LagSums): Promise<void> {
    const partitions = [...remotePartitions.values()]
    for (let at = 0; at < partitions.length; at += CONCURRENT_LOOKUPS_MAX) {
      const lookups = partitions.slice(at, at + CONCURRENT_LOOKUPS_MAX).map(async ({ topicId, partition, groups }) => {
        const end = await this.#context.endOf(topicId, partition)
        if ('kind' in end) return
        const { visibleEnd, logStartOffset } = end
        for (const at of groups) await sums.add(at, Math.max(at.nextOffset, logStartOffset), visibleEnd)
      })
      await Promise.all(lookups)
    }
  }

  async #publish({ byGroup, estimated, idle }: LagSums, slices: TimeSlicer): Promise<void> {
    const lags: TopicLag[] = []
    const behind = new Map<string, GroupLagTotal>()
    let totalRecords = 0
    let untrackedLags = 0
    for (const [group, byTopic] of byGroup) {
      await slices.pause()
      const records = byTopic.values().reduce((sum, one) => sum + one, 0)
      behind.set(group, { topics: byTopic.size, records, isEstimate: estimated.has(group) })
      if (idle.has(group)) continue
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

  /** The groups whose lag is an upper bound. */
  readonly estimated = new Set<string>()
  /** The idle groups. Their lag is left out of metrics and warnings, so that an abandoned group alerts nobody forever. */
  readonly idle = new Set<string>()
  readonly unread: GroupFirstUnreadOffset[] = []
  readonly #counter: RecordCounter

  constructor(counter: RecordCounter) {
    this.#counter = counter
  }

  /**
   * Counts the records between the offsets `from` and `end` that a group would receive, and adds them to the group's
   * lag.
   */
  async add({ group, topicId, partition, committedAt, tags }: LagPosition, from: number, end: number): Promise<void> {
    const {
      count: records,
      isEstimate,
      firstOffset,
    } = await this.#counter.count({ topicId, partition, from, end, tags })
    if (isEstimate) this.estimated.add(group)
    if (firstOffset !== null && !this.idle.has(group) && this.unread.length < UNREAD_MAX)
      this.unread.push({ group, topicId, partition, nextOffset: firstOffset, committedAt })
    let byTopic = this.byGroup.get(group)
    if (byTopic === undefined) this.byGroup.set(group, (byTopic = new Map()))
    byTopic.set(topicId, (byTopic.get(topicId) ?? 0) + records)
  }
}
