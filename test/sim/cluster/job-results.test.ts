// Runs the workload for job results under faults and through a recovery. `scripts/sim --world cluster --queues` and
// `scripts/sim --world disaster` run it with more seeds.

import { expect, test } from 'bun:test'
import { repetitions } from '../../support/repetitions.ts'
import { runClusterSim } from './cluster.ts'
import { runDisasterSim } from './disasters.ts'

const SEARCH_SEEDS = 20

test('every job gets one result while brokers fail', () => {
  expect(runClusterSim(1, { results: true }).failure).toBeNull()
})

test('results stay with their jobs after a recovery with data loss and after a restore', () => {
  const { failure, faults } = runDisasterSim(2, { disasters: ['replace'], hasBackups: true, hasResults: true })
  expect(failure).toBeNull()
  expect(faults.get('job result')).toBeGreaterThan(50)
})

test.each(
  repetitions([
    ['settle-before-result', /J[12]/],
    ['overwrite-result', /J3/],
  ] as const),
)('the simulation detects the injected bug %s', (bug, invariant) => {
  const seeds = Array.from({ length: SEARCH_SEEDS }, (_, i) => i + 1)
  expect(seeds.some((seed) => invariant.test(runClusterSim(seed, { bug, results: true }).failure ?? ''))).toBe(true)
})
