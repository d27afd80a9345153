// Remembers where the fetches of one partition and isolation level have found no record. Many clients store the offset
// after their last record. If retention then deletes the gap that follows, they have missed nothing and need no reset.

import type { Gap } from '../records/gap-batch.ts'

export class KnownGaps {
  /** The gap with the highest offsets. */
  #latest: Gap | null = null
  /** An earlier gap that reached the start of the log. */
  #atStart: Gap | null = null

  note(gap: Gap, logStartOffset: number): void {
    const latest = this.#latest ?? gap
    if (gap.until < latest.from) return
    if (gap.from <= latest.until) {
      this.#latest = { from: Math.min(gap.from, latest.from), until: Math.max(gap.until, latest.until) }
      return
    }
    if (latest.from < logStartOffset) this.#atStart = latest
    this.#latest = gap
  }

  /** Returns the start of the log if only a deleted gap separates `offset` from it, and otherwise `offset`. */
  skipDeleted(offset: number, logStartOffset: number): number {
    if (offset >= logStartOffset) return offset
    const covers = (gap: Gap | null): boolean => gap !== null && gap.from <= offset && logStartOffset <= gap.until
    return covers(this.#latest) || covers(this.#atStart) ? logStartOffset : offset
  }
}
