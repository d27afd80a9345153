// Tests that at-most-once delivery processes no record twice while group members join, leave and crash at random.

import { expect, test } from 'bun:test'
import { runGroupChurn } from '../soak/group-run.ts'
import { expectWithinTimeLimit } from '../../support/time-limit.ts'
import { SKIPS_REPETITIONS } from '../../support/repetitions.ts'

const SETTLE_MS_MAX = 2_000

// This repeats groups-churn.test.ts with another delivery mode, which delivery.test.ts checks.
test.skipIf(SKIPS_REPETITIONS)(
  'at-most-once delivery processes no record twice while members join, leave and crash',
  async () => {
    const figures = await runGroupChurn({
      seed: 2,
      members: 40,
      partitions: 16,
      churnMs: 2_000,
      delivery: 'at-most-once',
      kill: false,
      report: () => {},
    })
    expect(figures.repeated).toBe(0)
    expect(figures.died).toBeGreaterThan(2)
    // Only records that were in flight to a crashed member may be lost.
    expect(figures.missed).toBeLessThan(figures.records / 4)
    expectWithinTimeLimit(figures.settleMs, SETTLE_MS_MAX)
  },
)
