// Broker faults shared by the queue, schedule and transaction soak tests.

import type { ClusterProcesses } from '../../support/cluster.ts'
import type { SeededRandom } from './seeded-random.ts'

const DOWN_MS_MAX = 1_500
const PAUSE_MS_MAX = 2_500

/** Kills a broker with SIGKILL and restarts it after a random delay. */
export async function killAndRestartBroker(cluster: ClusterProcesses, id: number, random: SeededRandom): Promise<void> {
  await cluster.kill(id)
  await Bun.sleep(random.between(0, DOWN_MS_MAX))
  await cluster.startBroker(id)
}

/** Pauses a broker with SIGSTOP and resumes it after a random delay. */
export async function pauseAndResumeBroker(cluster: ClusterProcesses, id: number, random: SeededRandom): Promise<void> {
  const { pid } = cluster.broker(id)
  process.kill(pid, 'SIGSTOP')
  await Bun.sleep(random.between(100, PAUSE_MS_MAX))
  process.kill(pid, 'SIGCONT')
}
