// A binary min-heap of scheduled records, ordered by due time and then by log position. Each entry takes two numbers.

export class DueTimeMinHeap {
  readonly #times: number[] = []
  readonly #positions: number[] = []

  get count(): number {
    return this.#times.length
  }

  /** The earliest due time, or infinity if the heap is empty. */
  get firstMs(): number {
    return this.#times[0] ?? Number.POSITIVE_INFINITY
  }

  push(dueMs: number, position: number): void {
    const times = this.#times
    const positions = this.#positions
    let at = times.length
    while (at > 0) {
      const above = (at - 1) >>> 1
      if (times[above] < dueMs || (times[above] === dueMs && positions[above] < position)) break
      times[at] = times[above]
      positions[at] = positions[above]
      at = above
    }
    times[at] = dueMs
    positions[at] = position
  }

  /** Removes the earliest entry and returns its position. The heap must not be empty. */
  pop(): number {
    const times = this.#times
    const positions = this.#positions
    const first = positions[0]
    const dueMs = times.pop()!
    const position = positions.pop()!
    const count = times.length
    if (count === 0) return first
    let at = 0
    for (;;) {
      let below = at * 2 + 1
      if (below >= count) break
      if (below + 1 < count && isBefore(times, positions, below + 1, below)) below++
      if (times[below] > dueMs || (times[below] === dueMs && positions[below] > position)) break
      times[at] = times[below]
      positions[at] = positions[below]
      at = below
    }
    times[at] = dueMs
    positions[at] = position
    return first
  }

  each(visit: (dueMs: number, position: number) => void): void {
    for (const [at, dueMs] of this.#times.entries()) visit(dueMs, this.#positions[at])
  }
}

function isBefore(times: readonly number[], positions: readonly number[], a: number, b: number): boolean {
  return times[a] < times[b] || (times[a] === times[b] && positions[a] < positions[b])
}
