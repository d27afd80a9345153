// Runs short simulations of resizes with stale brokers. `scripts/sim --world cluster --resizes` adds all other faults.

import { expect, test } from 'bun:test'
import { withInjectedBug } from '../injected-bugs.ts'
import { repetitions } from '../../support/repetitions.ts'
import { ClusterSimulation } from './cluster.ts'
import { generateClusterSwarmConfig } from './swarm.ts'

const FIRST_SEED = 2
const SEARCH_SEEDS = 40

/** Runs a seed without the optional workloads. Returns the error, or the number of resizes. */
function runResizes(seed: number, bug?: string): string {
  const swarm = generateClusterSwarmConfig(seed)
  const workloads = Object.keys(swarm).filter((name) => name.startsWith('has'))
  const short = {
    ...Object.fromEntries(workloads.map((name) => [name, false])),
    senders: 1,
    troubleMs: 2_000,
    faults: new Map(),
  }
  const cluster = new ClusterSimulation({ ...swarm, ...short }, { resizes: true })
  try {
    withInjectedBug(bug, () => cluster.run())
    return `resizes: ${cluster.image!.topicNamed('resized')?.resizes?.length}`
  } catch (error) {
    return (error as Error).message
  }
}

test.each(
  repetitions([
    ['create-before-sealing', 'Z2'],
    ['ignore-deferred-keys', 'Z1: the queue'],
  ]),
)('a simulated resize fails with the injected bug %s, and passes without it', (bug, violation) => {
  const seeds = Array.from({ length: SEARCH_SEEDS }, (_, i) => FIRST_SEED + i)
  const seed = seeds.find((one) => runResizes(one, bug).includes(violation))
  expect(seed).toBeDefined()
  expect(runResizes(seed!)).toMatch(/^resizes: \d/)
})
