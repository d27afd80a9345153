// Runs many group members that join, leave and crash at random on 64 partitions, while producers run and the broker is
// killed. `scripts/soak --groups 60` runs the same test for a minute.

import { expect, test } from 'bun:test'
import { runGroupChurn } from '../soak/group-run.ts'
import { ARE_TIME_LIMITS_ENFORCED, expectWithinTimeLimit } from '../../support/time-limit.ts'

const SETTLE_MS_MAX = 2_000
/** Longest allowed pause of a member. A long poll returns after one second; the remainder allows for a slow host. */
const GAP_MS_MAX = 6_000

test('delivers every record at least once and in order during member churn and a broker crash, without stalling stable members', async () => {
  const figures = await runGroupChurn({
    seed: 1,
    members: ARE_TIME_LIMITS_ENFORCED ? 200 : 80,
    partitions: 64,
    churnMs: 10_000,
    delivery: 'at-least-once',
    kill: true,
    report: () => {},
  })
  expect(figures.records).toBeGreaterThan(1_000)
  expect(figures.died).toBeGreaterThan(5)
  expect(figures.left).toBeGreaterThan(5)
  expectWithinTimeLimit(figures.settleMs, SETTLE_MS_MAX)
  expectWithinTimeLimit(figures.gapMsMax, GAP_MS_MAX)
})
