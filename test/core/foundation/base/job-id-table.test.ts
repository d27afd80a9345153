import { expect, test } from 'bun:test'
import { JobIdTable } from '../../../../src/core/foundation/base/index.ts'
import { SimRandom } from '../../../sim/random.ts'

test('finds every live offset of an id, in memory that follows the live entries', () => {
  const random = new SimRandom(1, 'ids')
  const live = new Set<number>()
  const table = new JobIdTable((offset) => live.has(offset))
  const idOf = (offset: number): string => `job-${offset % 150_000}`
  for (let offset = 0; offset < 200_000; offset++) {
    live.add(offset)
    table.add(idOf(offset), offset)
    if (random.chance(0.98)) live.delete(offset - 500)
  }
  const missed = [...live].filter((offset) => !table.find(idOf(offset)).includes(offset))
  expect(missed).toEqual([])
  expect(table.find(idOf(7)).filter((offset) => !live.has(offset))).toEqual([])
  expect(table.bytes).toBeLessThan(8 * 16 * live.size)
})
