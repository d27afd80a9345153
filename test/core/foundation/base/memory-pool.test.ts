// Tests the rule by which transfers share a memory pool, and the table of budgets.

import { expect, test } from 'bun:test'
import * as fc from 'fast-check'
import { limits, MEMORY_BUDGETS, memoryBudgetsFor, MemoryPool } from '../../../../src/core/foundation/base/index.ts'
import { SimClock } from '../../../sim/clock.ts'

const MIB = 1 << 20
const STALL_MS = 30_000
const RATE = limits.TRANSFER_BYTES_PER_S_MIN

/** The pool has a general share of 48 MiB, and a spare share of which one topic may take 4 MiB. */
function createPool() {
  const clock = new SimClock()
  const pool = new MemoryPool(64 * MIB, clock, STALL_MS)
  const events: string[] = []
  const hold = (topic: string, mib: number) => {
    const reservation = pool.reserve(topic)
    expect(reservation.tryGrow(mib * MIB)).toBe(true)
    return reservation
  }
  const wait = (name: string, mib: number, isAbandoned = () => false) => {
    const reservation = pool.reserve(name[0])
    void reservation.wait(mib * MIB, isAbandoned).then((isReserved) => events.push(isReserved ? name : `-${name}`))
    clock.pass(1)
    return reservation
  }
  const lend = (name: string, reservation: ReturnType<typeof hold>) =>
    reservation.lend(() => events.push(`closed ${name}`))
  return { clock, pool, events, hold, wait, lend }
}

test('a crowded topic and a large transfer cannot take the spare share, but a quiet topic can', () => {
  const { pool, hold } = createPool()
  hold('a', 48)
  expect(pool.reserve('a').roomBytes).toBe(limits.TRANSFER_ALLOWANCE_BYTES)
  expect(pool.reserve('b').tryGrow(4 * MIB + 1)).toBe(false)
  for (const topic of 'bcde') hold(topic, 4)
  expect([pool.usedBytes, pool.reserve('f').roomBytes]).toEqual([64 * MIB, limits.TRANSFER_ALLOWANCE_BYTES])
})

test('waiting topics take turns, and a newcomer passes no waiter', () => {
  const { clock, pool, events, hold, wait } = createPool()
  let holder = hold('a', 40)
  const waiting = Object.fromEntries(['a1', 'a2', 'a3', 'b1'].map((name) => [name, wait(name, 40)]))
  expect(pool.reserve('c').tryGrow(5 * MIB)).toBe(false)
  for (let i = 0; i < 4; i++) {
    holder.release()
    clock.pass(11)
    holder = waiting[events.at(-1)!]
  }
  expect(events).toEqual(['a1', 'b1', 'a2', 'a3'])
})

test.each([
  ['on time', [0]],
  ['late, and then on time for half as long', [50, 0, 0, 0]],
  ['always late', [90, 90, 90, 90, 90]],
])('the next large waiter starts after timers that are %s', (_, delays) => {
  let nowMs = 0
  const timers = new Map<number, () => void>()
  const pool = new MemoryPool(64 * MIB, { monotonic: () => nowMs, wakeAt: (atMs, wake) => timers.set(atMs, wake) })
  const holder = pool.reserve('a')
  holder.tryGrow(48 * MIB)
  for (const mib of [5, 10, 5, 10, 10]) void pool.reserve('a').wait(mib * MIB, () => false)
  holder.release()
  const usedMib = [0, ...delays].map((lateMs) => {
    const wake = timers.get(nowMs + 10)!
    nowMs += 10 + lateMs
    wake()
    return pool.usedBytes / MIB
  })
  expect(usedMib).toEqual([...delays.map(() => 20), 30])
})

test('a waiter that fits the spare share passes a blocked one', () => {
  const { clock, events, hold, wait } = createPool()
  hold('a', 48)
  const earlier = hold('b', 4)
  wait('c1', 20)
  wait('b1', 4)
  earlier.release()
  clock.pass(1)
  expect(events).toEqual(['b1'])
})

test('a transfer that exceeds the pool runs when it has the general share to itself', () => {
  const { clock, events, hold, wait } = createPool()
  const holder = hold('a', 5)
  wait('b1', 100)
  expect(events).toEqual([])
  holder.release()
  clock.pass(11)
  expect(events).toEqual(['b1'])
})

test('a transfer holds nothing while it waits, and an abandoned wait unblocks the next', () => {
  const { clock, pool, events, hold, wait } = createPool()
  let isAbandoned = false
  hold('a', 20)
  const abandoned = hold('b', 20).wait(45 * MIB, () => isAbandoned)
  wait('c1', 20)
  expect([pool.usedBytes, events]).toEqual([20 * MIB, []])
  isAbandoned = true
  clock.pass(200)
  expect([pool.usedBytes, events]).toEqual([40 * MIB, ['c1']])
  expect(Bun.peek(abandoned)).toBe(false)
})

