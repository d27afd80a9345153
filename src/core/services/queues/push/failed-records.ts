// Remembers which records of a push queue have failed, for the circuit breaker. Only the other records can show whether
// the endpoint is down, so the pusher skips a failed record until they have been tried. The state is not replicated.

import type { RecordLocation } from '../requests.ts'

/** Maximum number of records in each collection. Beyond it, the oldest entry is forgotten. */
const TRACKED_RECORDS_MAX = 100_000

export class FailedPushRecords {
  /** The records that have failed in the current pass, oldest first. */
  readonly #skipped = new Set<number>()
  /** For each record, the value of `#responseCount` at its last failure. */
  readonly #failedAt = new Map<number, number>()
  /** The number of responses that showed the endpoint to be running. */
  #responseCount = 0
  #deliveredInPass = 0

  /** Whether another failure would make the pass forget a record. */
  get isFull(): boolean {
    return this.#skipped.size >= TRACKED_RECORDS_MAX
  }

  isSkipped(partition: number, offset: number): boolean {
    return this.#skipped.size > 0 && this.#skipped.has(keyOf(partition, offset))
  }

  /** Whether the record has failed before, and the endpoint has been seen running since then. */
  isSuspect({ partition, offset }: RecordLocation): boolean {
    return (this.#failedAt.get(keyOf(partition, offset)) ?? Infinity) < this.#responseCount
  }

  /** Ends the pass once it has delivered as many records as it skips, so that a backlog cannot starve the retries. */
  noteDelivered({ partition, offset }: RecordLocation): void {
    this.#responseCount++
    if (this.#failedAt.size > 0) this.#failedAt.delete(keyOf(partition, offset))
    if (this.#skipped.size > 0 && ++this.#deliveredInPass >= this.#skipped.size) this.readmit(Infinity)
  }

  /** `isRunning` is true if the response showed that the endpoint is running. */
  noteFailed({ partition, offset }: RecordLocation, isRunning: boolean): void {
    const key = keyOf(partition, offset)
    if (isRunning) this.#responseCount++
    this.#failedAt.set(key, this.#responseCount)
    this.#skipped.add(key)
    for (const tracked of [this.#failedAt, this.#skipped]) {
      if (tracked.size > TRACKED_RECORDS_MAX) tracked.delete(tracked.keys().next().value!)
    }
  }

  noteDead({ partition, offset }: RecordLocation): void {
    this.#failedAt.delete(keyOf(partition, offset))
    this.#skipped.delete(keyOf(partition, offset))
  }

  /** Stops skipping the `count` records that have waited longest. */
  readmit(count: number): void {
    this.#deliveredInPass = 0
    if (count >= this.#skipped.size) return this.#skipped.clear()
    for (const key of this.#skipped.values().take(count)) this.#skipped.delete(key)
  }
}

/** Keys can collide at very high offsets or partition numbers. That only delays a record until the next pass. */
function keyOf(partition: number, offset: number): number {
  return offset * 4_096 + partition
}
