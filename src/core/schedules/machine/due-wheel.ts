// When the records of one topic are due: a hierarchical timing wheel whose slots are a few bytes an entry, so that ten million records that
// are due far ahead take some tens of megabytes. What is due within seconds is on a heap, in exact order.
//
//   slots of 4.7 h ──▶ slots of 4.4 min ──▶ slots of 4.1 s ──▶ heap ──▶ due, by time and then by place
//
// A slot is emptied into the level below before its first entry is due, and in steps, so that a large one holds nobody up. It reads no
// clock. Places are the numbers that records have in their log; `isWanted` says whether they are still to be delivered.
//
// What was taken off is remembered as long as it is wanted: a wheel that is made of a captured one gives it again.

import { Deque, isPlanted } from '../../base/index.ts'
import { DueHeap } from './due-heap.ts'
import { PackedTimes, type TimesPiece, type VisitTime } from './packed-times.ts'

/** Some entries of one slot. */
export interface DuePiece extends TimesPiece {
  readonly level: number
  readonly slot: number
  /** Nothing in the slot is due before. */
  readonly earliestMs: number
}

/** From the finest level on. An entry lies on the first level whose next 64 slots reach it, else on the last. */
const SLOT_MS = [2 ** 12, 2 ** 18, 2 ** 24] as const
const SLOTS = 64
/** How long before its first entry is due a slot is emptied. */
const AHEAD_MS = [1_000, 30_000, 60_000] as const
/** What is due within this goes to the heap at once. */
const NEAR_MS = 2_000
/** About a millisecond. */
const MOVED_PER_STEP = 10_000

export class DueWheel {
  count = 0
  #nowMs: number
  readonly #isWanted: (place: number) => boolean
  readonly #near = new DueHeap()
  /** Time and place in turn, of what was taken off. */
  readonly #taken = new Deque<number>()
  /** By number of the slot: its start divided by its length. */
  readonly #levels: readonly Map<number, PackedTimes>[] = SLOT_MS.map(() => new Map<number, PackedTimes>())

  constructor(nowMs: number, isWanted: (place: number) => boolean) {
    this.#nowMs = nowMs
    this.#isWanted = isWanted
  }

  add(dueMs: number, place: number): void {
    this.count++
    const aheadMs = dueMs - this.#nowMs
    if (aheadMs < NEAR_MS) this.#near.push(dueMs, place)
    else if (aheadMs < SLOT_MS[0] * SLOTS) this.#put(0, dueMs, place)
    else this.#put(aheadMs < SLOT_MS[1] * SLOTS ? 1 : 2, dueMs, place)
  }

