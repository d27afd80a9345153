// Runs lost responses, final jobs and last values through failures. `scripts/nightly job_features` runs more seeds.

import { expect, test } from 'bun:test'
import { runBackupSim } from './backup/run.ts'
import { runClusterSim } from './cluster.ts'

const TIMEOUT_MS = 300_000
/** The first seed usually suffices. */
const SEEDS = [3, 4, 2, 5, 6, 7, 8, 9]
const EVENTS = ['lost response', 'final', 'pushed final', 'overdue final', 'handled death', 'purge']

test(
  'every job gets its run while brokers fail, in runs that together have every event',
  () => {
    const missing = new Set(EVENTS)
    for (const seed of SEEDS.values().filter(() => missing.size > 0)) {
      const { failure, jobCounts } = runClusterSim(seed, { jobRuns: 'run', alone: true })
      expect(failure).toBeNull()
      for (const event of jobCounts!.keys()) missing.delete(event)
    }
    expect([...missing]).toEqual([])
  },
  TIMEOUT_MS,
)

test.each([
  ['release-seen-jobs', /R1:/],
  ['keep-lost-jobs', /R2:/],
  ['run-final-early', /R3:/],
  ['forget-held-finals', /R4:/],
  ['merge-last-value', /R5:/],
] as const)(
  'the oracle detects the injected bug %s',
  (bug, invariant) => {
    const failureOf = (seed: number) => runClusterSim(seed, { bug, jobRuns: 'run', alone: true }).failure
    expect(SEEDS.some((seed) => invariant.test(failureOf(seed) ?? ''))).toBe(true)
  },
  TIMEOUT_MS,
)

test(
  'a restored queue runs its final jobs and its last values last',
  () => expect(runBackupSim(2, { jobRuns: 'leave', alone: true }).failure).toBeNull(),
  TIMEOUT_MS,
)
