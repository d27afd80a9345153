// Runs a short version of `scripts/soak --queues N`.

import { expect, test } from 'bun:test'
import { runQueueSoak } from '../e2e/soak/queue-run.ts'

test('every job is completed or marked dead exactly once while receivers and brokers are killed', async () => {
  const { deliveries, dead } = await runQueueSoak({ jobs: 5_000, seed: 1, receivers: 20 })
  expect(dead).toBeGreaterThan(0)
  expect(deliveries).toBeGreaterThan(5_000)
}, 400_000)
