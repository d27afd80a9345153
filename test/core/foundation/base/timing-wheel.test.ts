import { expect, test } from 'bun:test'
import { fc } from '../../../fast-check.ts'
import { TimingWheel, type TimingWheelHandle } from '../../../../src/core/foundation/base/index.ts'

/** Reference model of the timing wheel: a list that is sorted on each `advance`. */
class SortedList {
  #nowMs: number
  #waiting: { deadlineMs: number; item: number }[] = []

  constructor(nowMs: number) {
    this.#nowMs = Math.floor(nowMs)
  }

  get count(): number {
    return this.#waiting.length
  }

  add(deadlineMs: number, item: number): void {
    this.#waiting.push({ deadlineMs: Math.ceil(deadlineMs), item })
  }

  cancel(item: number): boolean {
    const before = this.#waiting.length
    this.#waiting = this.#waiting.filter((w) => w.item !== item)
    return this.#waiting.length < before
  }

  /**
   * Returns the due items. Items that were already overdue when added come first, in insertion order, because the wheel
   * does not sort them.
   */
  advance(nowMs: number): number[] {
    const overdue = this.#waiting.filter((w) => w.deadlineMs <= this.#nowMs)
    const waiting = this.#waiting.filter((w) => w.deadlineMs > this.#nowMs)
    this.#nowMs = Math.max(this.#nowMs, Math.floor(nowMs))
    waiting.sort((a, b) => a.deadlineMs - b.deadlineMs)
    const due = waiting.filter((w) => w.deadlineMs <= this.#nowMs)
    this.#waiting = waiting.filter((w) => w.deadlineMs > this.#nowMs)
    return [...overdue, ...due].map((w) => w.item)
  }

  earliest(): number | null {
    return this.#waiting.length === 0 ? null : Math.min(...this.#waiting.map((w) => w.deadlineMs))
  }
}

const distance = fc.oneof(
  fc.integer({ min: -50, max: 300 }),
  fc.integer({ min: 0, max: 300_000 }),
  fc.constantFrom(63, 64, 65, 4095, 4096, 4097, 262_143, 262_144),
  fc.integer({ min: 0, max: 2 ** 45 }),
  fc.double({ min: 0, max: 5000, noNaN: true }),
)
const step = fc.oneof(
  { weight: 4, arbitrary: fc.record({ kind: fc.constant('add' as const), distance }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant('cancel' as const), pick: fc.nat() }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant('advance' as const), distance }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('sleep' as const) }) },
)

test('TimingWheel matches a sorted list under random add, cancel and advance operations', async () => {
  await fc.assert(
    fc.property(
      fc.oneof(fc.constant(0), fc.integer({ min: 0, max: 10_000 }), fc.constant(1_790_000_000_000)),
      fc.array(step, { maxLength: 120, size: 'max' }),
      (startMs, steps) => {
        const wheel = new TimingWheel<number>(startMs)
        const list = new SortedList(startMs)
        const handles: TimingWheelHandle<number>[] = []
        let nowMs = startMs
        for (const s of steps) {
          if (s.kind === 'add') {
            list.add(nowMs + s.distance, handles.length)
            handles.push(wheel.add(nowMs + s.distance, handles.length))
          } else if (s.kind === 'cancel') {
            if (handles.length === 0) continue
            const item = s.pick % handles.length
            expect(wheel.cancel(handles[item])).toBe(list.cancel(item))
          } else if (s.kind === 'advance') {
            nowMs += Math.max(0, s.distance)
            expect(wheel.advance(nowMs)).toEqual(list.advance(nowMs))
          } else {
            const asleepUntil = wheel.nextDeadline()
            const earliest = list.earliest()
            expect(asleepUntil === null).toBe(earliest === null)
            if (asleepUntil === null || earliest === null) continue
            // If several deadlines have passed, the wheel may return any of them, because all are due.
            expect(asleepUntil).toBeLessThanOrEqual(Math.max(earliest, nowMs))
            nowMs = Math.max(nowMs, asleepUntil)
            expect(wheel.advance(nowMs)).toEqual(list.advance(nowMs))
          }
          expect(wheel.count).toBe(list.count)
        }
      },
    ),
    { numRuns: 400 },
  )
})

test('a timer does not fire even a fraction of a millisecond before its deadline', () => {
  const wheel = new TimingWheel<string>(1000.7)
  wheel.add(1001.2, 'a')
  expect(wheel.nextDeadline()).toBe(1002)
  expect(wheel.advance(1001.2)).toEqual([])
  expect(wheel.advance(1001.999)).toEqual([])
  expect(wheel.advance(1002)).toEqual(['a'])
})

test('TimingWheel.nextDeadline returns the exact earliest deadline, however far away it is, if no timer was cancelled', () => {
  const wheel = new TimingWheel<number>(123)
  for (const deadlineMs of [123 + 2 ** 40, 900_000, 70_001, 4_200, 200]) {
    wheel.add(deadlineMs, deadlineMs)
    expect(wheel.nextDeadline()).toBe(deadlineMs)
  }
})

test('cancel returns false for a timer that has already fired or been cancelled', () => {
  const wheel = new TimingWheel<string>(0)
  const fired = wheel.add(5, 'fired')
  const cancelled = wheel.add(6, 'cancelled')
  expect(cancelled.isWaiting).toBe(true)
  expect(wheel.cancel(cancelled)).toBe(true)
  expect(wheel.cancel(cancelled)).toBe(false)
  expect(wheel.advance(10)).toEqual(['fired'])
  expect(wheel.cancel(fired)).toBe(false)
  expect(wheel.count).toBe(0)
  expect(wheel.nextDeadline()).toBeNull()
})
