// Runs short simulations of Kafka clients under faults. `scripts/sim --world cluster --kafka` adds the other workloads.

import { expect, test } from 'bun:test'
import { withInjectedBug } from '../injected-bugs.ts'
import { repetitionCount, repetitions } from '../../support/repetitions.ts'
import { ClusterSimulation } from './cluster.ts'
import { generateClusterSwarmConfig } from './swarm.ts'

const SEEDS = Array.from({ length: Number(process.env['NARU_ROUNDS'] ?? repetitionCount(2, 1)) }, (_, i) => i + 2)

function findViolation(seed: number, bug?: string): string | null {
  const swarm = generateClusterSwarmConfig(seed, { kafka: true, alone: true })
  // Every second seed runs with API keys.
  const cluster = new ClusterSimulation({ ...swarm, hasKeys: bug === undefined && seed % 2 === 0 }, { kafka: true })
  try {
    withInjectedBug(bug, () => cluster.run())
    return null
  } catch (error) {
    return (error as Error).message
  }
}

test.each(SEEDS)('Kafka producers, consumers and members keep their guarantees with seed %d', (seed) => {
  expect(findViolation(seed)).toBeNull()
})

test.each(
  repetitions(
    [
      ['commit-without-fencing', /F6|F13/],
      ['assign-before-revoked', /F12|F13/],
      ['timeout-without-fencing', /F9|F10/],
    ],
    2,
  ),
)('the simulation finds the injected bug %s', (bug, invariants) => {
  expect([3, 2, 1, 4, 5].some((seed) => invariants.test(findViolation(seed, bug) ?? ''))).toBe(true)
})
