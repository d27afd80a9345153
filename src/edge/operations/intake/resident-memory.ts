// The memory of the whole process. Input that cannot wait for a budget borrows what is free.

/** The share of the memory limit above which nothing is left to borrow. */
export const EXHAUSTED_SHARE = 0.8

export interface ResidentMemory {
  readonly memoryBytes: number
  /** Each budget that borrows memory before it fills it reports its loan here. Invariant: no free byte is lent to two of them. */
  readonly borrowers: Set<() => number>
  /** Returns null if the size cannot be read now. */
  residentBytes(): number | null
}

/** Returns the sum of all loans. They count in addition to the resident memory, because they may not have filled yet. */
export function lentBytesOf({ borrowers }: ResidentMemory): number {
  let totalBytes = 0
  for (const loanBytes of borrowers) totalBytes += loanBytes()
  return totalBytes
}

/** Returns the size of the largest further loan. */
export function borrowableBytesOf(host: ResidentMemory): number {
  return EXHAUSTED_SHARE * host.memoryBytes - (host.residentBytes() ?? 0) - lentBytesOf(host)
}
