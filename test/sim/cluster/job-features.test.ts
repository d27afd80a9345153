// Runs merging, priority levels, attempts for each job and progress in one queue. `scripts/nightly job_features` runs more
// seeds.

import { expect, test } from 'bun:test'
import { runBackupSim } from './backup/run.ts'
import { runClusterSim } from './cluster.ts'

const TIMEOUT_MS = 300_000
/** The first seed usually suffices. */
const SEEDS = [3, 4, 2, 5, 6, 7, 8, 9]
const ENDINGS = ['completed', 'merged', 'cancelled', 'dead', 'purged', 'expired', 'filtered']
const EVENTS = [...ENDINGS, 'failover', 'in a transaction', 'sent during a run', 'report']

test(
  'no change of a key is missed while brokers fail, in runs that together have every event',
  () => {
    const missing = new Set(EVENTS)
    for (const seed of SEEDS.values().filter(() => missing.size > 0)) {
      const { failure, jobCounts } = runClusterSim(seed, { jobFeatures: 'run', alone: true })
      expect(failure).toBeNull()
      for (const event of jobCounts!.keys()) missing.delete(event)
    }
    expect([...missing]).toEqual([])
  },
  TIMEOUT_MS,
)

test.each([
  ['cover-later-jobs', /F[12]:/],
  ['ignore-own-attempts', /F3:/],
  ['store-stale-progress', /F5:/],
] as const)(
  'the oracle detects the injected bug %s',
  (bug, invariant) => {
    const failureOf = (seed: number) => runClusterSim(seed, { bug, jobFeatures: 'run', alone: true }).failure
    expect(SEEDS.some((seed) => invariant.test(failureOf(seed) ?? ''))).toBe(true)
  },
  TIMEOUT_MS,
)

test(
  'a restored backlog runs once for each key, in the order of its levels',
  () => expect(runBackupSim(2, { jobFeatures: 'leave', alone: true }).failure).toBeNull(),
  TIMEOUT_MS,
)
