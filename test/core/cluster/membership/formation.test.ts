import { drainMicrotasks } from 'bun:jsc'
import { expect, test } from 'bun:test'
import {
  discoverOrFormCluster,
  type ClusterFormationDecision,
  CLUSTER_DISCOVERY_WAIT_MS,
  type SeedBrokerProbeResult,
} from '../../../../src/core/cluster/membership/index.ts'
import { SimClock } from '../../../sim/clock.ts'

const emptySeed = (processId: string, hasSameSeeds = true): SeedBrokerProbeResult => ({
  kind: 'empty',
  processId,
  hasSameSeeds,
})
const memberSeed = (clusterId: string): SeedBrokerProbeResult => ({ kind: 'member', clusterId })
const UNAVAILABLE_SEED: SeedBrokerProbeResult = { kind: 'unavailable' }
const OWN_SEED = emptySeed('self')

interface FormationScenario {
  readonly seeds?: Readonly<Record<string, SeedBrokerProbeResult>>
  /** Members that contact the broker shortly before it stops listening. */
  readonly callers?: Readonly<Record<string, SeedBrokerProbeResult>>
  readonly mayForm?: boolean
}

/**
 * Runs cluster discovery for ten seconds. Returns the decision (null if the broker is still waiting) and the reported
 * reasons for waiting.
 */
function runFormation({
  seeds = {},
  callers = {},
  mayForm = true,
}: FormationScenario): [ClusterFormationDecision | null, string[]] {
  const clock = new SimClock()
  const startMs = clock.monotonic()
  const reasons = new Set<string>()
  let formation: ClusterFormationDecision | null = null
  void discoverOrFormCluster({
    clock,
    processId: 'self',
    seeds: Object.keys(seeds),
    mayForm,
    probe: (address) => Promise.resolve({ ...seeds, ...callers }[address]),
    callers: () => (clock.monotonic() - startMs < CLUSTER_DISCOVERY_WAIT_MS - 50 ? [] : Object.keys(callers)),
    onBlocked: (address, why) => reasons.add(`${address}: ${why}`),
  }).then((decided) => (formation = decided))
  for (let step = 0; step < 1_000; step++) {
    drainMicrotasks()
    clock.pass(10)
  }
  return [formation, [...reasons]]
}

test.each<[string, FormationScenario, ClusterFormationDecision | null]>([
  ['forms a cluster if it has no seeds and no cluster member connects', {}, { kind: 'form' }],
  [
    'forms a cluster if all seeds are empty and its address sorts first',
    { seeds: { b: emptySeed('b'), a: OWN_SEED } },
    { kind: 'form' },
  ],
  ['waits if the address of another empty seed sorts first', { seeds: { b: OWN_SEED, a: emptySeed('a') } }, null],
  ['waits if it is not in the seed list', { seeds: { a: emptySeed('a') } }, null],
  ['waits if a seed does not respond', { seeds: { a: OWN_SEED, b: emptySeed('b'), c: UNAVAILABLE_SEED } }, null],
  ['never forms a cluster with --join', { seeds: { a: OWN_SEED }, mayForm: false }, null],
  [
    'joins an existing cluster although one seed does not respond',
    { seeds: { a: OWN_SEED, b: UNAVAILABLE_SEED, c: memberSeed('x') } },
    { kind: 'join', clusterId: 'x' },
  ],
  [
    'joins the cluster of a member that connects to it',
    { callers: { m: memberSeed('x') } },
    { kind: 'join', clusterId: 'x' },
  ],
  [
    'joins the cluster of a connecting member that is not a seed',
    { seeds: { a: OWN_SEED }, callers: { m: memberSeed('x') } },
    { kind: 'join', clusterId: 'x' },
  ],
  ['waits if a cluster member connected and then stopped responding', { callers: { m: UNAVAILABLE_SEED } }, null],
])('an empty broker %s', (_, situation, expected) => {
  expect(runFormation(situation)[0]).toEqual(expected)
})

test.each<[FormationScenario['seeds'] & {}, string]>([
  [{ a: OWN_SEED, b: emptySeed('b', false) }, 'b: its data directory is empty, but its --seeds list differs'],
  [{ a: OWN_SEED, b: OWN_SEED }, 'b: it is the same broker as a'],
  [{ a: memberSeed('x'), b: memberSeed('y') }, 'b: it belongs to cluster y, but a belongs to cluster x'],
])('an empty broker waits and reports a contradictory seed list (%#)', (seeds, reason) => {
  expect(runFormation({ seeds })).toEqual([null, [expect.stringContaining(reason)]])
})
