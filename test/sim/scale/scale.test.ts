// Checks the growth rules at two small sizes. `scripts/sim --world scale` checks them at large sizes.

import { expect, test } from 'bun:test'
import { findExcessiveCounts } from './growth-rules.ts'
import { runScaleSim } from './scale.ts'

test.each([
  [6, 120],
  [15, 300],
])('with %i brokers and %i partitions, no cost grows faster than the partitions affected', (brokers, partitions) => {
  const shape = { kind: 'metadata', brokers, partitions, partitionsPerTopic: 60, restarts: 1, idleMs: 2_000 } as const
  const results = runScaleSim(shape)
  expect(results['broker failure']).toMatchObject({ affected: 60, examined: 60 })
  expect(findExcessiveCounts(shape, results)).toEqual([])
})
