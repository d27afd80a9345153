// The outcomes of the delivered and cancelled records of one coordinator, which make a repeated `scheduleId` a
// duplicate. At the limit, the topics with the most outcomes lose their oldest.

import { limits, type TopicId } from '../../../foundation/base/index.ts'
import type { ScheduledOutcomeRecord } from './records.ts'

export class ScheduledOutcomes {
  readonly #byPosition = new Map<number, ScheduledOutcomeRecord>()
  /** The log positions of each topic's outcomes, oldest first. */
  readonly #byTopic = new Map<TopicId, Set<number>>()

  get size(): number {
    return this.#byPosition.size
  }

  get(position: number): ScheduledOutcomeRecord | undefined {
    return this.#byPosition.get(position)
  }

  has(position: number): boolean {
    return this.#byPosition.has(position)
  }

  /** Returns all outcomes, oldest first. */
  values(): Iterable<ScheduledOutcomeRecord> {
    return this.#byPosition.values()
  }

  add(outcome: ScheduledOutcomeRecord): void {
    this.#byPosition.set(outcome.place, outcome)
    this.#byTopic.getOrInsertComputed(outcome.topicId, () => new Set()).add(outcome.place)
  }

  delete(topicId: TopicId, position: number): void {
    this.#byPosition.delete(position)
    const positions = this.#byTopic.get(topicId)!
    if (positions.delete(position) && positions.size === 0) this.#byTopic.delete(topicId)
  }

  /** Returns the positions of the outcomes that must be evicted to make room for `added` more. */
  selectEvicted(added: number): number[] {
    const count = Math.min(this.size, this.size + added - limits.SCHEDULED_ENDED_MAX)
    if (count <= 0) return []
    const topics = [...this.#byTopic.values()].sort((a, b) => b.size - a.size)
    const oldest: Iterator<number, undefined>[] = []
    const evicted: number[] = []
    for (let level = topics[0].size; evicted.length < count; level--) {
      for (let i = 0; i < topics.length && topics[i].size >= level && evicted.length < count; i++)
        evicted.push((oldest[i] ??= topics[i].values()).next().value!)
    }
    return evicted
  }

  /** The topic with the most outcomes, or null if there are none. */
  get largestTopic(): TopicId | null {
    return this.size === 0 ? null : this.#byTopic.entries().reduce((a, b) => (b[1].size > a[1].size ? b : a))[0]
  }

  /** Returns the age of a topic's oldest outcome if the table is full and the topic is among its largest, or else null. */
  shortenedWindowMs(topicId: TopicId, nowMs: number): number | null {
    const positions = this.#byTopic.get(topicId)
    if (positions === undefined || this.size < limits.SCHEDULED_ENDED_MAX) return null
    // The topics that give way are level, apart from the outcomes of the latest decision.
    if (positions.size + limits.SCHEDULED_PER_REQUEST_MAX < this.#byTopic.get(this.largestTopic!)!.size) return null
    const [oldest] = positions
    return Math.max(0, Math.floor(nowMs - this.#byPosition.get(oldest)!.endedAt))
  }
}
