// Simulates metadata quorums under faults, using the production code. To run more seeds, use `scripts/sim --world
// quorum --seeds 1..5000`. To trace one seed, pass `--seed 17`.

import { expect, test } from 'bun:test'
import { testSeeds } from '../seeds.ts'
import { repetitionCount } from '../../support/repetitions.ts'
import { type QuorumInjectedBug, runQuorumSim } from './quorum.ts'
import { QUORUM_FAULT_KINDS } from './swarm.ts'

/** Number of seeds in the regular test run. `scripts/nightly` runs more. */
const SEEDS = repetitionCount(60, 20)
const TIMEOUT_MS = 120_000

test(
  'simulated metadata quorums keep all invariants under faults and recover after the faults are healed',
  () => {
    const failures: string[] = []
    const faults = new Set<string>()
    let acknowledged = 0
    let elections = 0
    for (const seed of testSeeds(SEEDS)) {
      const outcome = runQuorumSim(seed)
      if (outcome.failure !== null) failures.push(`${seed}: ${outcome.failure}`)
      for (const fault of outcome.faults.keys()) faults.add(fault)
      acknowledged += outcome.acknowledged
      elections += outcome.elections
    }
    expect(failures).toEqual([])
    expect(QUORUM_FAULT_KINDS.filter((fault) => !faults.has(fault))).toEqual([])
    expect(acknowledged).toBeGreaterThan(20 * SEEDS)
    expect(elections).toBeGreaterThan(SEEDS)
  },
  TIMEOUT_MS,
)

test('the quorum simulation passes for the seed in which a full disk truncates the metadata log while its state is loading', () => {
  expect(runQuorumSim(31_382).failure).toBeNull()
})

test('the quorum simulation passes for the seed in which a disk fills up while a follower installs a snapshot', () => {
  expect(runQuorumSim(1_019_583_995).failure).toBeNull()
})

test('the quorum simulation produces the same trace and result for the same seed', () => {
  let told = 0
  for (const seed of [3, 5, 9, 12]) {
    const lines: string[][] = [[], []]
    const [first, second] = lines.map((into) => runQuorumSim(seed, { print: (line) => into.push(line) }))
    expect(second).toEqual(first)
    expect(lines[1]).toEqual(lines[0])
    told += lines[0].length
  }
  expect(told).toBeGreaterThan(50)
})

/** The first seed that detects each injected bug. `test/sim/raft` covers the other bugs of the Raft state machine. */
const DETECTING_SEEDS: Partial<Record<QuorumInjectedBug, number>> = {
  'lying-disk': 2,
  'apply-before-commit': 11,
  'vote-twice': 3,
  unconfirmed: 61,
}

test.each(Object.entries(DETECTING_SEEDS))('the quorum simulation detects the injected bug %s', (bug, seed) => {
  expect(runQuorumSim(seed, { bug: bug as QuorumInjectedBug }).failure).not.toBeNull()
})
