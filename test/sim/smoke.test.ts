// Runs a few seeds of the simulations for the default tier. The other files of this folder run more seeds and the
// disasters, and search for injected bugs.

import { expect, test } from 'bun:test'
import { runCrashRecoverySim } from './broker/crash-recovery.ts'
import { runBackupSim } from './cluster/backup/run.ts'
import { runClusterSim } from './cluster/cluster.ts'
import { runGroupSim } from './group/run.ts'
import { runLedgerSim } from './ledger/run.ts'
import { runQueueSim } from './queue/run.ts'
import { runQuorumSim } from './quorum/quorum.ts'
import { runRaftSim } from './raft/run.ts'

test.each([
  ['raft', [1, 2, 3], runRaftSim],
  ['quorum', [1, 2], runQuorumSim],
  ['group', [1, 2, 3], runGroupSim],
  ['queue', [1], runQueueSim],
  ['ledger', [1], runLedgerSim],
  ['crash recovery', [1, 2, 3], (seed) => runCrashRecoverySim(seed, { lives: 3, steps: 8 })],
  ['cluster', [4, 5], runClusterSim],
  ['Kafka', [1], (seed) => runClusterSim(seed, { kafka: true, alone: true })],
  ['backup', [1], runBackupSim],
])('the %s simulation violates no invariant with the seeds %j', (_, seeds, simulate) => {
  for (const seed of seeds) expect(simulate(seed).failure).toBeNull()
})
