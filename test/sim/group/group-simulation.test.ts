// Simulates consumer groups under random faults. Every invariant must hold after every event, and every record must be
// processed in the end. NARU_SIM_SEEDS=N sets the number of seeds. To trace a failing seed, run `scripts/sim --world
// group --seed N`.

import { describe, expect, test } from 'bun:test'
import type { BugDetectedBy } from '../injected-bugs.ts'
import { testSeeds } from '../seeds.ts'
import { repetitionCount } from '../../support/repetitions.ts'
import { runGroupSim } from './run.ts'

const SEEDS = Number(process.env['NARU_SIM_SEEDS'] ?? repetitionCount(80, 25))
const TEST_TIMEOUT_MS = 240_000

/** The first seed that detects each injected bug. */
const DETECTING_SEEDS: Record<BugDetectedBy<'group'>, number> = {
  'assign-before-revoked': 2,
  'commit-without-fencing': 36,
  'offsets-applied-on-abort': 2,
  'older-position-while-pending': 18,
  'session-reset-by-stale-commit': 3,
}

const EXPECTED_FAULT_KINDS = [
  'crash',
  'lost append',
  'disk full',
  'pause',
  'kill',
  'leave',
  'join',
  'grow',
  'recreate',
].concat(['lost request', 'lost response', 'repeated request'])

describe('consumer group simulation', () => {
  test('a poll that is decided right after a reload extends its session', () => {
    expect(runGroupSim(737333445).failure).toBeNull()
  })

  test('a transactional consumer that is killed before its first transaction rewinds nothing', () => {
    expect(runGroupSim(1026071884).failure).toBeNull()
  })

  test.each([28684981, 28685519])(
    'a large group with a short rebalanceMs settles once its members keep it (seed %d)',
    (seed) => {
      expect(runGroupSim(seed).failure).toBeNull()
    },
  )

  test('the consumer group simulation produces the same trace for the same seed, with or without printing, and a different trace for another seed', () => {
    // The first of these seeds uses transactions.
    for (const seed of [8, 17]) {
      const traces = [1, 2].map(() => {
        const lines: string[] = []
        const outcome = runGroupSim(seed, { print: (line) => lines.push(line) })
        return { text: lines.join('\n'), outcome }
      })
      expect(traces[0].text.length).toBeGreaterThan(1000)
      expect(traces[1].text === traces[0].text).toBe(true)
      expect(runGroupSim(seed)).toEqual(traces[0].outcome)
    }
    expect(runGroupSim(8).fingerprint).not.toBe(runGroupSim(17).fingerprint)
  })

  test(
    `groups keep every invariant under faults and process every record in ${SEEDS} seeds`,
    () => {
      const failures: string[] = []
      const faults = new Set<string>()
      let commits = 0
      for (const seed of testSeeds(SEEDS)) {
        const outcome = runGroupSim(seed)
        if (outcome.failure !== null) failures.push(`seed ${seed}: ${outcome.failure}`)
        for (const fault of outcome.faults.keys()) faults.add(fault)
        commits += outcome.commits
      }
      expect(failures).toEqual([])
      expect(commits).toBeGreaterThan(SEEDS * 50)
      expect(EXPECTED_FAULT_KINDS.filter((fault) => !faults.has(fault))).toEqual([])
    },
    TEST_TIMEOUT_MS,
  )

  test.each(Object.entries(DETECTING_SEEDS) as [BugDetectedBy<'group'>, number][])(
    'reports an invariant violation for the injected bug %s',
    (bug, seed) => {
      expect(runGroupSim(seed, { bug }).failure).toMatch(/^(G1|G2|S|C):/)
    },
  )
})
