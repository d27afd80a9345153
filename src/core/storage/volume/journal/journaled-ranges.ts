// Tracks, for each journal half, the file ranges that a replay would write. This determines whether a change must also
// go through the journal, and which files must be synced before a half is reused. Each file has one covering range,
// because logs grow at the end.

import type { JournalItem, FileByteRange } from './entry.ts'
import type { JournalRegionIndex } from './journal.ts'
import { NO_TRUNCATION_POSITION, type PendingFileChanges } from './journaled-file.ts'
import { PathMap } from '../path-map.ts'

export class JournaledRanges {
  readonly #halves: readonly [PathMap<FileByteRange>, PathMap<FileByteRange>] = [new PathMap(), new PathMap()]

  get isEmpty(): boolean {
    return this.#halves.every((half) => half.size === 0)
  }

  has(path: string): boolean {
    return this.#halves.some((half) => half.has(path))
  }

  /** Returns the journaled files at or below `path`. */
  below(path: string): Set<string> {
    return new Set(this.#halves.flatMap((half) => half.below(path)))
  }

  pathsOf(half: JournalRegionIndex): string[] {
    return [...this.#halves[half].keys()]
  }

  /**
   * Returns true if the pending changes must go through the journal. If such changes were synced directly, a replay of
   * the journal would overwrite them.
   */
  wouldUndo(path: string, { ranges, truncatedTo }: PendingFileChanges): boolean {
    return this.#halves.some((half) => {
      const journaled = half.get(path)
      if (journaled === undefined) return false
      return (
        truncatedTo < journaled.end ||
        ranges.some(({ position, end }) => position < journaled.end && end > journaled.position)
      )
    })
  }

  /** Records that an entry containing `item` is written to `half`. */
  note(half: JournalRegionIndex, item: JournalItem): void {
    if (item.kind === 'forgotten') return
    const { path, ranges, truncatedTo } = item
    const journaled = this.#halves[half].get(path) ?? { position: Infinity, end: 0 }
    for (const { position, end } of ranges) {
      journaled.position = Math.min(journaled.position, position)
      journaled.end = Math.max(journaled.end, end)
    }
    // Replaying a truncation would remove all data after the truncation point.
    if (truncatedTo !== NO_TRUNCATION_POSITION) {
      journaled.position = Math.min(journaled.position, truncatedTo)
      journaled.end = Infinity
    }
    this.#halves[half].set(path, journaled)
  }

  /** Stops tracking `path`. Call this once the entry that records its deletion is durable. */
  forget(path: string): void {
    for (const half of this.#halves) half.delete(path)
  }

  /**
   * Clears the file ranges that are tracked for one half of the journal. Call this when the entries of that half will
   * no longer be replayed.
   */
  release(half: JournalRegionIndex): void {
    this.#halves[half].clear()
  }
}