  /**
   * Takes up to `countMax` places that are due at `nowMs`, the earliest first. `isMore`: others may be due too, which the next call, in a
   * later turn, gives.
   */
  take(nowMs: number, countMax: number): { readonly places: readonly number[]; readonly isMore: boolean } {
    if (NARU_PLANTS && isPlanted('deliver-slot-early')) nowMs += SLOT_MS[0]
    this.#nowMs = nowMs
    const places: number[] = []
    if (!this.#empty(nowMs)) return { places, isMore: true }
    while (this.#near.firstMs <= nowMs && places.length < countMax) {
      const dueMs = this.#near.firstMs
      const place = this.#near.pop()
      places.push(place)
      this.#remember(dueMs, place)
    }
    this.count -= places.length
    return { places, isMore: this.#near.firstMs <= nowMs }
  }

  /** When to call `take` next; infinite: not before something is added. */
  get nextMs(): number {
    let nextMs = this.#near.firstMs
    for (const [level, slots] of this.#levels.entries()) {
      for (const { earliestMs } of slots.values()) nextMs = Math.min(nextMs, earliestMs - AHEAD_MS[level])
    }
    return nextMs
  }

  /**
   * Visits what is due from `fromMs` to before `untilMs`, as it is at the first step: the earliest `countMin` of those for which `visit`
   * returns true, and others beside, in no order. Each step takes about a millisecond: what is visited in the first one is of one moment.
   */
  *steps(
    fromMs: number,
    untilMs: number,
    countMin: number,
    visit: (dueMs: number, place: number) => boolean,
  ): Iterable<void> {
    let count = 0
    let reachedMs = Number.NEGATIVE_INFINITY
    const counted: VisitTime = (dueMs, place) => {
      if (dueMs < fromMs || dueMs >= untilMs || !visit(dueMs, place)) return
      reachedMs = Math.max(reachedMs, dueMs)
      count++
    }
    const slots = this.#levels.flatMap((level, i) =>
      Array.from(level).flatMap(([number, slot]) => ((number + 1) * SLOT_MS[i] > fromMs ? [slot.copy()] : [])),
    )
    this.#near.each(counted)
    let left = MOVED_PER_STEP
    for (const slot of slots.sort((a, b) => a.earliestMs - b.earliestMs)) {
      if (slot.earliestMs >= untilMs || (count >= countMin && slot.earliestMs > reachedMs)) return
      while (slot.count > 0) {
        const before = slot.count
        slot.take(left, counted)
        left -= before - slot.count
        if (left > 0) continue
        yield
        left = MOVED_PER_STEP
      }
    }
  }

  /** Lets go of what is not wanted any more, in steps of about a millisecond. */
  *sweep(): Iterable<void> {
    for (const slots of this.#levels) {
      for (const [number, slot] of [...slots]) {
        // What is wanted goes to the end of its slot.
        for (let left = slot.count; left > 0 && slots.get(number) === slot; left -= MOVED_PER_STEP) {
          const before = slot.count
          slot.take(Math.min(left, MOVED_PER_STEP), (dueMs, place) => {
            if (this.#isWanted(place)) slot.add(dueMs, place)
          })
          this.count -= before - slot.count
          yield
        }
      }
    }
  }

  /** All that is wanted at this moment, and other entries beside, for `addPiece` of another wheel. Drawn in steps of a millisecond. */
  capture(): Iterable<DuePiece> {
    const slots = this.#levels.flatMap((level, i) =>
      Array.from(level, ([slot, times]) => ({ level: i, slot, times: times.copy() })),
    )
    const others: number[] = []
    this.#near.each((dueMs, place) => others.push(dueMs, place))
    for (let i = 0; i < this.#taken.count; i++) others.push(this.#taken.at(i))
    return capturedPieces(slots, others)
  }

  addPiece({ level, slot, earliestMs, count, bytes }: DuePiece): void {
    this.count += count
    this.#slot(level, slot).addPiece({ count, bytes }, earliestMs)
  }

  /** With each entry that comes two are looked at, so that no more are kept than twice of what is wanted. */
  #remember(dueMs: number, place: number): void {
    const taken = this.#taken
    taken.push(dueMs)
    taken.push(place)
    for (let i = 0; i < 2 && taken.count > 0; i++) {
      const earlierMs = taken.shift()!
      const earlier = taken.shift()!
      if (!this.#isWanted(earlier)) continue
      taken.push(earlierMs)
      taken.push(earlier)
    }
  }

  #put(level: number, dueMs: number, place: number): void {
    this.#slot(level, Math.floor(dueMs / SLOT_MS[level])).add(dueMs, place)
  }

  #slot(level: number, number: number): PackedTimes {
    const slots = this.#levels[level]
    let slot = slots.get(number)
    if (slot === undefined) slots.set(number, (slot = new PackedTimes(number * SLOT_MS[level])))
    return slot
  }

  /** Moves down what is due soon. False: there is more to move, and nothing may be taken before. */
  #empty(nowMs: number): boolean {
    let left = MOVED_PER_STEP
    for (let level = SLOT_MS.length - 1; level >= 0; level--) {
      const slots = this.#levels[level]
      const down: VisitTime =
        level === 0
          ? (dueMs, place) => this.#near.push(dueMs, place)
          : (dueMs, place) => this.#put(level - 1, dueMs, place)
      for (const [number, slot] of slots) {
        if (slot.earliestMs > nowMs + AHEAD_MS[level]) continue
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
  readonly times: PackedTimes
}

/** `others`: time and place in turn. */
function* capturedPieces(slots: readonly CapturedSlot[], others: readonly number[]): Iterable<DuePiece> {
  for (const { level, slot, times } of slots) {
    const { earliestMs } = times
    for (const piece of times.pieces()) yield { level, slot, earliestMs, ...piece }
  }
  for (let from = 0; from < others.length; from += MOVED_PER_STEP * 2) {
    // On a wheel of long ago everything lies in the slots of the last level.
    const some = new DueWheel(Number.NEGATIVE_INFINITY, () => true)
    const end = Math.min(from + MOVED_PER_STEP * 2, others.length)
    for (let i = from; i < end; i += 2) some.add(others[i], others[i + 1])
    yield* some.capture()
  }
}
