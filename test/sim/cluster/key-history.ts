// Checks that the operations on one key are linearizable, with the search of Wing and Gong. Every write has its own
// value, so the state of the key is a value, or null if the key does not exist.

export type KeyState = string | null

export interface KeyOperation {
  readonly start: number
  /** Infinity if the outcome is unknown. Such an operation may take effect at any later time, or never. */
  end: number
  /** The states in which the operation can happen. Absent if it can happen in any. */
  readonly needs?: readonly KeyState[]
  /** The state after the operation. Absent for a read. */
  readonly writes?: KeyState
  /** Set for an accepted data loss, after which the key may have any earlier state. */
  readonly isLoss?: true
}

const LOST = '(lost)'

/**
 * Returns null if some order explains the operations, and otherwise the operation at which the longest attempt failed.
 * If `mayExpire` is set, retention may delete the key at any time.
 */
export function findUnexplainedOperation(history: readonly KeyOperation[], mayExpire: boolean): KeyOperation | null {
  const needed = new Set(history.flatMap(({ needs = [] }) => needs))
  // A write with an unknown outcome is irrelevant unless another operation depends on its value.
  const operations = history.filter(({ end, writes }) => end < Infinity || needed.has(writes!))
  const visited = new Set<string>()
  let longest = { count: -1, next: operations[0] }
  const statesBefore = (time: number): KeyState[] => [
    null,
    ...operations.flatMap(({ start, writes }) => (start < time && writes !== undefined ? [writes] : [])),
  ]

  function search(done: bigint, count: number, state: KeyState): boolean {
    const left = operations.map((_, i) => i).filter((i) => (done & (1n << BigInt(i))) === 0n)
    const firstEnd = Math.min(...left.map((i) => operations[i].end))
    if (firstEnd === Infinity) return true
    const id = `${done.toString(32)} ${state}`
    if (visited.has(id)) return false
    visited.add(id)
    if (count > longest.count) longest = { count, next: operations.find(({ end }) => end === firstEnd)! }
    const ready = left.filter((i) => operations[i].start <= firstEnd)
    // A read of the current state changes nothing, so no order is lost by taking it now.
    const read = ready.find((i) => operations[i].writes === undefined && operations[i].needs?.includes(state))
    const isNeeded = (value: KeyState): boolean =>
      value !== state && !(mayExpire && value === null) && ready.some((i) => operations[i].needs?.includes(value))
    return (read === undefined ? ready : [read]).some((i) => {
      const { end, needs, writes, isLoss } = operations[i]
      // A write with an unknown outcome matters only directly before an operation that depends on it.
      if (end === Infinity && !isNeeded(writes!)) return false
      const next = (after: KeyState): boolean => search(done | (1n << BigInt(i)), count + Number(end < Infinity), after)
      if (isLoss) return next(LOST)
      const possible = state === LOST ? statesBefore(firstEnd) : mayExpire ? [state, null] : [state]
      const matching = possible.filter((one) => needs?.includes(one) ?? true)
      return writes === undefined ? matching.some(next) : matching.length > 0 && next(writes)
    })
  }

  return search(0n, 0, null) ? null : longest.next
}
