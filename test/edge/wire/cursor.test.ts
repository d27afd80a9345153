import { expect, test } from 'bun:test'
import { fc } from '../../fast-check.ts'
import {
  type TopicId,
  topicIdFromRandomBytes,
  type CursorPosition,
  writeCursor,
} from '../../../src/core/foundation/base/index.ts'
import { Problem, readCursor } from '../../../src/edge/wire/index.ts'

const topicId = fc.uint8Array({ minLength: 20, maxLength: 20 }).map(topicIdFromRandomBytes)
const positionArbitrary = fc.record({
  partition: fc.integer({ min: 0, max: 65_534 }),
  offset: fc.integer({ min: 1, max: Number.MAX_SAFE_INTEGER }),
  epoch: fc.option(fc.nat(), { nil: null }),
})
const topic = fc.tuple(
  topicId,
  fc.uniqueArray(positionArbitrary, { minLength: 1, maxLength: 6, selector: (p) => p.partition }),
)

function flattenPositions(
  topics: readonly (readonly [TopicId, readonly Omit<CursorPosition, 'topicId'>[]])[],
): CursorPosition[] {
  return topics.flatMap(([id, places]) => places.map((p) => ({ ...p, topicId: id })))
}

test('a cursor round-trips through its text form, which needs no URL escaping', async () => {
  await fc.assert(
    fc.property(fc.uniqueArray(topic, { minLength: 1, maxLength: 4, selector: ([id]) => id }), (topics) => {
      const places = flattenPositions(topics)
      const text = writeCursor(places)
      expect(text).toMatch(/^[A-Za-z0-9._-]+$/)
      expect(readCursor(text)).toEqual(places)
    }),
  )
})

test('an encoded cursor omits partitions at offset 0, except for the first partition of each topic', () => {
  const id = topicIdFromRandomBytes(new Uint8Array(20))
  const at = (partition: number, offset: number): CursorPosition => ({ topicId: id, partition, offset, epoch: null })
  expect(writeCursor([at(0, 0), at(1, 0), at(2, 7)])).toBe(`${id}_0.0_2.7`)
  expect(writeCursor([at(0, 0), at(1, 0)])).toBe(`${id}_0.0`)
})

test('parsing a truncated cursor either fails or returns only partitions of the complete cursor', async () => {
  await fc.assert(
    fc.property(topic, fc.nat(), ([id, places], cut) => {
      const whole = flattenPositions([[id, places]])
      const text = writeCursor(whole)
      const read = readCursor(text.slice(0, cut % text.length))
      if (read instanceof Problem) return
      for (const entry of read) {
        expect(
          whole.some((p) => p.partition === entry.partition || String(p.partition).startsWith(String(entry.partition))),
        ).toBe(true)
      }
    }),
  )
})

test('readCursor returns malformed for invalid text and never throws', async () => {
  await fc.assert(
    fc.property(
      fc.string({ unit: fc.constantFrom('0', '1', '9', '.', '_', 'a', 'z', '-', ' '), maxLength: 60 }),
      (text) => {
        const read = readCursor(text)
        if (read instanceof Problem) expect(read.code).toBe('malformed')
      },
    ),
  )
})

test('a packed cursor of 1,024 partitions round-trips within the size limit, and every truncation is rejected', async () => {
  const id = topicIdFromRandomBytes(new Uint8Array(20))
  const cell = fc.record({
    offset: fc.oneof(fc.constant(0), fc.nat(), fc.maxSafeNat()),
    epoch: fc.option(fc.integer({ min: 0, max: 2 ** 32 - 1 }), { nil: null }),
  })
  await fc.assert(
    fc.property(fc.array(cell, { minLength: 1_024, maxLength: 1_024 }), fc.nat(), (cells, cut) => {
      const positions = cells.map((one, partition) => ({
        topicId: id,
        partition,
        ...one,
        offset: one.offset || partition,
      }))
      const text = writeCursor(positions)
      expect(text).toMatch(/^[a-z2-7]+_p\.[A-Za-z0-9.-]+$/)
      expect(readCursor(text)).toEqual(positions)
      expect(readCursor(text.slice(0, cut % text.length))).toMatchObject({ code: 'malformed' })
    }),
    { numRuns: 20 },
  )
})

test('a packed cursor omits partitions at offset 0, and needs 6 characters per partition for a billion records each', () => {
  const id = topicIdFromRandomBytes(new Uint8Array(20))
  const positions = Array.from({ length: 1_024 }, (_, partition) => ({
    topicId: id,
    partition,
    offset: partition % 100 === 1 ? 0 : 1 + partition * 1_000_000,
    epoch: partition % 20,
  }))
  const text = writeCursor(positions)
  expect(text.length).toBeLessThan(6 * 1_024 + 64)
  expect(readCursor(text)).toEqual(positions.filter(({ offset }) => offset > 0))
})

test.each([1, 1_024, 64_511])('a cursor of 1,024 partitions round-trips if their numbers start at %d', (first) => {
  const id = topicIdFromRandomBytes(new Uint8Array(20))
  const positions = Array.from({ length: 1_024 }, (_, i) => ({
    topicId: id,
    partition: first + i,
    offset: 1 + i * 1_000_000,
    epoch: 1_000 + i,
  }))
  expect(readCursor(writeCursor(positions))).toEqual(positions)
})
