// A hierarchical timing wheel for the due times of one topic's scheduled records. An entry takes a few bytes, so ten
// million records need only tens of megabytes. Records due within seconds are on a heap, in exact order.
//
//   slots of 4.7 h ──▶ slots of 4.4 min ──▶ slots of 4.1 s ──▶ heap ──▶ due, by time and then by position
//
// A slot cascades into the next finer level before its first entry is due, in steps that do not block the event loop.
// The wheel never reads a clock. Records are identified by log position, and `isWanted` reports whether one is still
// pending.
//
// Entries that were taken are remembered while they are pending, so a wheel restored from a snapshot returns them
// again.

import { Deque, isBugInjected } from '../../../foundation/base/index.ts'
import { DueTimeMinHeap } from './due-heap.ts'
import { PackedDueTimes, type PackedDueTimesChunk, type DueEntryVisitor } from './packed-times.ts'

/** A chunk of the entries of one wheel slot, as stored in a snapshot. */
export interface DueTimeWheelChunk extends PackedDueTimesChunk {
  readonly level: number
  readonly slot: number
  /** Lower bound on the due times in the slot. */
  readonly earliestMs: number
}

/**
 * The slot length of each level, finest level first. An entry goes to the first level whose 64 slots cover its due
 * time. If no level covers it, the entry goes to the last level.
 */
const SLOT_MS = [2 ** 12, 2 ** 18, 2 ** 24] as const
const SLOTS = 64
/**
 * The lead time of each level. The entries of a slot move to the next finer level this long before the earliest of them
 * is due.
 */
const CASCADE_LEAD_MS = [1_000, 30_000, 60_000] as const
/** Entries due within this time go directly to the heap. */
const HEAP_HORIZON_MS = 2_000
/** Number of entries that one step processes. A step takes about a millisecond. */
const ENTRIES_PER_STEP = 10_000

export class DueTimeWheel {
  count = 0
  #nowMs: number
  readonly #isWanted: (position: number) => boolean
  readonly #near = new DueTimeMinHeap()
  /** The entries that `take` has returned, stored as alternating due times and log positions. */
  readonly #taken = new Deque<number>()
  /** The slots of each level, keyed by start time divided by slot length. */
  readonly #levels: readonly Map<number, PackedDueTimes>[] = SLOT_MS.map(() => new Map<number, PackedDueTimes>())

  constructor(nowMs: number, isWanted: (position: number) => boolean) {
    this.#nowMs = nowMs
    this.#isWanted = isWanted
  }

  add(dueMs: number, position: number): void {
    this.count++
    const aheadMs = dueMs - this.#nowMs
    if (aheadMs < HEAP_HORIZON_MS) this.#near.push(dueMs, position)
    else if (aheadMs < SLOT_MS[0] * SLOTS) this.#put(0, dueMs, position)
    else this.#put(aheadMs < SLOT_MS[1] * SLOTS ? 1 : 2, dueMs, position)
  }

