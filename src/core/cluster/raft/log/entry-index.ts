// An in-memory index of the first index and term of each log entry, so that Raft can look them up without disk I/O. It
// takes 16 bytes per entry. Two snapshots are kept on disk, and the index covers all entries after the older of them.

import { assert } from '../../../foundation/base/index.ts'

export class RaftEntryIndex {
  #starts: number[] = []
  #terms: number[] = []
  #end: number

  constructor(first: number) {
    this.#end = first
  }

  get first(): number {
    return this.#starts[0] ?? this.#end
  }

  get last(): number {
    return this.#end - 1
  }

  add(start: number, count: number, term: number): void {
    assert(start === this.#end, 'entries follow each other without gaps')
    this.#starts.push(start)
    this.#terms.push(term)
    this.#end += count
  }

  /** Returns the term at `index`, or null if it is outside the log. */
  term(index: number): number | null {
    return index < this.first || index > this.last ? null : this.#terms[this.#findEntry(index)]
  }

  startOf(index: number): number {
    assert(index >= this.first && index <= this.last, 'an entry outside the log')
    return this.#starts[this.#findEntry(index)]
  }

  /** Removes the entries that start at or after `from`. */
  truncate(from: number): void {
    if (from > this.last) return
    const retained = from <= this.first ? 0 : this.#findEntry(from)
    this.#starts.length = retained
    this.#terms.length = retained
    this.#end = from
  }

  /** Removes the entries below `first`, which must be an entry boundary. */
  forgetBefore(first: number): void {
    const removed = first > this.last ? this.#starts.length : this.#findEntry(first)
    this.#starts.splice(0, removed)
    this.#terms.splice(0, removed)
  }

  reset(first: number): void {
    this.#starts = []
    this.#terms = []
    this.#end = first
  }

  /** Returns the array position of the entry that contains `index`. */
  #findEntry(index: number): number {
    let low = 0
    let high = this.#starts.length - 1
    while (low < high) {
      const middle = Math.ceil((low + high) / 2)
      if (this.#starts[middle] <= index) low = middle
      else high = middle - 1
    }
    return low
  }
}
