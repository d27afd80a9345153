// Tracks the requests that have no response yet. A long-lived `Map` would do the same, but it allocates a new table
// after every few deletions, and the discarded tables keep finished requests alive until a full garbage collection.

export interface OpenRequest {
  /** Maintained by `OpenRequests`. */
  index: number
}

export class OpenRequests<Entry extends OpenRequest> {
  readonly #entries: Entry[] = []

  get size(): number {
    return this.#entries.length
  }

  add(entry: Entry): void {
    entry.index = this.#entries.push(entry) - 1
  }

  /** Returns false if the request was already removed. */
  delete(entry: Entry): boolean {
    if (this.#entries[entry.index] !== entry) return false
    const last = this.#entries.pop()!
    if (last !== entry) {
      last.index = entry.index
      this.#entries[last.index] = last
    }
    return true
  }

  /** Returns a copy, in no particular order. */
  list(): Entry[] {
    return [...this.#entries]
  }
}
