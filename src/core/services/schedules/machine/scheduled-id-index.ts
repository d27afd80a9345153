// Maps the client-assigned ids of scheduled records to their log positions. Taking a snapshot does not copy the map.
// Instead, each change made while the snapshot is being read saves the entry's previous value.

export type ScheduledIdEntry = readonly [id: string, place: number]

export class ScheduledIdIndex {
  readonly #positions = new Map<string, number>()
  /**
   * The previous values of the entries that changed during the current snapshot. The previous value of a new entry is
   * undefined. The map is null if no snapshot is in progress.
   */
  #before: Map<string, number | undefined> | null = null

  get size(): number {
    return this.#positions.size
  }

  get(id: string): number | undefined {
    return this.#positions.get(id)
  }

  set(id: string, position: number): void {
    this.#savePrevious(id)
    this.#positions.set(id, position)
  }

  delete(id: string): void {
    this.#savePrevious(id)
    this.#positions.delete(id)
  }

  /** Iterates over the live entries. Entries that are added in the meantime are included. */
  entries(): Iterable<ScheduledIdEntry> {
    return this.#positions
  }

  /** Starts a snapshot of the current entries. It must be fully iterated before the next snapshot starts. */
  capture(): Iterable<ScheduledIdEntry> {
    this.#before = new Map()
    return this.#captured(this.#before)
  }

  *#captured(before: ReadonlyMap<string, number | undefined>): Iterable<ScheduledIdEntry> {
    try {
      for (const named of this.#positions) if (!before.has(named[0])) yield named
      for (const [id, position] of before) if (position !== undefined) yield [id, position]
    } finally {
      this.#before = null
    }
  }

  #savePrevious(id: string): void {
    if (this.#before !== null && !this.#before.has(id)) this.#before.set(id, this.#positions.get(id))
  }
}
