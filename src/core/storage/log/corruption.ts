// Tracks log ranges that were durable but are no longer readable. Corrupt data is never truncated: it can be refetched
// from another replica, and reads can continue after it.

import type { EventLogger } from '../../foundation/ports/index.ts'

export interface LogCorruption {
  /** The first unreadable offset. */
  readonly offset: number
  /** The first readable offset after the corruption, or the log end offset if there is none. */
  readonly nextReadableOffset: number
  readonly path: string
  readonly detail: string
}

/** The known corrupt ranges of one log, ordered by offset. */
export class LogCorruptionList {
  #list: LogCorruption[]
  readonly #events: EventLogger
  readonly #onNoted: () => void

  constructor(found: readonly LogCorruption[], events: EventLogger, onNoted: () => void) {
    this.#list = [...found]
    this.#events = events
    this.#onNoted = onNoted
  }

  get first(): LogCorruption | null {
    return this.#list[0] ?? null
  }

  get all(): readonly LogCorruption[] {
    return [...this.#list]
  }

  isAnyFrom(offset: number): boolean {
    return this.#list.some((damage) => damage.offset >= offset)
  }

  note(damage: LogCorruption): void {
    if (this.#list.some((known) => known.offset === damage.offset)) return
    this.#events.error('log-damaged', { ...damage })
    this.#list.push(damage)
    this.#list.sort((a, b) => a.offset - b.offset)
    this.#onNoted()
  }

  /** Retains only the entries that match `isLeft`. Used to drop ranges that were truncated, trimmed or repaired. */
  retain(isLeft: (damage: LogCorruption) => boolean): void {
    this.#list = this.#list.filter(isLeft)
  }
}
