// Simulates Raft clusters under random faults, checks every invariant after every event, and checks liveness at the
// end. NARU_SIM_SEEDS=N sets the number of seeds. Trace a failing seed with `scripts/sim --seed N` and add it to
// `REGRESSIONS`.

import { describe, expect, test } from 'bun:test'
import { runRaftSim } from './run.ts'
import { testSeeds } from '../seeds.ts'
import { repetitionCount } from '../../support/repetitions.ts'
import { RAFT_FAULT_KINDS, type RaftSimInjectedBug, RAFT_INJECTED_BUGS } from './swarm.ts'

const SEEDS = Number(process.env['NARU_SIM_SEEDS'] ?? repetitionCount(120, 60))
const TEST_TIMEOUT_MS = 240_000

/** Regression seeds, each with the problem that it exposed. */
const REGRESSIONS: readonly (readonly [number, string])[] = [
  [11_499, 'the liveness check ran with disk and network latencies as long as the election timeout'],
  [8_761, 'a voter that was removed during a network partition knew no leader and never learned of its removal'],
]

/** A seed that detects each injected bug. */
const DETECTING_SEEDS: Record<RaftSimInjectedBug, number> = {
  'ack-before-sync': 1,
  'apply-before-commit': 1,
  'reply-before-commit': 1,
  'count-old-terms': 1,
  'vote-twice': 8,
  'install-over-newer': 25,
  'skip-vote-sync': 36,
  'two-changes': 184,
  'reuse-read-round': 216,
  'vote-blindly': 386,
  'trust-rolled-back': 5,
}

describe('Raft cluster simulation', () => {
  test('a rollback may erase a candidacy of which no other replica has learned', () => {
    expect(runRaftSim(737332996).failure).toBeNull()
  })

  test('the Raft simulation produces the same trace and result for the same seed, with or without printing', () => {
    for (const seed of [1, 2, 3, 17, 99, 1234]) {
      const traces = [1, 2].map(() => {
        const lines: string[] = []
        const outcome = runRaftSim(seed, { print: (line) => lines.push(line) })
        return { text: lines.join('\n'), outcome }
      })
      expect(traces[0].text.length).toBeGreaterThan(1000)
      expect(traces[1].text === traces[0].text).toBe(true)
      expect(runRaftSim(seed)).toEqual(traces[0].outcome)
    }
  })

  test('the Raft simulation produces a different history for each of 50 seeds', () => {
    const prints = new Set(Array.from({ length: 50 }, (_, i) => runRaftSim(i + 1).fingerprint))
    expect(prints.size).toBe(50)
  })

  test(
    `clusters keep every invariant under faults and recover liveness in ${SEEDS} seeds`,
    () => {
      const failures: string[] = []
      const faults = new Set<string>()
      let elections = 0
      let acknowledged = 0
      for (const seed of testSeeds(SEEDS)) {
        const outcome = runRaftSim(seed)
        if (outcome.failure !== null) failures.push(`seed ${seed}: ${outcome.failure}`)
        for (const [fault, count] of outcome.faults) if (count > 0) faults.add(fault)
        elections += outcome.elections
        acknowledged += outcome.written
      }
      expect(failures).toEqual([])
      expect([...faults].sort()).toEqual([...RAFT_FAULT_KINDS, 'lost', 'repeated'].sort())
      expect(elections).toBeGreaterThan(2 * SEEDS)
      expect(acknowledged).toBeGreaterThan(10 * SEEDS)
    },
    TEST_TIMEOUT_MS,
  )

  test.each(REGRESSIONS)(
    'regression seed %i violates no invariant: %s',
    (seed) => expect(runRaftSim(seed).failure).toBeNull(),
    TEST_TIMEOUT_MS,
  )
})

describe('Raft invariant checker with injected bugs', () => {
  test.each(RAFT_INJECTED_BUGS)('fails the simulation if the bug %s is injected', (bug) => {
    expect(runRaftSim(DETECTING_SEEDS[bug], { bug }).failure).not.toBeNull()
  })
})
