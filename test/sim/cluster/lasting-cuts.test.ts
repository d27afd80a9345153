// Tests that a partition moves to a replica that can commit when the network cuts its leader off from its followers. To
// run random cuts, use `scripts/sim --world cluster --cuts --seeds 1..200`.

import { expect, test } from 'bun:test'
import type { PartitionImage } from '../../../src/core/cluster/metadata/index.ts'
import { withInjectedBug } from '../injected-bugs.ts'
import { ClusterSimulation } from './cluster.ts'
import { type LastingCut, LastingCutScenario, PROBE_TOPIC } from './lasting-cuts.ts'
import { generateClusterSwarmConfig } from './swarm.ts'

const TIMEOUT_MS = 120_000

/** Starts four brokers, and picks a partition of which the controller has no replica. */
function startCluster() {
  const swarm = generateClusterSwarmConfig(1)
  const shape = { ...swarm.shape, isJournaled: false, isLazy: false, hasScrub: false, lagMsMax: 10_000 }
  const cluster = new ClusterSimulation({ ...swarm, brokers: 4, racks: [], shape, faults: new Map() }, {})
  cluster.form()
  const scenario = new LastingCutScenario(cluster)
  scenario.prepare()
  const controller = cluster.brokerOf(cluster.brokers[0].life!.broker!.member.controller!)!
  const partitions = (): readonly PartitionImage[] => cluster.image!.topicNamed(PROBE_TOPIC)!.partitions
  const { partition, leader, replicas } = partitions().find((one) => !one.replicas.includes(controller.nodeId))!
  const from = replicas.filter((nodeId) => nodeId !== leader)
  const cut: LastingCut = { drops: 'all', direction: 'both', victim: leader!, from }
  return { cluster, scenario, cut, controller: controller.life!.broker!, image: () => partitions()[partition] }
}

test(
  'writes resume within 15 seconds if a leader is cut off from its followers while all reach the controller',
  () => {
    const { scenario, cut, image } = startCluster()
    scenario.check(cut)
    expect(image().isr).toEqual(cut.from)
  },
  TIMEOUT_MS,
)

test(
  'writes resume within 15 seconds if the network drops only the large packets to a leader',
  () => {
    const { scenario, cut, image, controller } = startCluster()
    scenario.check({ ...cut, drops: 'large', direction: 'inbound', from: [...cut.from, controller.identity.nodeId] })
    expect(image().isr).toEqual(cut.from)
  },
  TIMEOUT_MS,
)

test(
  'a leader that receives no large packets is replaced within 15 seconds, although its followers send it only small ones',
  () => {
    const { cluster, scenario, cut, image } = startCluster()
    scenario.begin({ ...cut, drops: 'large', direction: 'inbound' })
    cluster.until('both followers are in sync with a new leader', 15_000, () => image().isr.join() === cut.from.join())
    expect(cut.from).toContain(image().leader!)
  },
  TIMEOUT_MS,
)

test(
  'the simulation detects a leader that keeps a partition although it cannot commit',
  () =>
    withInjectedBug('keep-cut-off-leader', () => {
      const { scenario, cut } = startCluster()
      expect(() => scenario.check(cut)).toThrow('N1')
    }),
  TIMEOUT_MS,
)

test.each(['move-leader', 'drain-broker'] as const)(
  'the command %s moves a partition from a leader that cannot commit to an eligible replica',
  (kind) =>
    // The injected bug keeps the followers from acting before the operator does.
    withInjectedBug('keep-cut-off-leader', () => {
      const { cluster, scenario, cut, controller, image } = startCluster()
      const { partition } = image()
      expect(cluster.finish(scenario.write(controller, partition))).toBe(true)
      scenario.begin(cut)
      cluster.until('the leader is alone in the ISR', 15_000, () => image().isr.length === 1)
      const command =
        kind === 'move-leader'
          ? { kind, name: PROBE_TOPIC, partition, nodeId: image().elr[0] }
          : { kind, nodeId: cut.victim, drains: 'leaders' as const }
      expect(cluster.finish(controller.member.operate(command)).kind).not.toBe('operation-refused')
      const movedAtMs = cluster.world.now
      cluster.until('both followers are in sync', 5_000, () => image().isr.length === 2)
      // Nothing commits while the previous leader may still hold its lease.
      expect(cluster.world.now - movedAtMs).toBeGreaterThan(2_000)
      cluster.pass(500)
      expect(cluster.finish(scenario.write(controller, partition))).toBe(true)
    }),
  TIMEOUT_MS,
)