test('an abandoned wait for a small piece unblocks the next', () => {
  const { clock, events, hold, wait } = createPool()
  hold('a', 43)
  wait('a1', 8, () => true)
  wait('a2', 5)
  clock.pass(200)
  expect(events).toEqual(['-a1', 'a2'])
})

test('a reservation in the spare share can grow into the rest of that share', () => {
  const { hold } = createPool()
  hold('a', 48)
  for (const topic of 'bcd') hold(topic, 4)
  const [growing] = [hold('e', 2), hold('f', 1)]
  expect(growing.roomBytes).toBe(3 * MIB)
})

test('a pool counts what a reservation keeps or hands on, apart from pieces within the allowance', async () => {
  const { pool, hold } = createPool()
  const memory = hold('a', 20)
  hold('b', 8)
  expect([memory.roomBytes, memory.tryGrow(MIB), await pool.reserve('c').wait(1, () => true)]).toEqual([
    40 * MIB,
    true,
    true,
  ])
  memory.shrink(30 * MIB)
  expect(pool.usedBytes).toBe(28 * MIB)
  expect([memory.tryResize(10 * MIB), pool.usedBytes]).toEqual([true, 18 * MIB])
  expect([memory.split(100).bytes, pool.usedBytes]).toEqual([0, 18 * MIB])
  expect([memory.split(4 * MIB).bytes, memory.bytes, pool.usedBytes]).toEqual([4 * MIB, 6 * MIB, 18 * MIB])
  memory.split(6 * MIB - 100)
  expect([memory.bytes, pool.usedBytes]).toEqual([100, 18 * MIB - 100])
})

test('a reservation can grow within the spare share, and a pool reports itself as full only after a long wait', () => {
  const { clock, pool, hold, wait } = createPool()
  hold('a', 48)
  expect([hold('b', 3).roomBytes, pool.reportedBytes]).toEqual([4 * MIB, 51 * MIB])
  wait('a1', 10)
  clock.pass(STALL_MS - 1)
  expect(pool.reportedBytes).toBe(51 * MIB)
  wait('a2', 10)
  wait('b1', 10)
  expect(pool.reportedBytes).toBe(64 * MIB)
})

test.each([
  [2_000, true],
  [500, false],
])('after a reader has given up a wait of %d ms, a pool with waiters is overloaded for a while: %p', (ms, expected) => {
  const { clock, pool, hold, wait } = createPool()
  hold('a', 48)
  const endMs = clock.monotonic() + ms
  wait('a1', 10, () => clock.monotonic() >= endMs)
  clock.pass(STALL_MS / 2)
  expect(pool.isOverloaded).toBe(false)
  wait('a2', 10)
  expect(pool.isOverloaded).toBe(expected)
  clock.pass(0.75 * STALL_MS)
  expect(pool.isOverloaded).toBe(false)
})

// A reader reserves three times its record, and keeps the record while its client reads.
const READER_POOLS = ['answerBytesMax', 'pushBufferedBytesMax', 'kafkaResponseBytesMax'] as const
test.each(READER_POOLS.flatMap((name) => [1, 2.5, 6, 10].map((mib) => [name, mib] as const)))(
  'with 1 GiB, slow readers of one topic leave room in %s for a record of %d MiB of another',
  async (name, mib) => {
    const clock = new SimClock()
    const pool = new MemoryPool(memoryBudgetsFor(1024 * MIB)[name], clock)
    const served: string[] = []
    for (const topic of [...Array(200).fill('slow'), 'other']) {
      const reservation = pool.reserve(topic)
      void reservation
        .wait(3 * mib * MIB, () => false)
        .then(() => {
          reservation.shrink(mib * MIB)
          served.push(topic)
        })
      clock.pass(100)
      await Promise.resolve()
      expect(pool.usedBytes).toBeLessThanOrEqual(pool.limitBytes)
    }
    expect([served[0], served[1], served.at(-1)]).toEqual(['slow', 'slow', 'other'])
  },
)

test('a quiet topic passes only crowded topics, and leaves the spare share to small transfers', () => {
  const { pool, hold, wait } = createPool()
  hold('a', 46)
  const reservations = [wait('a1', 6), wait('b1', 6), wait('b2', 6), wait('c1', 20), wait('d1', 6), wait('e1', 4)]
  expect(reservations.map(({ bytes }) => bytes / MIB)).toEqual([0, 6, 0, 0, 0, 4])
  expect(pool.usedBytes).toBe(56 * MIB)
})

test('the small responses of a topic do not cost its large reader its turn', () => {
  const { clock, hold, wait } = createPool()
  hold('a', 4)
  const earlier = hold('b', 44)
  const reservations = [wait('a1', 30), wait('c1', 6)]
  expect(reservations.map(({ bytes }) => bytes)).toEqual([0, 0])
  earlier.shrink(26 * MIB)
  clock.pass(11)
  expect(reservations.map(({ bytes }) => bytes / MIB)).toEqual([30, 0])
})

