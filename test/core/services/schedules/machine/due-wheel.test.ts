import { expect, test } from 'bun:test'
import { DueTimeWheel } from '../../../../../src/core/services/schedules/machine/due-wheel.ts'
import { fc } from '../../../../fast-check.ts'

interface Entry {
  readonly dueMs: number
  readonly place: number
}

const compareEntries = (a: Entry, b: Entry): number => a.dueMs - b.dueMs || a.place - b.place

const START_MS = 1_800_000_000_000
const DAY_MS = 86_400_000
const ahead = fc.oneof(
  fc.integer({ min: -5_000, max: 10_000 }),
  fc.integer({ min: 0, max: 600_000 }),
  fc.constantFrom(1_999, 2_000, 4_095, 4_096, 262_143, 262_144, 16_777_215, 16_777_216),
  fc.integer({ min: 0, max: 400 * DAY_MS }),
)
const step = fc.oneof(
  {
    weight: 4,
    arbitrary: fc.record({ kind: fc.constant('add' as const), ahead, jump: fc.integer({ min: 1, max: 9 }) }),
  },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant('pass' as const), ahead, countMax: fc.nat({ max: 20 }) }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant('sleep' as const) }) },
  {
    weight: 1,
    arbitrary: fc.record({
      kind: fc.constant('look' as const),
      from: fc.oneof(fc.constant(-START_MS), ahead),
      ahead,
      limit: fc.integer({ min: 1, max: 9 }),
    }),
  },
)

test('the timing wheel returns exactly the due entries, ordered by due time and then by offset', async () => {
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 200 }), (steps) => {
      const wheel = new DueTimeWheel(START_MS, () => true)
      let waiting: Entry[] = []
      let nowMs = START_MS
      let place = 0
      const take = (countMax: number): void => {
        const due = waiting.filter(({ dueMs }) => dueMs <= nowMs).sort(compareEntries)
        const taken = wheel.take(nowMs, countMax)
        expect(taken.places).toEqual(due.slice(0, countMax).map((entry) => entry.place))
        expect(taken.isMore).toBe(due.length > countMax)
        waiting = waiting.filter((entry) => !taken.places.includes(entry.place))
      }
      for (const one of steps) {
        if (one.kind === 'add') {
          place += one.jump
          const entry = { dueMs: nowMs + one.ahead, place }
          wheel.add(entry.dueMs, place)
          waiting.push(entry)
        } else if (one.kind === 'pass') {
          nowMs += Math.max(0, one.ahead)
          take(one.countMax)
        } else if (one.kind === 'sleep') {
          // A caller that wakes at `nextMs` is never late.
          const earliestMs = Math.min(...waiting.map(({ dueMs }) => dueMs))
          expect(wheel.nextMs).toBeLessThanOrEqual(earliestMs)
          for (let turns = 0; waiting.length > 0 && nowMs < earliestMs; turns++) {
            nowMs = Math.max(nowMs, wheel.nextMs)
            take(Infinity)
            expect(turns).toBeLessThan(9)
          }
        } else {
          const seen: Entry[] = []
          const untilMs = nowMs + one.ahead
          const fromMs = nowMs + one.from
          const visit = (dueMs: number, at: number): boolean => seen.push({ dueMs, place: at }) > 0
          for (const _ of wheel.scanRange(fromMs, untilMs, one.limit, visit));
          const expected = waiting.filter(({ dueMs }) => dueMs >= fromMs && dueMs < untilMs).sort(compareEntries)
          expect(seen.sort(compareEntries).slice(0, one.limit)).toEqual(expected.slice(0, one.limit))
        }
        expect(wheel.count).toBe(waiting.length)
      }
    }),
  )
})

/** Drains the wheel and returns the offsets in order of due time. */
function drainWheel(wheel: DueTimeWheel): number[] {
  const all: number[] = []
  for (let isMore = true; isMore;) {
    const due = wheel.take(1e15, 1_000)
    all.push(...due.places)
    isMore = due.isMore
  }
  return all
}

test('a timing wheel restored from a snapshot returns all unfinished entries, including those taken before the snapshot', async () => {
  const op = fc.oneof(
    {
      weight: 9,
      arbitrary: fc.record({ kind: fc.constant('add' as const), ahead, jump: fc.integer({ min: 1, max: 9 }) }),
    },
    { weight: 3, arbitrary: fc.record({ kind: fc.constant('pass' as const), ahead, countMax: fc.nat({ max: 20 }) }) },
    { weight: 1, arbitrary: fc.record({ kind: fc.constant('reload' as const) }) },
  )
  await fc.assert(
    fc.property(fc.array(op, { maxLength: 200 }), (ops) => {
      const all = new Map<number, number>()
      const isWanted = (place: number): boolean => all.has(place)
      let wheel = new DueTimeWheel(START_MS, isWanted)
      let nowMs = START_MS
      let place = 0
      for (const one of ops) {
        if (one.kind === 'add') {
          place += one.jump
          all.set(place, nowMs + one.ahead)
          wheel.add(nowMs + one.ahead, place)
        } else if (one.kind === 'pass') {
          nowMs += Math.max(0, one.ahead)
          for (const taken of wheel.take(nowMs, one.countMax).places) if (taken % 2 === 0) all.delete(taken)
        } else {
          const pieces = wheel.capture()
          // Changes made after `capture` do not affect the pieces, although they are read later.
          wheel.add(nowMs, place + 10)
          wheel.take(nowMs + DAY_MS, 5)
          wheel = new DueTimeWheel(nowMs, isWanted)
          for (const piece of pieces) wheel.addPiece(piece)
        }
      }
      const last = new DueTimeWheel(nowMs, isWanted)
      for (const piece of wheel.capture()) last.addPiece(piece)
      const expected = [...all].sort(([a, aMs], [b, bMs]) => aMs - bMs || a - b).map(([at]) => at)
      expect(drainWheel(last).filter(isWanted)).toEqual(expected)
    }),
  )
})

test('sweeping the timing wheel removes obsolete entries and retains all others', () => {
  const isWanted = (place: number): boolean => place % 10 === 0
  const wheel = new DueTimeWheel(START_MS, isWanted)
  const dueOf = (place: number): number => START_MS + ((place * 7_919) % 3_600_000)
  for (let place = 0; place < 50_000; place++) wheel.add(dueOf(place), place)
  for (const _ of wheel.sweep());
  expect(wheel.count).toBeLessThan(15_000)
  const taken = drainWheel(wheel).filter(isWanted)
  const expected = Array.from({ length: 5_000 }, (_, i) => i * 10)
  expect(taken).toEqual(expected.sort((a, b) => dueOf(a) - dueOf(b) || a - b))
})

test('the timing wheel processes a large slot in steps and returns no entry until it has processed the entire slot', () => {
  const wheel = new DueTimeWheel(START_MS, () => true)
  const count = 120_000
  for (let place = 0; place < count; place++) wheel.add(START_MS + 3_600_000 - (place % 1_000), place)
  const nowMs = START_MS + 3_600_000
  let turns = 0
  let taken = wheel.take(nowMs, count)
  for (; taken.places.length === 0; taken = wheel.take(nowMs, count))
    expect([taken.isMore, ++turns < 99]).toEqual([true, true])
  expect(turns).toBeGreaterThan(10)
  expect([taken.places.length, taken.places[0], taken.places[1], taken.places.at(-1)]).toEqual([
    count,
    999,
    1_999,
    119_000,
  ])
})
