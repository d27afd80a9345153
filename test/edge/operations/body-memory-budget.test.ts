import { afterEach, beforeEach, describe, expect, mock, spyOn, test } from 'bun:test'
import { fc } from '../../fast-check.ts'
import { BodyMemoryBudget } from '../../../src/edge/operations/intake/body-memory-budget.ts'
import { type Deadline, DeadlineList } from '../../../src/edge/operations/intake/deadlines.ts'

test('request bodies wait for memory in FIFO order and are rejected as busy after a timeout', async () => {
  const room = new BodyMemoryBudget(new DeadlineList(), 100)
  const [first, second, third, fourth] = [room.reserve(), room.reserve(), room.reserve(), room.reserve()]
  expect(first.acquire(60)).toBe(true)
  const order: string[] = []
  const large = second.acquire(50) as Promise<boolean>
  const small = third.acquire(10) as Promise<boolean>
  void large.then(() => order.push('large'))
  void small.then(() => order.push('small'))
  await Bun.sleep(1)
  expect(order).toEqual([])
  first.end()
  expect(await Promise.all([large, small])).toEqual([true, true])
  expect(order).toEqual(['large', 'small'])
  expect(await fourth.acquire(41)).toBe(false)
  expect(room.refusal()).toMatchObject({ code: 'busy', status: 503, outcome: 'none' })
  second.end()
  expect(fourth.acquire(41)).toBe(true)
})

test('a body larger than the entire memory budget is admitted, and other bodies wait until it ends', async () => {
  const room = new BodyMemoryBudget(new DeadlineList(), 100)
  const [huge, other] = [room.reserve(), room.reserve()]
  expect(huge.acquire(500)).toBe(true)
  expect(room.isFull).toBe(true)
  const waiting = other.acquire(10) as Promise<boolean>
  huge.end()
  expect(await waiting).toBe(true)
})

test('small bodies are admitted while large bodies use up their share of the memory budget', () => {
  const room = new BodyMemoryBudget(new DeadlineList(), 64 << 20)
  for (let i = 0; i < 64; i++) void room.reserve().acquire(1 << 20)
  const small = Array.from({ length: 100 }, () => room.reserve())
  for (const share of small) expect(share.acquire(60_000)).toBe(true)
  // A body that grows moves to the budget for large bodies and releases its share of the small one.
  expect(small[0].acquire(60_000)).toBeInstanceOf(Promise)
  expect(room.reserve().acquire(60_000)).toBe(true)
})

test('if memory is low, one partly read request body may wait, with priority over new requests, and other partly read bodies are rejected', async () => {
  const room = new BodyMemoryBudget(new DeadlineList(), 1 << 20)
  const large = room.budgets[1].limit
  const [first, second, third, newcomer] = Array.from({ length: 4 }, () => room.reserve())
  for (const share of [first, second, third]) expect(share.acquire(large / 3)).toBe(true)
  const waiting = newcomer.acquire(large / 3) as Promise<boolean>
  const growing = first.acquire(1) as Promise<boolean>
  expect(second.acquire(1)).toBe(false)
  second.end()
  expect(await growing).toBe(true)
  expect(first.acquire(large / 3 - 1)).toBe(true)
  expect(third.acquire(1)).toBeInstanceOf(Promise)
  first.end()
  expect(await waiting).toBe(true)
})

const sum = (counts: readonly number[]): number => counts.reduce((a, b) => a + b, 0)

test('random reservations exceed the memory budget only for a single oversized body and never leak memory', async () => {
  const step = fc.record({ share: fc.nat(9), bytes: fc.integer({ min: 1, max: 60 }), ends: fc.boolean() })
  await fc.assert(
    fc.asyncProperty(fc.array(step, { maxLength: 60 }), async (steps) => {
      const room = new BodyMemoryBudget(new DeadlineList(), 100)
      const shares = Array.from({ length: 10 }, () => room.reserve())
      const held = shares.map(() => 0)
      const waiting: Promise<void>[] = []
      for (const { share, bytes, ends } of steps) {
        if (ends) {
          held[share] = 0
          shares[share].end()
        } else {
          const entered = shares[share].acquire(bytes)
          const take = (): void => void (held[share] += bytes)
          if (entered === true) take()
          if (typeof entered !== 'boolean') waiting.push(entered.then((isIn) => (isIn ? take() : undefined)))
        }
        await Promise.resolve()
        await Promise.resolve()
        await Promise.resolve()
        // Small bodies have a separate budget, which is available even while an oversized body is admitted.
        const small = held.filter((bytes) => bytes <= room.smallBytesMax)
        const large = held.filter((bytes) => bytes > room.smallBytesMax)
        expect(sum(small)).toBeLessThanOrEqual(room.budgets[0].limit)
        if (sum(large) > room.budgets[1].limit) expect(large).toHaveLength(1)
      }
      // Release all shares repeatedly, until every waiter has been admitted.
      for (let round = 0; round <= steps.length; round++) {
        for (const share of shares) share.end()
        await Promise.resolve()
      }
      await Promise.all(waiting)
      for (const share of shares) share.end()
      expect(room.reserve().acquire(100)).toBe(true)
    }),
  )
})

