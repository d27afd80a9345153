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
    fc.property(fc.array(step, { maxLength: 60 }), async (steps) => {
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

  const SIZES = [2_000, 30_000, 65_536, 65_537, MIB]

  test.each(SIZES)('with bodies of %d bytes, a body of any size to another topic is admitted at once', (crowdBytes) => {
    const room = new BodyMemoryBudget({ add() {}, delete() {} }, 8 * MIB, 0, 16 * MIB)
    for (let bytes = 0; bytes < 10 * MIB; bytes += crowdBytes) void room.reserve('crowd').acquire(crowdBytes)
    const crowdedBytes = room.usedBytes
    for (const bytes of SIZES) {
      const share = room.reserve('other')
      expect([share.acquire(bytes / 2), share.acquire(bytes / 2), share.tryExtend(bytes + 2_000)]).toEqual([
        true,
        true,
        true,
      ])
      expect([share.bytes, room.usedBytes - crowdedBytes]).toEqual([bytes + 2_000, bytes + 2_000])
      share.end()
    }
  })

  test('many topics together stay within the spare memory', () => {
    const { room } = createCrowdedBudget()
    const entered = Array.from({ length: 20 }, (_, i) => room.reserve(`t${i}`).tryExtend(MIB))
    expect(entered.filter(Boolean)).toHaveLength(14)
  })

  test('every way to resize a reservation keeps its size, and returns all memory', async () => {
    const step = fc.tuple(
      fc.nat(3),
      fc.constantFrom('extend', 'tryExtend', 'set'),
      fc.constantFrom(0, 9, 30_000, 99_000, MIB, 3 * MIB),
    )
    const property = fc.property(
      fc.array(step, { maxLength: 30, size: 'max' }),
      fc.boolean(),
      (steps, areSmallBodiesCrowded) => {
        const { room, crowd } = createCrowdedBudget()
        const small = Array.from({ length: areSmallBodiesCrowded ? 16 : 0 }, () => room.reserve('crowd'))
        for (const share of small) expect(share.acquire(MIB / 16)).toBe(true)
        crowd.push(...small)
        const shares = ['a', 'a', 'b', 'crowd'].map((topic) => room.reserve(topic))
        for (const [i, method, bytes] of steps) {
          const before = shares[i].bytes
          const isRefused = shares[i][method](bytes) === false
          expect(shares[i].bytes).toBe(isRefused ? before : method === 'set' ? bytes : Math.max(before, bytes))
          expect(room.usedBytes).toBe(sum([...crowd, ...shares].map((share) => share.bytes)))
        }
        for (const share of [...crowd, ...shares]) share.end()
        expect(room.usedBytes).toBe(0)
      },
    )
    await fc.assert(property)
  })
})

describe('streamed uploads that need more memory', () => {
  const MIB = 1 << 20

  /** Three uploads fill the 56 MiB for large bodies. */
  function createUploads() {
    const waits: Deadline[] = []
    const room = new BodyMemoryBudget({ add: (wait) => waits.push(wait), delete() {} }, 64 * MIB)
    const uploads = [16, 20, 20].map((mib) => {
      const share = room.reserve()
      share.set(mib * MIB)
      return share
    })
    return { room, waits, uploads }
  }

  test('wait behind each other until another upload has stored its records', async () => {
    const { room, uploads } = createUploads()
    const growing = uploads.slice(1).map((share) => share.extendInTurn(24 * MIB))
    expect(room.usedBytes).toBe(56 * MIB)
    uploads[0].set(MIB)
    expect(await Promise.all(growing)).toEqual([true, true])
    expect(room.usedBytes).toBe(49 * MIB)
  })

  test('fail only as far as needed if all wait for each other', async () => {
    const { room, waits, uploads } = createUploads()
    const growing = uploads.map((share) => share.extendInTurn(24 * MIB))
    for (const wait of waits) wait.expire()
    expect(await Promise.all(growing)).toEqual([false, true, true])
    expect(room.usedBytes).toBe(48 * MIB)
  })
})

