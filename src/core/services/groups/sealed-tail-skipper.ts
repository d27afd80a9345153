// Moves groups past the ends of sealed partitions. A consumer commits only after it has received records. If nothing but
// markers and aborted, expired or filtered records remain, its group would therefore never reach the next set.

import { type TopicId, finalOffsetOf, isSealed } from '../../foundation/base/index.ts'
import { type FetchSessionDependencies, RecordCounter } from '../../data/fetch/index.ts'
import type { TopicRouter } from '../../data/replicas/index.ts'
import type { TimerHandle, Timers } from '../../foundation/timers/index.ts'
import { fetchOffsetBounds } from './end-offsets.ts'
import type { GroupCoordinator } from './group-coordinator.ts'
import type { SkippedTail } from './machine/commands.ts'
import type { GroupView } from './machine/view.ts'

export interface SealedTailSkipperContext {
  readonly routes: TopicRouter
  readonly fetchPath: FetchSessionDependencies
  readonly timers: Timers
  coordinators(): Iterable<GroupCoordinator>
}

/** The search for a deliverable record after one committed offset. */
interface TailSearch {
  readonly committed: number | null
  readonly startedAtMs: number
  /** No deliverable record lies between the committed offset and this one. */
  searchedTo: number
  dueAtMs: number
}

const CHECK_INTERVAL_MS = 500
/** Delay before a record that was found is checked again, because it may expire. */
const RECHECK_INTERVAL_MS = 5_000
/** How long records that retention has deleted are not skipped, so that a poll can report them first. */
const RESET_REPORT_MS = 120_000

export class SealedTailSkipper {
  readonly #context: SealedTailSkipperContext
  /** The topics that have sealed partitions. */
  readonly #topics = new Set<TopicId>()
  #searches = new Map<string, TailSearch>()
  #timer: TimerHandle | null = null
  #isClosed = false

  constructor(context: SealedTailSkipperContext) {
    this.#context = context
  }

  topicChanged(name: string): void {
    const topic = this.#context.routes.image.topicNamed(name)
    if (topic?.resizes === undefined) return
    this.#topics.add(topic.id)
    if (this.#timer === null) this.#schedule()
  }

  close(): void {
    this.#isClosed = true
    if (this.#timer !== null) this.#context.timers.cancel(this.#timer)
  }

  #schedule(): void {
    const { timers, routes } = this.#context
    for (const id of this.#topics) {
      const topic = routes.image.topicById(id)
      if (topic === null || !isSealed(topic, topic.partitions[0].partition)) this.#topics.delete(id)
    }
    const expire = (): void => void this.#checkAll().finally(() => this.#schedule())
    this.#timer =
      this.#isClosed || this.#topics.size === 0 ? null : timers.at(timers.nowMs() + CHECK_INTERVAL_MS, { expire })
  }

  async #checkAll(): Promise<void> {
    const earlier = this.#searches
    this.#searches = new Map()
    for (const coordinator of [...this.#context.coordinators()]) {
      for (const group of coordinator.groups.values()) {
        const sealed = this.#sealedTargetsOf(group)
        if (sealed.length > 0 && !this.#isClosed) await this.#checkGroup(coordinator, group, sealed, earlier)
      }
    }
  }

  #sealedTargetsOf({ members }: GroupView): Omit<SkippedTail, 'from'>[] {
    const sealed: Omit<SkippedTail, 'from'>[] = []
    for (const { target } of members.values()) {
      for (const { topicId, partitions } of target) {
        const topic = this.#topics.has(topicId) ? this.#context.routes.image.topicById(topicId) : null
        if (topic === null) continue
        for (const partition of partitions)
          if (isSealed(topic, partition))
            sealed.push({ topicId, partition, to: finalOffsetOf(topic, partition) ?? Infinity })
      }
    }
    return sealed
  }

  async #checkGroup(
    coordinator: GroupCoordinator,
    group: GroupView,
    sealed: readonly Omit<SkippedTail, 'from'>[],
    earlier: ReadonlyMap<string, TailSearch>,
  ): Promise<void> {
    const skipped: SkippedTail[] = []
    const unfinishedTopics = new Set<TopicId>()
    for (const one of sealed) {
      const committed = coordinator.committedOffset(group.name, one.topicId, one.partition)
      if ((committed ?? 0) >= one.to) continue
      unfinishedTopics.add(one.topicId)
      const key = JSON.stringify([group.name, one.topicId, one.partition, group.settings.tags])
      const known = earlier.get(key)
      const nowMs = this.#context.timers.nowMs()
      const search =
        known?.committed === committed
          ? known
          : { committed, startedAtMs: nowMs, searchedTo: committed ?? 0, dueAtMs: nowMs }
      this.#searches.set(key, search)
      // A group that is still advancing needs no search.
      if (search !== known || nowMs < search.dueAtMs || this.#isClosed) continue
      if (await this.#isTailEmpty(group, one, search)) skipped.push({ ...one, from: committed })
    }
    // A rebalance can cancel the refresh that the last commit of a set has scheduled.
    if (skipped.length > 0 || sealed.some(({ topicId }) => !unfinishedTopics.has(topicId)))
      await coordinator.submit({ kind: 'refresh', group: group.name, skipped })
  }

  async #isTailEmpty(
    { settings }: GroupView,
    { topicId, partition, to: end }: Omit<SkippedTail, 'from'>,
    search: TailSearch,
  ): Promise<boolean> {
    const { fetchPath, timers } = this.#context
    while (search.searchedTo < end && !this.#isClosed) {
      const from = search.searchedTo
      const counter = new RecordCounter(fetchPath)
      search.searchedTo = await counter.skipUnreadable({ topicId, partition, from, end, tags: settings.tags })
      if (search.searchedTo === from || !counter.isExhausted) break
    }
    search.dueAtMs = timers.nowMs() + RECHECK_INTERVAL_MS
    if (search.searchedTo < end) return false
    if (search.committed === null) return true
    const bounds = await fetchOffsetBounds(fetchPath, topicId, partition)
    if ('kind' in bounds) return false
    if (search.committed >= bounds.logStartOffset) return true
    return settings.from !== 'none' && timers.nowMs() >= search.startedAtMs + RESET_REPORT_MS
  }
}
