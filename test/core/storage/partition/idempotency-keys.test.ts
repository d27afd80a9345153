import { describe, expect, test } from 'bun:test'
import { fc } from '../../../fast-check.ts'
import { IdempotencyKeyPool } from '../../../../src/core/storage/partition/index.ts'
import { IdempotencyKeys, IdempotencyKeyBudget } from '../../../../src/core/storage/partition/idempotency-keys.ts'

const EXPIRY_MS = 1_000

/** Builds hashes that share 32-bit words between keys, to cause every kind of table collision. */
function hashOf(key: number): Uint8Array {
  const hash = new Uint8Array(16)
  hash[0] = key % 3
  hash[3] = key % 2
  hash[4] = key % 5
  hash[8] = key >> 8
  hash[12] = key
  return hash
}

const entryOf = (key: number, firstOrdinal: number, digest = BigInt(key), partitionCount = 4) => ({
  keyHash: hashOf(key),
  firstOrdinal,
  partitionCount,
  digest,
})

describe('a single idempotency key', () => {
  test('the idempotency key table tracks a request that spans two batches, detects its retry and rejects a different body under the same key', () => {
    const keys = new IdempotencyKeys()
    expect(keys.lookup(hashOf(1))).toBeNull()
    expect(keys.check(entryOf(1, 0, 11n), 3)).toEqual({ kind: 'next' })
    keys.apply(entryOf(1, 0, 11n), 3, 100, 5, EXPIRY_MS)
    expect(keys.check(entryOf(1, 3, 12n), 2)).toEqual({ kind: 'next' })
    keys.apply(entryOf(1, 3, 0xffff_ffff_ffff_fffen), 2, 110, 6, EXPIRY_MS)
    const first = { firstOrdinal: 0, count: 3, baseOffset: 100, lastOffset: 102, appendedAt: 5, digest: 11n }
    expect(keys.lookup(hashOf(1))).toEqual({
      partitionCount: 4,
      nextOrdinal: 5,
      ranges: [
        first,
        { firstOrdinal: 3, count: 2, baseOffset: 110, lastOffset: 111, appendedAt: 6, digest: 0xffff_ffff_ffff_fffen },
      ],
    })
    expect(keys.check(entryOf(1, 0, 11n), 3)).toEqual({ kind: 'duplicate', range: first })
    const conflict = { kind: 'key-conflict', nextOrdinal: 5 } as const
    expect(keys.check(entryOf(1, 0, 12n), 3)).toEqual(conflict)
    expect(keys.check(entryOf(1, 0, 11n), 2)).toEqual(conflict)
    expect(keys.check(entryOf(1, 1, 11n), 3)).toEqual(conflict)
    expect(keys.check(entryOf(1, 6, 11n), 3)).toEqual(conflict)
    expect(keys.check(entryOf(1, 5, 11n, 8), 3)).toEqual(conflict)
  })

  test('the idempotency key table stores an offset above 2^52 and a negative timestamp without loss of precision', () => {
    const keys = new IdempotencyKeys()
    keys.apply(entryOf(1, 0), 10_000, 2 ** 52 + 1, -5, EXPIRY_MS)
    expect(keys.lookup(hashOf(1))!.ranges[0]).toMatchObject({ baseOffset: 2 ** 52 + 1, appendedAt: -5, count: 10_000 })
  })

  test('the oldest batches of an idempotency key expire first, and a long request can append more batches after all earlier ones have expired', () => {
    const keys = new IdempotencyKeys()
    keys.apply(entryOf(1, 0), 1, 0, 0, EXPIRY_MS)
    keys.apply(entryOf(1, 1), 1, 1, 600, EXPIRY_MS)
    keys.apply(entryOf(2, 0), 1, 2, 1_001, EXPIRY_MS)
    expect(keys.lookup(hashOf(1))).toMatchObject({ nextOrdinal: 2, ranges: [{ firstOrdinal: 1 }] })
    keys.apply(entryOf(2, 1), 1, 3, 1_601, EXPIRY_MS)
    expect(keys.lookup(hashOf(1))).toBeNull()
    expect(keys.check(entryOf(1, 2), 1)).toEqual({ kind: 'next' })
  })
})

test('a full idempotency key table evicts its oldest entries and reports up to when', () => {
  const own = new IdempotencyKeys(new IdempotencyKeyBudget(), 10)
  for (let key = 0; key < 15; key++) own.apply(entryOf(key, 0), 1, key, key, EXPIRY_MS)
  expect([own.count, own.evictedUpTo]).toEqual([10, 5])
  expect(own.lookup(hashOf(4))).toBeNull()
  expect(own.lookup(hashOf(5))).not.toBeNull()
})

function filledTable(pool: IdempotencyKeyPool, topic: string, count: number): IdempotencyKeys {
  const table = new IdempotencyKeys(new IdempotencyKeyBudget(pool, topic))
  for (let key = 0; key < count; key++) {
    // Thousands of colliding hashes would take quadratic time.
    const keyHash = Bun.MD5.hash(String(key))
    table.apply({ ...entryOf(key, 0), keyHash }, 1, key, 0, EXPIRY_MS)
  }
  return table
}

test.each([1, 8])('in a full pool, a topic with %p partitions gives way to a smaller topic', (partitions) => {
  const pool = new IdempotencyKeyPool(16_000)
  const busy = Array.from({ length: partitions }, () => filledTable(pool, 'busy', 16_000 / partitions))
  const payments = filledTable(pool, 'payments', 5_000)
  expect([payments.count, payments.evictedUpTo, busy[0].evictedUpTo, pool.ranges]).toEqual([5_000, null, 0, 16_000])
  for (const table of busy) table.close()
  expect(filledTable(pool, 'next', 20_000).count).toBe(11_000)
})

test('a full pool spares the latest 1,000 entries of each partition', () => {
  const pool = new IdempotencyKeyPool(1_500)
  const tables = ['a', 'b', 'c'].map((topic) => filledTable(pool, topic, 2_000))
  expect(tables.map(({ count }) => count)).toEqual([1_000, 1_000, 1_000])
})

test('the idempotency key table matches a plain list model for any sequence of appends', async () => {
  const hashes = Array.from({ length: 41 }, (_, key) => hashOf(key))
  const step = fc.record({
    key: fc.integer({ min: 0, max: 40 }),
    count: fc.integer({ min: 1, max: 3 }),
    waitMs: fc.integer({ min: 0, max: 120 }),
  })
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 400, size: 'max' }), (steps) => {
      const keys = new IdempotencyKeys()
      let list: { key: number; first: number; count: number; offset: number; at: number }[] = []
      let nowMs = 0
      let offset = 0
      for (const { key, count, waitMs } of steps) {
        nowMs += waitMs
        const latest = list.findLast((range) => range.key === key)
        const first = latest === undefined ? 0 : latest.first + latest.count
        keys.apply(entryOf(key, first), count, offset, nowMs, EXPIRY_MS)
        list.push({ key, first, count, offset, at: nowMs })
        list = list.filter((range) => range.at >= nowMs - EXPIRY_MS)
        offset += count
        expect(keys.count).toBe(list.length)
        const expected = hashes.map((_, k) =>
          list.filter((range) => range.key === k).map((r) => [r.first, r.count, r.offset, r.at]),
        )
        const held = hashes.map(
          (hash) => keys.lookup(hash)?.ranges.map((r) => [r.firstOrdinal, r.count, r.baseOffset, r.appendedAt]) ?? [],
        )
        expect(JSON.stringify(held)).toBe(JSON.stringify(expected))
      }
    }),
    { numRuns: 30 },
  )
})
