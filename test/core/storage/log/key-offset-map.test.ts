import { expect, test } from 'bun:test'
import { fc } from '../../../fast-check.ts'
import { KeyOffsetMap } from '../../../../src/core/storage/log/compact/key-offset-map.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'

/** Generates keys near the maximum length that is stored without hashing, with bytes that resemble padding. */
const key = fc.uint8Array({ maxLength: 18, max: 2 })

test('KeyOffsetMap returns the same latest offset for each key as a plain Map until it is full', async () => {
  await fc.assert(
    fc.property(fc.array(key, { maxLength: 200 }), fc.array(key), fc.integer(), (keys, others, seed) => {
      const table = new KeyOffsetMap(1_000, seed, bunCodec, 64)
      const map = new Map<string, number>()
      const framed = (bytes: Uint8Array) => Uint8Array.from([9, ...bytes, 9])
      for (const [offset, bytes] of keys.entries()) {
        if (!table.hasCapacity) break
        table.put(framed(bytes), 1, bytes.length + 1, offset)
        map.set(bytes.toHex(), offset)
      }
      expect(table.count).toBe(map.size)
      expect(table.hasCapacity).toBe(map.size <= 48)
      for (const bytes of [...keys, ...others]) {
        expect(table.offsetOf(framed(bytes), 1, bytes.length + 1)).toBe(map.get(bytes.toHex()) ?? -1)
      }
    }),
  )
})

test('KeyOffsetMap has capacity for the number of keys passed to its constructor', () => {
  const table = new KeyOffsetMap(5_000, 7, bunCodec)
  for (let i = 0; i < 5_000; i++) {
    expect(table.hasCapacity).toBe(true)
    table.put(new TextEncoder().encode(`key ${i}`), 0, 5 + String(i).length - 1, i)
  }
  expect(table.count).toBe(5_000)
})
