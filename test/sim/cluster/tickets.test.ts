// Runs the workload for tickets under faults. `scripts/sim --world cluster --tickets` runs it with more seeds.

import { expect, test } from 'bun:test'
import { runClusterSim } from './cluster.ts'

test('no broker accepts a ticket once its revocation has returned', () => {
  expect(runClusterSim(1, { tickets: true, alone: true }).failure).toBeNull()
})

test('the simulation detects a revocation that does not wait for the other brokers', () => {
  const options = { tickets: true, alone: true, bug: 'revoke-unconfirmed' } as const
  expect(runClusterSim(1, options).failure).toContain('accepts a revoked ticket')
})

test('the simulation detects a revocation that ends a ticket for the topics of others', () => {
  const options = { tickets: true, alone: true, bug: 'revoke-other-topics' } as const
  expect(runClusterSim(1, options).failure).toContain('which no revocation covers')
})
