import { expect, test } from 'bun:test'
import { cryptoRandom } from '../../../src/edge/host/index.ts'

test('hostRandom returns values across the unsigned 32-bit range and fills byte arrays', () => {
  const numbers = Array.from({ length: 200 }, () => cryptoRandom.u32())
  for (const number of numbers) expect(number >>> 0).toBe(number)
  expect(new Set(numbers).size).toBeGreaterThan(190)
  expect(Math.max(...numbers)).toBeGreaterThan(2 ** 31)
  expect(Math.min(...numbers)).toBeLessThan(2 ** 31)
  const bytes = new Uint8Array(64)
  cryptoRandom.fill(bytes)
  expect(bytes.some((byte) => byte !== 0)).toBe(true)
})
