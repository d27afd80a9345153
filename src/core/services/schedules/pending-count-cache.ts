// Counts the pending records of topics for queue descriptions, which clients poll. Counting scans the topic's timing
// wheel, so the count of a large wheel is reused for about a hundred times as long as the scan takes.

import { yieldToEventLoop } from '../../foundation/base/index.ts'
import type { Clock } from '../../foundation/ports/index.ts'
import type { ScheduleMachine } from './machine/schedule-machine.ts'
import type { TopicScheduledRecords } from './machine/topic-schedule.ts'
import { countWaiting } from './pending-records.ts'
import type { PendingCount } from './requests.ts'

/** A wheel with at most this many entries is scanned on every call. */
const EXACT_ENTRIES_MAX = 1_000
const ENTRIES_PER_REUSED_MS = 100

export class PendingCountCache {
  readonly #clock: Clock
  readonly #counts = new WeakMap<TopicScheduledRecords, { untilMs: number; count: Promise<PendingCount> }>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  count(machine: ScheduleMachine, topic: TopicScheduledRecords | null): Promise<PendingCount> | PendingCount {
    if (topic === null) return { count: 0, cancelled: new Map() }
    const nowMs = this.#clock.monotonic()
    const cached = this.#counts.get(topic)
    const entries = topic.due.count
    if (cached !== undefined && nowMs < cached.untilMs && entries > EXACT_ENTRIES_MAX) return cached.count
    const count = countWaiting(machine, topic, () => yieldToEventLoop(this.#clock))
    const reusedMs = entries > EXACT_ENTRIES_MAX ? entries / ENTRIES_PER_REUSED_MS : 0
    this.#counts.set(topic, { untilMs: nowMs + reusedMs, count })
    return count
  }
}
