// Checks that the budgets which borrow free memory see each other's loans.

import { expect, spyOn, test } from 'bun:test'
import { ReadAheadMemory } from '../../../src/edge/http/index.ts'
import { BorrowedBodyMemory } from '../../../src/edge/operations/intake/borrowed-body-memory.ts'

const MIB = 1 << 20

/** Each function borrows as much as it can of 100 free MiB, and returns that amount. */
function createBorrowers() {
  const host = { memoryBytes: 500 * MIB, residentBytes: () => 300 * MIB, borrowers: new Set() }
  const [lines, readAhead] = [new BorrowedBodyMemory(host), new ReadAheadMemory(0, host)]
  const exhaust = (borrow) => (mibMax) => Array.from({ length: mibMax }, borrow).filter(Boolean).length
  return { lines: exhaust(() => lines.tryTake(MIB)), readAhead: exhaust(() => readAhead.tryAdd({}, MIB)) }
}

test.each([
  ['lines', 'readAhead'],
  ['readAhead', 'lines'],
])('memory that is lent for %s is not lent for %s', (first, second) => {
  const borrowers = createBorrowers()
  expect([borrowers[first](70), borrowers[second](200), borrowers[first](200)]).toEqual([70, 30, 0])
})

test('a loan for reading ahead ends once its buffer has had time to fill', () => {
  const { lines, readAhead } = createBorrowers()
  readAhead(200)
  const laterMs = performance.now() + 10_001
  using _ = spyOn(performance, 'now').mockReturnValue(laterMs)
  expect(lines(200)).toBe(100)
})
