// Simulates one seed of planned maintenance on a healthy cluster. There are no faults, so the applications must see what
// they would see without maintenance. A second cluster then stops several brokers together.

import { isReassigning } from '../../../src/core/cluster/metadata/image.ts'
import { drawWaitingBudgets, withLimits } from '../small-limits.ts'
import { Applications } from './applications.ts'
import { runJointStop } from './joint-stop.ts'
import { ServedCluster } from './served-cluster.ts'

export interface MaintenanceSimResult {
  readonly failure: string | null
  readonly events: number
  readonly faults: ReadonlyMap<string, number>
  readonly requests: number
}

export interface MaintenanceSimOptions {
  /** The events to run in order. By default, the seed chooses them. */
  readonly plan?: readonly PlannedEvent[]
  /** Lowers the memory budgets, so that requests wait for each other while leaders move. */
  readonly largeRecords?: boolean
  readonly print?: (line: string) => void
}

export type PlannedEvent = keyof typeof PLANNED_EVENTS

const EVENTS_PER_SEED = 4
/** The longest that maintenance may delay a request. */
const PAUSE_MS_MAX = 1_500

const PLANNED_EVENTS = {
  async restart(cluster: ServedCluster, nodeId: number): Promise<void> {
    // A broker with Kafka clients serves for a while after its handover.
    await cluster.stop(nodeId, undefined, false, () => nodeId === 2)
    await cluster.sim.sleep(cluster.random.exponential(500))
    await cluster.start(nodeId)
  },
  /** Waits until the controller has returned the leaderships of a restarted broker. */
  async return(cluster: ServedCluster, nodeId: number): Promise<void> {
    await PLANNED_EVENTS.restart(cluster, nodeId)
    await cluster.sim.sleep(11_000)
  },
  async drain(cluster: ServedCluster, nodeId: number): Promise<void> {
    const drains = cluster.sim.brokers.length > 3 && cluster.random.chance(0.3) ? 'replicas' : 'leaders'
    await operate(cluster, { kind: 'drain-broker', nodeId, drains })
    await cluster.sim.sleep(3_000)
    await operate(cluster, { kind: 'drain-broker', nodeId, drains: 'none' })
    await operate(cluster, { kind: 'balance-leaders', isDryRun: false })
  },
  async 'move leaders'(cluster: ServedCluster): Promise<void> {
    for (const { name, partition, isr } of pickPartitions(cluster, 20))
      await operate(cluster, { kind: 'move-leader', name, partition, nodeId: cluster.random.pick(isr) })
  },
  async 'move replicas'(cluster: ServedCluster): Promise<void> {
    const all = cluster.sim.brokers.map(({ nodeId }) => nodeId)
    for (const { name, partition, leader } of pickPartitions(cluster, 10)) {
      const replicas = all.filter((nodeId) => nodeId !== leader)
      await operate(cluster, { kind: 'reassign-partition', name, partition, replicas })
      await whenHealthy(cluster)
      // A partition with two replicas would stop during the next restart.
      if (replicas.length < 3) await operate(cluster, { kind: 'reassign-partition', name, partition, replicas: all })
    }
  },
}

export function runMaintenanceSim(seed: number, options: MaintenanceSimOptions = {}): MaintenanceSimResult {
  const result = withLimits(options.largeRecords ? drawWaitingBudgets(seed) : {}, () => simulate(seed, options))
  if (result.failure !== null || options.plan !== undefined) return result
  return { ...result, failure: runJointStop(seed, { print: options.print }) }
}

function simulate(seed: number, { plan, print }: MaintenanceSimOptions): MaintenanceSimResult {
  const applications = new Applications(seed)
  const cluster = new ServedCluster(seed, { brokers: 3 + (seed % 2), pushSender: applications.pushSender, print })
  const { sim, random } = cluster
  const faults = new Map<string, number>()
  const kinds = Object.keys(PLANNED_EVENTS) as PlannedEvent[]
  let isMaintained = false
  const maintain = async (): Promise<void> => {
    for (const kind of plan ?? Array.from({ length: EVENTS_PER_SEED }, () => random.pick(kinds))) {
      await sim.sleep(500 + random.exponential(500))
      const { nodeId } = random.pick(sim.brokers)
      sim.say(`planned: ${kind} (${nodeId})`)
      faults.set(kind, (faults.get(kind) ?? 0) + 1)
      await PLANNED_EVENTS[kind](cluster, nodeId)
      await whenHealthy(cluster)
    }
    await sim.sleep(2_000)
    isMaintained = applications.isEnding = true
  }
  try {
    sim.finish(applications.start(cluster))
    Object.assign(sim.links.times, { delayMsMin: random.pick([0.1, 1]), delayMsMean: random.pick([0, 1, 3]) })
    for (const broker of sim.brokers) broker.extraSyncMs = random.pick([1, 5, 15])
    maintain().catch((error: Error) => sim.fail(error.message))
    sim.until('the maintenance ends', 300_000, () => isMaintained)
    for (let seconds = 0; applications.missing !== null && seconds < 60; seconds++) sim.pass(1_000)
    if (applications.missing !== null) sim.fail(applications.missing)
    // The last pushes may still be in flight.
    sim.pass(7_000)
    sim.finish(applications.checkQueues())
    applications.close()
    sim.checkMemoryIsReturned()
    if (applications.slowestMs > PAUSE_MS_MAX) sim.fail(`a request took ${Math.round(applications.slowestMs)} ms`)
  } catch (error) {
    sim.fail((error as Error).message)
  }
  return { ...sim.outcome(), faults, requests: applications.requests }
}

async function operate(cluster: ServedCluster, command: object): Promise<void> {
  const reply = await cluster.pick().broker.member.operate(command as never)
  if (!['draining', 'leaders-balanced', 'partition-set'].includes(reply.kind))
    throw new Error(`${JSON.stringify(command)}: ${JSON.stringify(reply)}`)
}

/** Picks partitions of internal and ordinary topics alike. */
function* pickPartitions({ sim, random }: ServedCluster, count: number) {
  for (let n = 0; n < count; n++) {
    const { name, partitions } = random.pick([...sim.image!.topics()])
    yield { name, ...random.pick(partitions) }
  }
}

async function whenHealthy({ sim }: ServedCluster): Promise<void> {
  const isHealthy = (): boolean =>
    [...sim.image!.topics()].every(({ partitions }) =>
      partitions.every((one) => one.isr.length === one.replicas.length && !isReassigning(one)),
    )
  do await sim.sleep(100)
  while (!isHealthy())
}
