// Checks that the budgets which borrow free memory see each other's loans.

import { expect, spyOn, test } from 'bun:test'
import { ReadAheadMemory } from '../../../src/edge/http/body/read-ahead-memory.ts'
import { BorrowedBodyMemory } from '../../../src/edge/operations/intake/borrowed-body-memory.ts'
import { lentBytesOf } from '../../../src/edge/operations/intake/resident-memory.ts'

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

test('lines borrow up to their limit, and nothing without a host', () => {
  const lines = new BorrowedBodyMemory({ memoryBytes: Infinity, residentBytes: () => 0, borrowers: new Set() })
  expect([lines.tryTake(lines.limitBytes), lines.tryTake(1)]).toEqual([true, false])
  lines.release(1)
  expect([lines.tryTake(1), new BorrowedBodyMemory().tryTake(1)]).toEqual([true, false])
})

test('reading ahead within its budget is no loan, and needs no free memory', () => {
  const host = { memoryBytes: MIB, residentBytes: () => MIB, borrowers: new Set() }
  const [readAhead, body] = [new ReadAheadMemory(MIB, host), {}]
  expect([readAhead.tryAdd(body, MIB), lentBytesOf(host)]).toEqual([true, 0])
  for (const _ of [1, 2]) readAhead.delete(body)
  expect([readAhead.tryAdd({}, MIB), readAhead.tryAdd({}, MIB)]).toEqual([true, false])
  const laterMs = performance.now() + 10_001
  using _ = spyOn(performance, 'now').mockReturnValue(laterMs)
  expect([readAhead.tryAdd({}, MIB), new ReadAheadMemory(0).tryAdd({})]).toEqual([true, true])
})
