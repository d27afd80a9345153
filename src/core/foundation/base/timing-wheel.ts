// A hierarchical timing wheel with millisecond resolution. Each wheel has 64 slots, is 64 times coarser than the one
// below, and is created on demand. An item is stored on the wheel of the highest base-64 digit in which its deadline
// differs from the current time, and cascades down when time reaches its slot. `add` and `cancel` take constant time.
//
// Items never expire early: deadlines are rounded up and the current time is rounded down. Equal deadlines expire in
// insertion order. The wheel has no clock or callbacks. Its owner sleeps until `nextDeadline` and then calls `advance`.

import { assert } from './assert.ts'

const SLOTS = 64

/** A pending item, linked into its slot's list. It also serves as the handle for `cancel`. */
export class TimingWheelHandle<Item> {
  readonly deadlineMs: number
  readonly item: Item
  /** List links, managed by the wheel. They are null once the item has expired or been cancelled. */
  previous: TimingWheelHandle<Item> | null = null
  next: TimingWheelHandle<Item> | null = null

  constructor(deadlineMs: number, item: Item) {
    this.deadlineMs = deadlineMs
    this.item = item
  }

  get isWaiting(): boolean {
    return this.next !== null
  }
}

/** The sentinel node of a slot's circular list. It carries no item. */
type Head<Item> = TimingWheelHandle<Item | null>

class Wheel<Item> {
  readonly heads: Head<Item>[] = []
  /** A lower bound on the deadlines in each slot. It is not updated when an item is cancelled. */
  readonly earliestMs = new Float64Array(SLOTS).fill(Number.POSITIVE_INFINITY)
  /**
   * `low` and `high` are the two halves of a 64-bit bitmap with one bit per slot. A set bit means that the slot may
   * contain items. The bit is cleared only when a search finds the slot empty.
   */
  low = 0
  high = 0

  constructor() {
    for (let slot = 0; slot < SLOTS; slot++) this.heads.push(createSentinel())
  }

  add(slot: number, handle: TimingWheelHandle<Item>): void {
    append(this.heads[slot], handle)
    if (handle.deadlineMs < this.earliestMs[slot]) this.earliestMs[slot] = handle.deadlineMs
    if (slot < 32) this.low |= 1 << slot
    else this.high |= 1 << (slot - 32)
  }

  clear(slot: number): void {
    this.earliestMs[slot] = Number.POSITIVE_INFINITY
    if (slot < 32) this.low &= ~(1 << slot)
    else this.high &= ~(1 << (slot - 32))
  }

  /** Returns the first occupied slot, or -1 if the wheel is empty. */
  firstSlot(): number {
    for (;;) {
      const slot = this.low !== 0 ? lowestBit(this.low) : this.high !== 0 ? 32 + lowestBit(this.high) : -1
      if (slot < 0) return -1
      const head = this.heads[slot]
      if (head.next !== head) return slot
      this.clear(slot)
    }
  }
}

export class TimingWheel<Item> {
  #nowMs: number
  #count = 0
  readonly #wheels: Wheel<Item>[] = []
  readonly #overdue: Head<Item> = createSentinel()

  constructor(nowMs: number) {
    this.#nowMs = Math.floor(nowMs)
  }

  get count(): number {
    return this.#count
  }

  add(deadlineMs: number, item: Item): TimingWheelHandle<Item> {
    assert(deadlineMs < Number.MAX_SAFE_INTEGER, 'a deadline is a time')
    const handle = new TimingWheelHandle(Math.ceil(deadlineMs), item)
    this.#insert(handle)
    this.#count++
    return handle
  }

  /** Cancels an item. Returns false if it has already expired or been cancelled. */
  cancel(handle: TimingWheelHandle<Item>): boolean {
    if (handle.next === null) return false
    unlink(handle)
    this.#count--
    return true
  }

  /** Advances to `nowMs` and returns the expired items, earliest deadline first. Time never moves backwards. */
  advance(nowMs: number): Item[] {
    const due: Item[] = []
    this.#drainInto(this.#overdue, due)
    const target = Math.floor(nowMs)
    for (;;) {
      const level = this.#lowestLevel()
      if (level < 0) break
      const slot = this.#wheels[level].firstSlot()
      const slotStartMs = this.#slotStart(level, slot)
      if (slotStartMs > target) break
      this.#nowMs = slotStartMs
      this.#cascade(level, slot)
      this.#drainInto(this.#overdue, due)
    }
    if (target > this.#nowMs) this.#nowMs = target
    return due
  }

  /**
   * Returns the earliest deadline, which may be in the past, or null if no item is pending. After a cancellation the
   * result may be too early.
   */
  nextDeadline(): number | null {
    if (this.#overdue.next !== this.#overdue) return this.#overdue.next!.deadlineMs
    const level = this.#lowestLevel()
    if (level < 0) return null
    const wheel = this.#wheels[level]
    return wheel.earliestMs[wheel.firstSlot()]
  }

  /**
   * Returns the level of the lowest wheel that contains items, or -1 if all wheels are empty. The items on that wheel
   * expire before those on higher wheels.
   */
  #lowestLevel(): number {
    for (let level = 0; level < this.#wheels.length; level++) if (this.#wheels[level].firstSlot() >= 0) return level
    return -1
  }

  #slotStart(level: number, slot: number): number {
    const slotMs = SLOTS ** level
    const rotationMs = slotMs * SLOTS
    return Math.floor(this.#nowMs / rotationMs) * rotationMs + slot * slotMs
  }

  #insert(handle: TimingWheelHandle<Item>): void {
    if (handle.deadlineMs <= this.#nowMs) {
      append(this.#overdue, handle)
      return
    }
    let level = 0
    let now = this.#nowMs
    let deadline = handle.deadlineMs
    for (;;) {
      const nowAbove = Math.floor(now / SLOTS)
      const deadlineAbove = Math.floor(deadline / SLOTS)
      if (nowAbove === deadlineAbove) break
      now = nowAbove
      deadline = deadlineAbove
      level++
    }
    while (this.#wheels.length <= level) this.#wheels.push(new Wheel())
    this.#wheels[level].add(deadline % SLOTS, handle)
  }

  /** Empties a slot whose time has arrived. Its items move to lower wheels or to the overdue list. */
  #cascade(level: number, slot: number): void {
    const wheel = this.#wheels[level]
    const head = wheel.heads[slot]
    let handle = head.next!
    head.next = head
    head.previous = head
    wheel.clear(slot)
    while (handle !== head) {
      const next = handle.next!
      this.#insert(handle as TimingWheelHandle<Item>)
      handle = next
    }
  }

  #drainInto(head: Head<Item>, due: Item[]): void {
    for (let handle = head.next!; handle !== head; handle = head.next!) {
      unlink(handle)
      this.#count--
      due.push((handle as TimingWheelHandle<Item>).item)
    }
  }
}

function createSentinel<Item>(): Head<Item> {
  const head: Head<Item> = new TimingWheelHandle<Item | null>(0, null)
  head.next = head
  head.previous = head
  return head
}

function append<Item>(head: Head<Item>, handle: TimingWheelHandle<Item>): void {
  const link: TimingWheelHandle<Item | null> = handle
  link.next = head
  link.previous = head.previous
  head.previous!.next = link
  head.previous = link
}

function unlink<Item>(handle: TimingWheelHandle<Item>): void {
  handle.previous!.next = handle.next
  handle.next!.previous = handle.previous
  handle.previous = null
  handle.next = null
}

function lowestBit(bits: number): number {
  return 31 - Math.clz32(bits & -bits)
}