test('a loan from the spare share keeps the pool within its limit, and leaves room for one topic', () => {
  const { pool, hold, wait } = createPool()
  hold('a', 48)
  expect([wait('b1', 7), wait('c1', 5), wait('d1', 5)].map(({ bytes }) => bytes / MIB)).toEqual([7, 5, 0])
  hold('e', 4)
  expect([pool.usedBytes, pool.reserve('f').roomBytes]).toEqual([64 * MIB, pool.allowanceBytes])
})

test('bytes in the spare share make no room in the general share', () => {
  const { hold } = createPool()
  hold('a', 46)
  expect(hold('b', 3).tryGrow(5 * MIB)).toBe(false)
})

test('a very small pool has a smaller allowance', () => {
  expect(new MemoryPool(6_400, new SimClock()).allowanceBytes).toBe(100)
})

test('stalled clients are closed only while their memory is needed, and only as many as needed', () => {
  const { clock, events, hold, wait, lend } = createPool()
  for (const name of 'xyz') lend(name, hold('a', 16))
  clock.pass(10 * STALL_MS)
  expect(events).toEqual([])
  wait('a1', 10)
  clock.pass(200)
  expect(events).toEqual(['closed x', 'a1'])
})

test.each([
  [RATE, []],
  [RATE / 2, ['closed x', 'a1']],
])('a client that reads %d bytes per second while another waits causes %j', (bytesPerS, expected) => {
  const { clock, events, hold, wait, lend } = createPool()
  const reader = lend('x', hold('a', 48))
  wait('a1', 10)
  for (let s = 0; s < 100; s += 10) {
    clock.pass(10_000)
    reader.noteProgress(10 * bytesPerS)
  }
  expect(events).toEqual(expected)
})

test('a shared copy stays until its last reader ends, and its stalled readers stay as long as another one reads', () => {
  const { clock, pool, events, hold, wait, lend } = createPool()
  const copy = hold('a', 48)
  const [, moving] = [lend('x', copy), lend('y', copy)]
  wait('a1', 10)
  clock.pass(STALL_MS - 1_000)
  moving.noteProgress(10 * MIB)
  clock.pass(STALL_MS - 1_000)
  moving.end()
  expect([pool.usedBytes, events]).toEqual([48 * MIB, []])
  clock.pass(200)
  expect(events).toEqual(['closed x', 'a1'])
})

test('any transfers stay within the limit, all get their turn, and return all memory', async () => {
  const transfer = fc.record({
    topic: fc.constantFrom('a', 'b', 'c', 'd', 'e', 'f'),
    sizes: fc.array(
      fc.integer({ min: 1, max: 48 * MIB }).chain((max) => fc.integer({ min: 1, max })),
      { minLength: 1, maxLength: 3 },
    ),
    readMs: fc.constantFrom(1, 5_000, Infinity),
  })
  await fc.assert(
    fc.property(fc.array(transfer, { maxLength: 25 }), (transfers) => {
      const { clock, pool } = createPool()
      const readers = []
      let peakBytes = 0
      for (const { topic, sizes, readMs } of transfers)
        void (async () => {
          const memory = pool.reserve(topic)
          for (const bytes of sizes) {
            if (!memory.tryGrow(bytes)) await memory.wait(bytes, () => false)
            peakBytes = Math.max(peakBytes, pool.usedBytes)
          }
          const reader = memory.split(memory.bytes >> 1).lend(() => {})
          memory.release()
          readers.push(reader)
          if (readMs < Infinity) clock.wakeAt(clock.monotonic() + readMs, () => reader.end())
        })()
      for (let round = 0; round < 100 && readers.length < transfers.length; round++) clock.pass(STALL_MS)
      for (const reader of readers) reader.end()
      expect([readers.length, pool.usedBytes, pool.lent.size]).toEqual([transfers.length, 0, 0])
      expect(peakBytes).toBeLessThanOrEqual(pool.limitBytes)
    }),
    { numRuns: 50 },
  )
})

test('a budget that rejects requests without a wait does not shrink on a small broker', () => {
  const small = memoryBudgetsFor(256 * MIB)
  const names = Object.keys(MEMORY_BUDGETS).filter((name) => MEMORY_BUDGETS[name].whenFull.includes('503'))
  expect(names).not.toBeEmpty()
  for (const name of names) expect(small[name], name).toBe(memoryBudgetsFor(Infinity)[name])
})

test('the budgets leave room for garbage, keep their limits on a large host, and fit the largest request', () => {
  const rows = Object.values(MEMORY_BUDGETS)
  expect(rows.reduce((sum, { share }) => sum + (share ?? 0), 0)).toBeLessThanOrEqual(0.75)
  expect(Object.values(memoryBudgetsFor(Infinity))).toEqual(rows.map(({ limit }) => ({ ...limits })[limit]))
  expect(memoryBudgetsFor(256 * MIB, 16 * MIB)).toMatchObject({ answerBytesMax: 22 * MIB, produceBytesMax: 19 * MIB })
})
