// Starts three simulated brokers without faults or clients, for directed tests.

import { ClusterSimulation } from './cluster.ts'
import { generateClusterSwarmConfig } from './swarm.ts'

/** Disks take no time, and links almost none, until the test changes them. */
export function startHealthyCluster(seed = 1): ClusterSimulation {
  const swarm = generateClusterSwarmConfig(seed)
  const cluster = new ClusterSimulation(
    {
      ...swarm,
      brokers: 3,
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
      },
      faults: new Map(),
      hasKeys: false,
    },
    {},
  )
  cluster.form()
  cluster.until('the quorum is complete', 30_000, () => cluster.brokers[0].life!.broker!.member.voters.length === 3)
  return cluster
}
