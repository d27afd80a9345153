// Simulates clusters that lose data and are recovered. To run more seeds, use `scripts/sim --world disaster --seeds
// 1..1000`.

import { expect, test } from 'bun:test'
import { repetitions, SKIPS_REPETITIONS } from '../../support/repetitions.ts'
import { runDisasterSim } from './disasters.ts'

/** Number of seeds in which an injected bug must be detected. */
const SEARCH_SEEDS = 30

test.each([
  ['replace', 1],
  // The last test of this file runs this disaster too.
  ...repetitions([['recover', 1]], 0),
  ['recover-quorum', 1],
] as const)(
  'after %s with accepted data loss, all other records are readable and reach every consumer',
  (disaster, seed) => {
    const { failure, acknowledged } = runDisasterSim(seed, { disasters: [disaster], hasBackups: false })
    expect(failure).toBeNull()
    expect(acknowledged).toBeGreaterThan(100)
  },
)

// job-results.test.ts runs the same seed with one more workload.
test.skipIf(SKIPS_REPETITIONS)(
  'a backup that is taken after a recovery restores the readable records, and they reach every consumer',
  () => {
    const { failure, faults } = runDisasterSim(2, { disasters: ['replace'], hasBackups: true })
    expect([failure, faults.get('restore')]).toEqual([null, 1])
  },
)

// Each search starts at a seed that is known to detect the bug.
test.each(
  repetitions([
    ['resume-below-archive', 'D1', 9],
    ['keep-lost-positions', 'D3', 2],
  ] as const),
)('the disaster simulation detects the injected bug %s as a violation of invariant %s', (bug, invariant, first) => {
  const seeds = Array.from({ length: SEARCH_SEEDS }, (_, i) => first + i)
  expect(
    seeds.some((seed) =>
      runDisasterSim(seed, { bug, disasters: ['replace'], hasBackups: false }).failure?.includes(invariant),
    ),
  ).toBe(true)
})

/** The faults that this disaster finds depend on timing, so only some seeds detect them. */
const INDEX_LOSS = { disasters: ['replace'], hasBackups: false, losesArchiveIndex: true }

test.each(
  repetitions(
    [
      ['the index of the archive is lost while the local log still has them', 136],
      ['an upload begins just as the index of the archive is lost', 164],
    ],
    0,
  ),
)('archived records stay readable if %s', (_, seed) => {
  expect(runDisasterSim(seed, INDEX_LOSS).failure).toBeNull()
})

test.each(
  repetitions(
    [
      ['replicas agree after one that has compacted its log discards committed records', 191],
      ['a queue skips no archived records while their index cannot be loaded', 210],
    ],
    0,
  ),
)('%s', (_, seed) => {
  expect(runDisasterSim(seed).failure).toBeNull()
})

test('while the operator hesitates for a minute, the health report names the broker that blocks writes', () => {
  const { failure, faults } = runDisasterSim(2, { disasters: ['recover'], isOperatorSlow: true, hasBackups: false })
  expect(failure).toBeNull()
  expect(faults.get('blocked')).toBeGreaterThan(0)
})
