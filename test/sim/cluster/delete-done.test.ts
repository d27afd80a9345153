// Runs the workload for `deleteDone` under faults. `scripts/sim --world cluster --queues` runs it with more seeds.

import { expect, test } from 'bun:test'
import { runClusterSim } from './cluster.ts'

test.each([
  ['all queues finish', 1],
  ['a queue with a backlog is deleted', 2],
])('a topic with deleteDone becomes empty after %s', (_, seed) => {
  expect(runClusterSim(seed, { deleteDone: true }).failure).toBeNull()
})
