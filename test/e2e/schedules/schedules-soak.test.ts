// Runs a short version of `scripts/soak --schedules N`.

import { expect, test } from 'bun:test'
import { runScheduleSoak } from '../soak/schedule-run.ts'
import { SKIPS_REPETITIONS } from '../../support/repetitions.ts'

// The cluster simulation runs delayed records under the same faults.
test.skipIf(SKIPS_REPETITIONS)(
  'scheduled records are delivered once and never early while brokers are killed or paused',
  async () => {
    const figures = await runScheduleSoak({ records: 3_000, spanMs: 15_000, seed: 1, calmMsMax: 4_000 })
    expect(figures.delivered + figures.cancelled).toBe(3_000)
    expect(figures.brokersKilled + figures.brokersPaused).toBeGreaterThan(1)
  },
  400_000,
)