describe('slow bodies', () => {
  const MIB = 1 << 20
  let nowMs = 0

  beforeEach(() => void spyOn(performance, 'now').mockImplementation(() => nowMs))
  afterEach(() => mock.restore())

  /** The budget has 56 MiB for large bodies. */
  function createBudget() {
    const waits: Deadline[] = []
    const room = new BodyMemoryBudget({ add: (wait) => waits.push(wait), delete() {} }, 64 * MIB)
    const interrupted: string[] = []
    function hold(name: string, mib: number) {
      const share = room.reserve()
      expect(share.acquire(mib * MIB)).toBe(true)
      let chunk = Promise.withResolvers<Uint8Array>()
      const body = { next: () => chunk.promise, shortenDeadline: () => interrupted.push(name), drain: mock() }
      let reading = share.readChunk(body, Infinity)
      /** Delivers a chunk, and starts to wait for the next. */
      async function send(bytes: number) {
        chunk.resolve(new Uint8Array(bytes))
        const result = await reading
        chunk = Promise.withResolvers()
        if (result instanceof Uint8Array) reading = share.readChunk(body, Infinity)
        return result
      }
      return { send, body }
    }
    return { room, waits, interrupted, hold }
  }

  test('give way only as far as needed, and the longest silent one first', async () => {
    const { room, interrupted, hold } = createBudget()
    const [resumed, first] = [hold('resumed', 16), hold('first', 20)]
    nowMs += 500
    hold('second', 20)
    nowMs += 500
    await resumed.send(MIB)
    nowMs += 5_000
    expect(await room.reserve().acquire(40 * MIB)).toBe(true)
    expect(interrupted).toEqual(['first', 'second'])
    expect(await first.send(1)).toMatchObject({ code: 'busy', outcome: 'none' })
    expect(first.body.drain).toHaveBeenCalled()
    expect([room.usedBytes, room.clientWaits.size]).toEqual([56 * MIB, 1])
  })

  test.each([
    [64 * 1024, false],
    [32 * 1024, true],
  ])('at %d bytes per second give way: %p', async (bytesPerS, isDisplaced) => {
    const { room, waits, hold } = createBudget()
    const { send } = hold('slow', 50)
    for (let s = 0; s < 60; s++) {
      nowMs += 1_000
      await send(bytesPerS)
    }
    const entered = room.reserve().acquire(20 * MIB)
    nowMs += 900
    waits[0].expire()
    expect(await entered).toBe(isDisplaced)
  })

  test('whose progress is invisible get the time that they need at the minimum rate', () => {
    const { room, interrupted } = createBudget()
    const share = room.reserve()
    void share.acquire(50 * MIB)
    void share.waitForClient(new Promise(() => {}), MIB, () => interrupted.push('slow'))
    for (const [passedMs, expected] of [
      [17_999, []],
      [1, ['slow']],
    ]) {
      nowMs += passedMs
      void room.reserve().acquire(20 * MIB)
      expect(interrupted).toEqual(expected)
    }
  })

  test('are not displaced by a small body', () => {
    const { room, interrupted, hold } = createBudget()
    hold('stalled', 56)
    nowMs += 5_000
    for (let i = 0; i < 200; i++) void room.reserve().acquire(64 * 1024)
    expect(interrupted).toEqual([])
  })
})

describe('while one topic fills the budget', () => {
  const MIB = 1 << 20

  function createCrowdedBudget() {
    const room = new BodyMemoryBudget(new DeadlineList(), 8 * MIB, 0, 16 * MIB)
    const crowd = Array.from({ length: 9 }, () => room.reserve('crowd'))
    for (const share of crowd) expect(share.acquire(MIB)).toBe(true)
    return { room, crowd }
  }

  test('the bodies of another topic pass its waiters, and wait only for each other', async () => {
    const { room } = createCrowdedBudget()
    const waiting = room.reserve('crowd')
    expect(waiting.acquire(MIB)).toBeInstanceOf(Promise)
    const [first, second, third] = [1, 2, 3].map(() => room.reserve('other'))
    expect([first.acquire(MIB), second.acquire(MIB / 2), second.tryExtend(MIB)]).toEqual([true, true, true])
    const entered = third.acquire(MIB)
    expect(entered).toBeInstanceOf(Promise)
    first.end()
    second.end()
    expect(await entered).toBe(true)
    expect([third.bytes, waiting.bytes, room.usedBytes, room.spare.retries.size]).toEqual([MIB, 0, 10 * MIB, 1])
  })

  test('many topics together stay within the spare memory', () => {
    const { room } = createCrowdedBudget()
    const entered = Array.from({ length: 20 }, (_, i) => room.reserve(`t${i}`).tryExtend(MIB))
    expect(entered.filter(Boolean)).toHaveLength(14)
  })

  test('every way to resize a reservation keeps its size, and returns all memory', () => {
    const step = fc.tuple(
      fc.nat(3),
      fc.constantFrom('extend', 'tryExtend', 'set'),
      fc.constantFrom(0, 9, 99_000, MIB, 3 * MIB),
    )
    const property = fc.property(fc.array(step, { maxLength: 30, size: 'max' }), (steps) => {
      const { room, crowd } = createCrowdedBudget()
      const shares = ['a', 'a', 'b', 'crowd'].map((topic) => room.reserve(topic))
      for (const [i, method, bytes] of steps) {
        const before = shares[i].bytes
        const isRefused = shares[i][method](bytes) === false
        expect(shares[i].bytes).toBe(isRefused ? before : method === 'set' ? bytes : Math.max(before, bytes))
        expect(room.usedBytes).toBe(sum([...crowd, ...shares].map((share) => share.bytes)))
      }
      for (const share of [...crowd, ...shares]) share.end()
      expect(room.usedBytes).toBe(0)
    })
    fc.assert(property)
  })
})
