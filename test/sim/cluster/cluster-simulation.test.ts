// Simulates clusters of complete brokers under faults. To run more seeds, use `scripts/sim --world cluster --seeds
// 1..1000`. To trace one seed, pass `--seed 17`.

import { expect, test } from 'bun:test'
import type { InjectedBug } from '../../../src/core/foundation/base/index.ts'
import { repetitionCount, repetitions, SKIPS_REPETITIONS } from '../../support/repetitions.ts'
import { runClusterSim } from './cluster.ts'
import { generateClusterSwarmConfig } from './swarm.ts'

/** The seeds of the regular test run. The smoke test runs two others, and `scripts/nightly` more. */
const SEEDS = [3, 2, 1].slice(0, repetitionCount(3, 1))
const SEARCH_SEEDS = 40
/** A seed whose workload includes groups, queues and transactions. */
const ALL_WORKLOADS_SEED = 2
/**
 * Injected bugs that nearly every seed detects. The others need rarer histories, which `scripts/sim --world cluster
 * --search` finds.
 */
const EASILY_DETECTED_BUGS: readonly InjectedBug[] = [
  ...(['count-unsynced', 'commit-alone', 'commit-below-minimum', 'forget-producers'] as const),
  ...(['answer-before-watermark', 'serve-above-watermark', 'append-unchecked', 'serve-first-open'] as const),
]
/** The first seed that is run with the workload for queue limits. */
const QUEUE_CONTROLS_SEED = 1
const TIMEOUT_MS = 300_000

test(
  'simulated clusters keep all client guarantees under faults and converge after the faults are healed',
  () => {
    const failures: string[] = []
    let acknowledged = 0
    for (const seed of SEEDS) {
      const outcome = runClusterSim(seed)
      if (outcome.failure !== null) failures.push(`${seed}: ${outcome.failure}`)
      acknowledged += outcome.acknowledged
    }
    expect(failures).toEqual([])
    expect(acknowledged).toBeGreaterThan(50 * SEEDS.length)
  },
  TIMEOUT_MS,
)

test(
  'the cluster simulation produces the same trace and result for the same seed',
  () => {
    const lines: string[][] = [[], []]
    const [first, second] = lines.map((into) => runClusterSim(ALL_WORKLOADS_SEED, { print: (line) => into.push(line) }))
    expect(second).toEqual(first)
    expect(lines[1]).toEqual(lines[0])
  },
  TIMEOUT_MS,
)

test.each(
  repetitions([
    [33_002_466, 'startup fails on a full disk although space has just been freed'],
    [33_002_702, 'a corrupt follower loses power while its sync acknowledgement is in flight'],
  ]),
)(
  'regression seed %d violates no invariant: %s',
  (seed) => expect(runClusterSim(seed, { transactions: true, schedules: true, queues: true }).failure).toBeNull(),
  TIMEOUT_MS,
)

test(
  'the simulation does not wipe the disk of the only voter, even if a disconnected broker still lists three voters',
  () => {
    const { failure, faults } = runClusterSim(2055)
    expect([failure, faults.has('lost-disk')]).toEqual([null, true])
  },
  TIMEOUT_MS,
)

test(
  'ten workers respect the pause, rate limit and in-flight limit of a queue while brokers fail',
  () => expect(runClusterSim(QUEUE_CONTROLS_SEED, { queueControls: true }).failure).toBeNull(),
  TIMEOUT_MS,
)

// This repeats the previous test with a regression seed.
test.skipIf(SKIPS_REPETITIONS)(
  'a receive request that reaches a loading coordinator does not exceed the rate limit',
  () => {
    const workloads = { queues: true, queueControls: true, queueBatches: true, results: true, deleteDone: true }
    expect(runClusterSim(159, { ...workloads, resizes: true }).failure).toBeNull()
  },
  TIMEOUT_MS,
)

test(
  'batches of one key stay ordered and purged records stay gone while brokers fail',
  () => expect(runClusterSim(1, { queueBatches: true }).failure).toBeNull(),
  TIMEOUT_MS,
)

test.each(
  repetitions([
    ['ignore-pause', 'L1'],
    ['ignore-in-flight-limit', 'L2'],
    ['ignore-queue-rate', 'L3'],
  ] as const),
)(
  'the cluster simulation detects the injected bug %s as a violation of invariant %s',
  (bug, invariant) => {
    const seeds = Array.from({ length: 2 * SEARCH_SEEDS }, (_, i) => i + QUEUE_CONTROLS_SEED)
    expect(seeds.some((seed) => runClusterSim(seed, { bug, queueControls: true }).failure?.includes(invariant))).toBe(
      true,
    )
  },
  TIMEOUT_MS,
)

test.each(EASILY_DETECTED_BUGS)(
  'the cluster simulation detects the injected bug %s',
  (bug) => {
    const seeds = Array.from({ length: SEARCH_SEEDS }, (_, i) => i + 1)
    expect(seeds.some((one) => runClusterSim(one, { bug }).failure !== null)).toBe(true)
  },
  TIMEOUT_MS,
)

test(
  'after a data folder is rolled back, the simulation fails if the leader skips the log comparison, and passes without that injected bug',
  () => {
    // Start at a seed that is known to detect the bug.
    const seeds = Array.from({ length: 2 * SEARCH_SEEDS }, (_, i) => i + 156)
    const seed = seeds
      .filter((one) => generateClusterSwarmConfig(one).faults.has('rollback'))
      .find((one) => runClusterSim(one, { bug: 'trust-restored-folder' }).failure !== null)
    expect(seed).toBeDefined()
    const { failure, faults } = runClusterSim(seed!)
    expect([failure, faults.has('rollback')]).toEqual([null, true])
  },
  TIMEOUT_MS,
)

test(
  'if a new leader reports an unconfirmed log end, the simulation detects that a read is wrongly marked as caught up',
  () => {
    // Start at a seed that is known to detect the bug.
    const seeds = Array.from({ length: SEARCH_SEEDS }, (_, i) => i + 31)
    expect(seeds.some((seed) => runClusterSim(seed, { bug: 'report-unknown-end' }).failure?.includes('P12'))).toBe(true)
  },
  TIMEOUT_MS,
)

test(
  'the last debounced change is delivered within its maximum delay while brokers fail',
  () => expect(runClusterSim(4, { debounce: true }).failure).toBeNull(),
  TIMEOUT_MS,
)
