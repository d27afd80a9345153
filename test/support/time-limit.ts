// Checks limits on measured durations. A loaded host can exceed any such limit, so they are enforced only if
// NARU_TIME_LIMITS is set. `scripts/nightly timing` sets it and runs the files that import this module one at a time.

import { expect } from 'bun:test'

export const ARE_TIME_LIMITS_ENFORCED = process.env['NARU_TIME_LIMITS'] !== undefined

/** Asserts that `measuredMs` is below `limitMs` if time limits are enforced, and otherwise does nothing. */
export function expectWithinTimeLimit(measuredMs: number, limitMs: number): void {
  if (ARE_TIME_LIMITS_ENFORCED) expect(measuredMs).toBeLessThan(limitMs)
}
