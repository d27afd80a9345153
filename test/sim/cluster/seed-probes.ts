// Simulates the probes that a broker with an empty disk sends to its seeds. They replace the introduction messages of
// `edge/peer`. The real `discoverOrFormCluster` decides whether to join or form a cluster.

import { isBrokerAwaitingReplacement } from '../../../src/core/cluster/metadata/index.ts'
import {
  discoverOrFormCluster,
  type ClusterFormationDecision,
  type SeedBrokerProbeResult,
} from '../../../src/core/cluster/membership/index.ts'
import type { SimRandom } from '../random.ts'
import type { SimBrokerEnvironment, SimBrokerProcess, SimBroker } from './sim-broker.ts'

const PROBE_TIMEOUT_MS = 5_000
const UNAVAILABLE: SeedBrokerProbeResult = { kind: 'unavailable' }

/** Runs cluster discovery for `broker`. Until it has decided, the broker responds to probes as an empty broker. */
export async function discoverClusterFromSeeds(
  broker: SimBroker,
  life: SimBrokerProcess,
  random: SimRandom,
  around: SimBrokerEnvironment,
): Promise<ClusterFormationDecision> {
  const { world, links } = around
  const delayMs = (): number => links.times.delayMsMin + random.exponential(links.times.connectMsMean)
  const probe = (address: string): Promise<SeedBrokerProbeResult> =>
    new Promise((resolve) => {
      const to = Number(address)
      const timeout = (): void => life.clock.after(PROBE_TIMEOUT_MS, () => resolve(UNAVAILABLE))
      world.after(delayMs(), () => {
        const target = around.brokerOf(to)?.life ?? null
        const isCut = links.isCut(broker.nodeId, to) || links.isCut(to, broker.nodeId)
        if (isCut || target?.clock.isStalled === true) return timeout()
        const status = target === null ? UNAVAILABLE : statusOf(target, broker.nodeId)
        life.clock.after(delayMs(), () => resolve(status))
      })
    })
  const processId = `${broker.nodeId}.${random.u32()}`
  life.seedStatus = { kind: 'empty', processId, hasSameSeeds: true }
  const formation = await discoverOrFormCluster({
    clock: life.clock,
    processId,
    seeds: broker.seeds.map((nodeId) => String(nodeId).padStart(3, '0')),
    mayForm: true,
    probe,
    callers: () => [],
    onBlocked: (address, why) => around.note(broker, 'join-waiting', { address, why }),
  })
  life.seedStatus = UNAVAILABLE
  return formation
}

/**
 * Returns the response of `target` to a probe. A ready broker rejects a node id that is registered with another folder.
 * A broker that is still starting cannot check that.
 */
function statusOf(target: SimBrokerProcess, nodeId: number): SeedBrokerProbeResult {
  const registered = target.broker?.image.broker(nodeId) ?? null
  return registered === null || isBrokerAwaitingReplacement(registered) ? target.seedStatus : UNAVAILABLE
}
