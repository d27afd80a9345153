// Starts simulated brokers without faults or clients, for directed tests.

import { type ClusterSimOptions, ClusterSimulation } from './cluster.ts'
import { generateClusterSwarmConfig } from './swarm.ts'

/** Disks take no time, and links almost none, until the test changes them. */
export function startHealthyCluster(
  seed = 1,
  {
    brokers = 3,
    rebuildAfterMs = 0,
    ...options
  }: ClusterSimOptions & { brokers?: number; rebuildAfterMs?: number } = {},
): ClusterSimulation {
  const swarm = generateClusterSwarmConfig(seed)
  const cluster = new ClusterSimulation(
    {
      ...swarm,
      brokers,
      racks: [],
      clockRates: [1, 1, 1],
      times: { delayMsMin: 0.01, delayMsMean: 0, connectMsMean: 5 },
      shape: {
        seed,
        isJournaled: false,
        isLazy: false,
        syncMsMean: 0,
        metadataSnapshotBytes: 1 << 24,
        lagMsMax: 10_000,
        rebuildAfterMs,
      },
      faults: new Map(),
      hasKeys: false,
      ...(options.pushSender && { hasPush: false }),
    },
    options,
  )
  cluster.form()
  cluster.until(
    'the quorum is complete',
    30_000,
    () => cluster.brokers[0].life!.broker!.member.voters.length === (brokers < 5 ? 3 : 5),
  )
  return cluster
}
