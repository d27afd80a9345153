// The memory of the whole process. Input that cannot wait for a budget borrows what is free.

/** The share of the memory limit above which nothing is left to borrow. */
export const EXHAUSTED_SHARE = 0.8

export interface ResidentMemory {
  readonly memoryBytes: number
  /** Returns null if the size cannot be read now. */
  residentBytes(): number | null
}

export function borrowableBytesOf(host: ResidentMemory): number {
  return EXHAUSTED_SHARE * host.memoryBytes - (host.residentBytes() ?? 0)
}
