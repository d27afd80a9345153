import { expect, test } from 'bun:test'
import { fc } from '../../fast-check.ts'
import { InPlaceDecimalCounter, writeDecimal } from '../../../src/edge/wire/json/decimal.ts'

const decoder = new TextDecoder()

function formatWithWriteDecimal(value: number): string {
  const bytes = new Uint8Array(20).fill(0x78)
  const end = writeDecimal(bytes, 2, value)
  expect(decoder.decode(bytes.subarray(0, 2)) + decoder.decode(bytes.subarray(end))).toMatch(/^x+$/)
  return decoder.decode(bytes.subarray(2, end))
}

test('writeDecimal matches String() for safe integers of every length', async () => {
  for (let power = 1; power < 2 ** 53; power *= 10) {
    for (const value of [power - 1, power, power + 1, 7 * power]) {
      if (value > Number.MAX_SAFE_INTEGER) continue
      expect(formatWithWriteDecimal(value)).toBe(`${value}`)
      if (value > 0) expect(formatWithWriteDecimal(-value)).toBe(`${-value}`)
    }
  }
  expect(formatWithWriteDecimal(Number.MAX_SAFE_INTEGER)).toBe('9007199254740991')
  await fc.assert(
    fc.property(fc.maxSafeInteger(), (value) => {
      expect(formatWithWriteDecimal(value)).toBe(`${value}`)
    }),
  )
})

test('InPlaceDecimalCounter overwrites a number in a buffer only if the new number has the same length', async () => {
  const number = fc.oneof(fc.maxSafeInteger(), fc.maxSafeNat(), fc.integer({ min: -20, max: 120 }))
  const step = fc.oneof(fc.constant(1), fc.integer({ min: -1000, max: 1000 }), fc.maxSafeInteger())
  await fc.assert(
    fc.property(number, fc.array(step, { maxLength: 8 }), (first, steps) => {
      const bytes = new Uint8Array(24).fill(0x78)
      const placed = new InPlaceDecimalCounter()
      let end = placed.writeAt(bytes, 2, first)
      let value = first
      for (const by of steps) {
        const next = value + by
        if (!Number.isSafeInteger(next)) continue
        const isSet = placed.set(bytes, next)
        // `set` may succeed only if the length is unchanged. If it fails, the caller writes the number again.
        if (isSet) expect(`${next}`.length).toBe(`${value}`.length)
        else end = placed.writeAt(bytes, 2, next)
        value = next
        expect(decoder.decode(bytes.subarray(2, end))).toBe(`${value}`)
      }
      expect(bytes[1]).toBe(0x78)
    }),
    { numRuns: 2000 },
  )
})

test('InPlaceDecimalCounter increments a number in a buffer until the number needs another digit', () => {
  const bytes = new Uint8Array(6).fill(0x78)
  const placed = new InPlaceDecimalCounter()
  placed.writeAt(bytes, 1, 9_988)
  for (let value = 9_989; value < 10_000; value++) {
    expect(placed.set(bytes, value)).toBe(true)
    expect(decoder.decode(bytes)).toBe(`x${value}x`)
  }
  expect(placed.set(bytes, 10_000)).toBe(false)
  expect(decoder.decode(bytes)).toBe('x9999x')
})

test('InPlaceDecimalCounter overwrites a timestamp in a buffer with another timestamp of the same length', () => {
  const bytes = new Uint8Array(20)
  const placed = new InPlaceDecimalCounter()
  placed.writeAt(bytes, 0, 1_790_000_000_000)
  for (const value of [1_790_000_000_001, 1_790_000_000_007, 1_790_000_000_000, 1_790_199_999_999, 1_800_000_000_000]) {
    expect(placed.set(bytes, value)).toBe(true)
    expect(decoder.decode(bytes.subarray(0, 13))).toBe(`${value}`)
  }
})