  /**
   * Takes up to `countMax` positions that are due at `nowMs`, earliest first. If `isMore` is set, the caller should
   * yield and call again.
   */
  take(nowMs: number, countMax: number): { readonly places: readonly number[]; readonly isMore: boolean } {
    if (NARU_INJECT_BUGS && isBugInjected('deliver-slot-early')) nowMs += SLOT_MS[0]
    this.#nowMs = nowMs
    const places: number[] = []
    if (!this.#cascade(nowMs)) return { places, isMore: true }
    while (this.#near.firstMs <= nowMs && places.length < countMax) {
      const dueMs = this.#near.firstMs
      const position = this.#near.pop()
      places.push(position)
      this.#remember(dueMs, position)
    }
    this.count -= places.length
    return { places, isMore: this.#near.firstMs <= nowMs }
  }

  /** The time at which `take` should be called next, or infinity if the wheel is empty. */
  get nextMs(): number {
    let nextMs = this.#near.firstMs
    for (const [level, slots] of this.#levels.entries()) {
      for (const { earliestMs } of slots.values()) nextMs = Math.min(nextMs, earliestMs - CASCADE_LEAD_MS[level])
    }
    return nextMs
  }

  /**
   * Visits entries that are due from `fromMs` up to but excluding `untilMs`, in no particular order. `visit` returns
   * true to accept an entry. The scan may skip late entries, but it always visits the earliest `countMin` accepted
   * ones.
   *
   * The first step takes a snapshot of the wheel. Each step takes about a millisecond.
   */
  *scanRange(
    fromMs: number,
    untilMs: number,
    countMin: number,
    visit: (dueMs: number, position: number) => boolean,
  ): Iterable<void> {
    let count = 0
    let reachedMs = Number.NEGATIVE_INFINITY
    const counted: DueEntryVisitor = (dueMs, position) => {
      if (dueMs < fromMs || dueMs >= untilMs || !visit(dueMs, position)) return
      reachedMs = Math.max(reachedMs, dueMs)
      count++
    }
    const slots = this.#levels.flatMap((level, i) =>
      Array.from(level).flatMap(([number, slot]) => ((number + 1) * SLOT_MS[i] > fromMs ? [slot.copy()] : [])),
    )
    this.#near.each(counted)
    let left = ENTRIES_PER_STEP
    for (const slot of slots.sort((a, b) => a.earliestMs - b.earliestMs)) {
      if (slot.earliestMs >= untilMs || (count >= countMin && slot.earliestMs > reachedMs)) return
      while (slot.count > 0) {
        const before = slot.count
        slot.take(left, counted)
        left -= before - slot.count
        if (left > 0) continue
        yield
        left = ENTRIES_PER_STEP
      }
    }
  }

  /**
   * Visits every pending position once, including those that were taken, and may also visit stale ones. Each step takes
   * about a millisecond.
   */
  *scanAll(visit: (position: number) => void): Iterable<void> {
    // A taken record may have been returned to the wheel.
    const taken = new Set<number>()
    for (let i = 1; i < this.#taken.count; i += 2) taken.add(this.#taken.at(i))
    yield* this.scanRange(-Infinity, Infinity, Infinity, (_, position) => {
      if (!taken.has(position)) visit(position)
      return true
    })
    let count = 0
    for (const position of taken) {
      visit(position)
      if (++count % ENTRIES_PER_STEP === 0) yield
    }
  }

  /** Removes entries that are no longer pending, in steps of about a millisecond. */
  *sweep(): Iterable<void> {
    for (const slots of this.#levels) {
      for (const [number, slot] of [...slots]) {
        // Pending entries are reinserted at the end of their slot.
        for (let left = slot.count; left > 0 && slots.get(number) === slot; left -= ENTRIES_PER_STEP) {
          const before = slot.count
          slot.take(Math.min(left, ENTRIES_PER_STEP), (dueMs, position) => {
            if (this.#isWanted(position)) slot.add(dueMs, position)
          })
          this.count -= before - slot.count
          yield
        }
      }
    }
  }

  /**
   * Returns a snapshot of the wheel as chunks, which `addPiece` loads into another wheel. It includes all pending
   * entries and may include stale ones. Each iteration step takes about a millisecond.
   */
  capture(): Iterable<DueTimeWheelChunk> {
    const slots = this.#levels.flatMap((level, i) =>
      Array.from(level, ([slot, times]) => ({ level: i, slot, times: times.copy() })),
    )
    const others: number[] = []
    this.#near.each((dueMs, position) => others.push(dueMs, position))
    for (let i = 0; i < this.#taken.count; i++) others.push(this.#taken.at(i))
    return capturedPieces(slots, others)
  }

  addPiece({ level, slot, earliestMs, count, bytes }: DueTimeWheelChunk): void {
    this.count += count
    this.#slot(level, slot).addPiece({ count, bytes }, earliestMs)
  }

  /**
   * Remembers an entry that `take` returned. Each call also rechecks two older entries and drops those that are no
   * longer pending, so the list stays within twice the number of pending entries.
   */
  #remember(dueMs: number, position: number): void {
    const taken = this.#taken
    taken.push(dueMs)
    taken.push(position)
    for (let i = 0; i < 2 && taken.count > 0; i++) {
      const earlierMs = taken.shift()!
      const earlier = taken.shift()!
      if (!this.#isWanted(earlier)) continue
      taken.push(earlierMs)
      taken.push(earlier)
    }
  }

  #put(level: number, dueMs: number, position: number): void {
    this.#slot(level, Math.floor(dueMs / SLOT_MS[level])).add(dueMs, position)
  }

  #slot(level: number, number: number): PackedDueTimes {
    const slots = this.#levels[level]
    let slot = slots.get(number)
    if (slot === undefined) slots.set(number, (slot = new PackedDueTimes(number * SLOT_MS[level])))
    return slot
  }

  /**
   * Moves the entries of slots that are due soon to the next finer level. Returns false if work remains, in which case
   * no entries may be taken yet.
   */
  #cascade(nowMs: number): boolean {
    let left = ENTRIES_PER_STEP
    for (let level = SLOT_MS.length - 1; level >= 0; level--) {
      const slots = this.#levels[level]
      const down: DueEntryVisitor =
        level === 0
          ? (dueMs, position) => this.#near.push(dueMs, position)
          : (dueMs, position) => this.#put(level - 1, dueMs, position)
      for (const [number, slot] of slots) {
        if (slot.earliestMs > nowMs + CASCADE_LEAD_MS[level]) continue
        const before = slot.count
        slot.take(left, down)
        left -= before - slot.count
        if (slot.count > 0) return false
        slots.delete(number)
      }
    }
    return true
  }
}

interface CapturedSlot {
  readonly level: number
  readonly slot: number
  readonly times: PackedDueTimes
}

/**
 * Encodes a snapshot of the wheel as chunks. `others` holds the entries that are in no slot, as alternating due times
 * and log positions.
 */
function* capturedPieces(slots: readonly CapturedSlot[], others: readonly number[]): Iterable<DueTimeWheelChunk> {
  for (const { level, slot, times } of slots) {
    const { earliestMs } = times
    for (const piece of times.pieces()) yield { level, slot, earliestMs, ...piece }
  }
  for (let from = 0; from < others.length; from += ENTRIES_PER_STEP * 2) {
    // Use a temporary wheel to encode these entries. Its current time is in the distant past, so it puts them all in
    // its coarsest level.
    const some = new DueTimeWheel(Number.NEGATIVE_INFINITY, () => true)
    const end = Math.min(from + ENTRIES_PER_STEP * 2, others.length)
    for (let i = from; i < end; i += 2) some.add(others[i], others[i + 1])
    yield* some.capture()
  }
}
