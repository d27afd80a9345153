// Keeps garbage from enlarging the heap. The few objects that survive a collection keep the heap's new blocks in use, so
// resident memory rises step by step although nothing leaks. Garbage piles up in two situations:
//
// - Bun treats a process that allocates little as idle, and may then not collect for up to 30 seconds.
// - The runtime lets the heap triple before it collects. A burst of work, such as loading coordinators after a
//   failover, can use all of that room within a second.
//
// A requested collection also leaves the large buffers that have survived an earlier one. If resident memory nears the
// limit, a full collection therefore runs at once, although it stops the event loop.

import { residentBytes } from './memory-limit.ts'

/** The longest time without a collection. */
const INTERVAL_MS = 2_000
/** A process that uses more than this share of a core between two checks is busy. */
const BUSY_CPU_SHARE = 0.5
/** Each busy check requests a collection, up to this many in a burst and at this rate under sustained load. */
const BURST_COLLECTIONS_MAX = 20
const SUSTAINED_COLLECTIONS_PER_MS = 1 / 1_000

/** A check is overdue after this time. A flood of input can make one turn of the event loop last for seconds. */
const OVERDUE_MS = 150

const MIB = 1024 * 1024
/** A broker with more memory should still fit in this much, unless its state needs more. */
const USUAL_MEMORY_BYTES = 1024 * MIB
/** A full collection runs above this share of the usual memory while the heap is small, so that its pause is short. */
const SMALL_HEAP_SHARE = 0.5
const SMALL_HEAP_BYTES = 192 * MIB
/** It runs above this share of the memory limit however long it takes. */
const ANY_HEAP_SHARE = 0.75
/** Resident memory must have grown by this share of the usual memory since its lowest value after the last one. */
const GROWTH_SHARE = 0.1
/** While the heap is small, growth by this share of the room below the limit is enough, down to `GROWTH_SHARE_MIN`. */
const ROOM_SHARE = 1 / 8
const GROWTH_SHARE_MIN = 0.02

export interface CollectedRuntime {
  collect(): void
  collectFully(): void
  /** The resident memory, and the size of the heap without its buffers. Null if they cannot be read now. */
  memory(): { readonly rss: number; readonly heapTotal: number } | null
  /** The CPU time that the process has used so far. */
  cpuMs(): number
}

const BUN_RUNTIME: CollectedRuntime = {
  collect: () => Bun.gc(false),
  collectFully: () => Bun.gc(true),
  memory() {
    try {
      return process.memoryUsage()
    } catch {
      return null // Bun reads a file in /proc, which fails if no descriptor is free.
    }
  },
  cpuMs() {
    const { user, system } = process.cpuUsage()
    return (user + system) / 1_000
  },
}

/** Returns a function that requests a collection if one is due. Call it about ten times per second. */
export function createCollectionCheck(memoryBytes: number, runtime = BUN_RUNTIME): (nowMs: number) => void {
  /** Any collection clears this reference. */
  let witness = new WeakRef({})
  let previous = { atMs: 0, cpuMs: 0 }
  let collectedAtMs = 0
  let allowance = 0
  const usualBytes = Math.min(memoryBytes, USUAL_MEMORY_BYTES)
  let lowestRss = 0
  const collectNearLimit = (rss: number, heapTotal: number): void => {
    const isSmall = heapTotal <= SMALL_HEAP_BYTES
    const rssMax = isSmall ? SMALL_HEAP_SHARE * usualBytes : ANY_HEAP_SHARE * memoryBytes
    lowestRss = Math.min(lowestRss, rss)
    const roomShare = isSmall ? (ROOM_SHARE * (memoryBytes - lowestRss)) / usualBytes : Infinity
    const growthShare = Math.min(GROWTH_SHARE, Math.max(GROWTH_SHARE_MIN, roomShare))
    if (rss > Math.max(rssMax, lowestRss + growthShare * usualBytes)) {
      runtime.collectFully()
      lowestRss = rss
    }
  }
  return (nowMs) => {
    const memory = runtime.memory()
    if (memory !== null) collectNearLimit(memory.rss, memory.heapTotal)
    const cpuMs = runtime.cpuMs()
    const elapsedMs = nowMs - previous.atMs
    const isBusy = cpuMs - previous.cpuMs > BUSY_CPU_SHARE * elapsedMs
    previous = { atMs: nowMs, cpuMs }
    allowance = Math.min(allowance + elapsedMs * SUSTAINED_COLLECTIONS_PER_MS, BURST_COLLECTIONS_MAX)
    if (witness.deref() !== undefined) {
      if (isBusy && allowance >= 1) allowance--
      else if (nowMs - collectedAtMs < INTERVAL_MS) return
      runtime.collect()
    }
    witness = new WeakRef({})
    collectedAtMs = nowMs
  }
}

export interface WatchedMemory {
  readonly memoryBytes: number
  /** The budgets that borrow free memory report their loans here. */
  readonly borrowers: Set<() => number>
  /** Runs the collection check. Call it about ten times per second. */
  readonly check: (nowMs: number) => void
  /** Runs an overdue check first, so that garbage neither fills the memory nor makes it look full. */
  readonly residentBytes: () => number | null
}

export function watchMemory(memoryBytes: number, collectIfDue = createCollectionCheck(memoryBytes)): WatchedMemory {
  let checkedAtMs = 0
  const check = (nowMs: number): void => {
    checkedAtMs = nowMs
    collectIfDue(nowMs)
  }
  return {
    memoryBytes,
    borrowers: new Set(),
    check,
    residentBytes() {
      const nowMs = performance.now()
      if (nowMs > checkedAtMs + OVERDUE_MS) check(nowMs)
      return residentBytes()
    },
  }
}