describe('while the budgets are full', () => {
  const MIB = 1 << 20

  /** Each way to hold memory until the client sends more. It resolves to the function that frees it, or to false. */
  const HOLDS = {
    'an unfinished line': async (room: BodyMemoryBudget, bytes: number) => {
      const share = room.reserve()
      return (await share.extendInTurn(bytes / 2)) && (await share.extendInTurn(bytes)) && (() => share.end())
    },
    'a decompression window': (room: BodyMemoryBudget, bytes: number) => room.reserveWindow(bytes).catch(() => false),
  }

  /** Both budgets have 56 MiB, and every wait times out at once. */
  function createBudget(memoryMib: number, residentMib: number) {
    const deadlines = { add: (wait: Deadline) => queueMicrotask(() => wait.expire()), delete() {} }
    const host = { memoryBytes: memoryMib * MIB, borrowers: new Set(), residentBytes: () => residentMib * MIB }
    return new BodyMemoryBudget(deadlines, 64 * MIB, 56 * MIB, 0, host)
  }

  describe.each(Object.entries(HOLDS))('%s', (_, hold) => {
    test.each([
      [1_000, 200, 256],
      [1_000, 720, 80],
      [1_000, 800, 0],
      [100_000, 200, 256],
    ])(
      'with a limit of %d MiB, of which %d are resident, borrows up to %d MiB',
      async (memoryMib, residentMib, mib) => {
        const room = createBudget(memoryMib, residentMib)
        const releases = []
        for (let release; releases.length < 100 && (release = await hold(room, 8 * MIB));) releases.push(release)
        expect([8 * releases.length, room.borrowed.usedBytes / MIB]).toEqual([56 + mib, mib])
        for (const release of releases) release()
        expect(room.usedBytes).toBe(0)
      },
    )
  })

  test('a line borrows before it waits or takes the spare memory, but not while the budget has room', async () => {
    const host = { memoryBytes: 1_000 * MIB, borrowers: new Set(), residentBytes: () => 0 }
    const room = new BodyMemoryBudget({ add() {}, delete() {} }, 64 * MIB, 0, 16 * MIB, host)
    const share = room.reserve()
    const borrowed = []
    for (const mib of [55, 56, 57]) {
      expect(await share.extendInTurn(mib * MIB)).toBe(true)
      borrowed.push(room.borrowed.usedBytes / MIB)
    }
    expect(borrowed).toEqual([0, 0, 1])
  })

  test.each([
    ['a step that is too small to be reserved', (share) => share.set(20_000)],
    ['the first chunk of an upload', (share) => share.acquire(20_000) && share.extendInTurn(MIB)],
  ])('%s borrows instead of overdrawing the budget', async (_, hold) => {
    const room = createBudget(1_000, 200)
    room.reserve().set(56 * MIB - 1)
    const share = room.reserve()
    await hold(share)
    expect([room.budgets[1].used, room.borrowed.usedBytes]).toEqual([56 * MIB, share.bytes - 1])
    share.end()
    expect(room.borrowed.usedBytes).toBe(0)
  })

  test('an upload that shrinks returns the budget first, and never overdraws it', async () => {
    const room = createBudget(1_000, 200)
    room.reserve().set(50 * MIB)
    const share = room.reserve()
    for (const mib of [6, 16]) expect(await share.extendInTurn(mib * MIB)).toBe(true)
    const sizes = [16, 12, 4, 0].map((mib) => {
      share.set(mib * MIB)
      return [share.bytes, room.budgets[1].used, room.borrowed.usedBytes].map((bytes) => bytes / MIB)
    })
    expect(sizes).toEqual([
      [16, 56, 10],
      [12, 52, 10],
      [4, 50, 4],
      [0, 50, 0],
    ])
  })
})

describe('small bodies', () => {
  const KIB = 1 << 10

  /** Eight bodies fill the 512 KiB for small ones. */
  function createFullBudget() {
    const waits: Deadline[] = []
    const room = new BodyMemoryBudget({ add: (wait) => waits.push(wait), delete() {} }, 4096 * KIB)
    const holders = Array.from({ length: 8 }, () => room.reserve())
    for (const share of holders) expect(share.acquire(64 * KIB)).toBe(true)
    return { room, waits, holders }
  }

  test('wait for their own share, and count only if they get it', async () => {
    const { room, waits, holders } = createFullBudget()
    const [served, late] = [room.reserve(), room.reserve()]
    const results = [served, late].map((share) => Promise.resolve(share.acquire(64 * KIB)))
    holders[0].end()
    waits[1].expire()
    expect(await Promise.all(results)).toEqual([true, false])
    expect([served.bytes, late.bytes, room.usedBytes]).toEqual([64 * KIB, 0, 512 * KIB])
  })

  test.each(['extend', 'tryExtend'])('stay in their share when %s leaves them small', (method) => {
    const room = new BodyMemoryBudget(new DeadlineList(), 4096 * KIB)
    room.reserve()[method](64 * KIB)
    expect(room.budgets.map(({ used }) => used / KIB)).toEqual([64, 0])
  })

  test('leave their share when their records become large', () => {
    const { room, holders } = createFullBudget()
    holders[0].extend(100 * KIB)
    expect(room.budgets.map(({ used }) => used / KIB)).toEqual([448, 100])
  })
})

test('a topic can use its spare memory again after it has returned it', () => {
  const room = new BodyMemoryBudget(new DeadlineList(), 8 << 20, 0, 16 << 20)
  room.reserve('crowd').set(7 << 20)
  for (let i = 0; i < 3; i++) {
    const share = room.reserve('other')
    expect(share.tryExtend(2 << 20)).toBe(true)
    share.end()
  }
})

test('a second buffered body that must wait to grow is rejected at once', async () => {
  const waits: Deadline[] = []
  const room = new BodyMemoryBudget({ add: (wait) => waits.push(wait), delete() {} }, 8 << 20)
  const [growing, second] = [room.reserve(), room.reserve()]
  for (const share of [growing, second]) share.set(3 << 20)
  const waiting = growing.acquire(2 << 20)
  expect(second.acquire(2 << 20)).toBe(false)
  waits[0].expire()
  expect(await waiting).toBe(false)
})
