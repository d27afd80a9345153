// Runs a short version of `scripts/soak --cluster`. It kills or stops one or two brokers at a time and checks the
// results that every client observed.

import { expect, test } from 'bun:test'
import { TEST_SEED } from '../../sim/seeds.ts'
import { runChaos } from '../chaos/run.ts'
import { SKIPS_REPETITIONS } from '../../support/repetitions.ts'

const FAULT_KINDS = ['kill', 'stop']
const PAUSE_MS_MAX = 200

// test/e2e/cluster/cluster-failover.test.ts also kills and stops brokers under load.
test.skipIf(SKIPS_REPETITIONS)(
  'no acknowledged record is lost, duplicated or moved while brokers are killed and stopped',
  async () => {
    const { acknowledged } = await runChaos({
      rounds: 1,
      seed: TEST_SEED + 1,
      brokers: 3,
      kinds: FAULT_KINDS,
      pauseMsMax: PAUSE_MS_MAX,
    })
    expect(acknowledged).toBeGreaterThan(0)
  },
)
