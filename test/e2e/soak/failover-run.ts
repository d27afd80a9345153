// Measures how long clients wait when a three-broker cluster loses one broker, repeatedly and for each kind of failure.
// All acknowledged records are read back at the end.
//
// A killed or paused broker is the leader of the measured partition, and the time runs from the fault until a produce
// request through another broker is acknowledged. For graceful stops, the result is the highest produce latency during
// the stop.

import { pollUntilTrue } from '../../support/broker-process.ts'
import { FailoverCluster } from '../../support/cluster.ts'
import { tryProduceRecord, SteadyProduceLoad } from './steady-load.ts'

export const FAILOVER_LATENCY_TARGETS = {
  'leader killed': { medianMs: 500, p99Ms: 1_000 },
  'controller killed': { medianMs: 1_500, p99Ms: 3_000 },
  'leader paused': { longestMs: 4_000 },
  'controller paused': { longestMs: 4_000 },
  stopped: { longestMs: 500 },
  'rolling restart': { longestMs: 1_000 },
  'rolling upgrade': { longestMs: 1_000 },
} as const satisfies Record<string, Partial<FailoverLatencies>>

export type FailoverScenario = keyof typeof FAILOVER_LATENCY_TARGETS

export interface FailoverLatencies {
  medianMs: number
  p99Ms: number
  longestMs: number
}

export interface FailoverOptions {
  rounds: number
  faults?: readonly FailoverScenario[]
  /** The executable that a rolling upgrade starts from. If it is not set, rolling upgrades are skipped. */
  older?: string | undefined
  report?: (line: string) => void
}

interface PartitionView {
  partition: number
  leader: number | null
  isr: number[]
}

const NODES = [1, 2, 3]
const PARTITIONS = 3
const WAIT_TIMEOUT_MS = 90_000
const SETTLE_MS = 300

export async function runFailoverSoak(options: FailoverOptions): Promise<Map<FailoverScenario, FailoverLatencies>> {
  const { rounds, older, report = () => {} } = options
  const faults = options.faults ?? (Object.keys(FAILOVER_LATENCY_TARGETS) as FailoverScenario[])
  const figures = new Map<FailoverScenario, FailoverLatencies>()
  await FailoverCluster.run(NODES.length, async (cluster) => {
    await cluster.broker(1).setUp('PUT', '/v1/topics/t', { partitions: PARTITIONS })
    await waitUntilHealthy(cluster)
    const acknowledged: string[] = []
    for (const fault of faults) {
      if (fault === 'rolling upgrade' && older === undefined) continue
      const tookMs: number[] = []
      for (let round = 0; round < rounds; round++) {
        const name = `${fault} ${round}`
        tookMs.push(
          fault === 'rolling upgrade'
            ? await measureRollingUpgrade(older!, name)
            : await runFailoverRound(cluster, fault, name, acknowledged),
        )
        report(`${fault}, round ${round + 1}: ${tookMs.at(-1)!.toFixed(0)} ms`)
      }
      figures.set(fault, summarizeLatencies(tookMs))
    }
    await verifyAcknowledgedRecords(cluster, acknowledged)
  })
  return figures
}

/** Formats the measured latencies and their targets as a table. */
export function formatFailoverTable(figures: ReadonlyMap<FailoverScenario, FailoverLatencies>): string {
  const cells = (fault: FailoverScenario, { medianMs, p99Ms, longestMs }: Partial<FailoverLatencies>): string =>
    [fault.padEnd(20), ...[medianMs, p99Ms, longestMs].map((ms) => (ms?.toFixed(0) ?? '').padStart(9))].join('')
  const head = ['ms'.padEnd(20), ...['median', 'p99', 'longest'].map((name) => name.padStart(9))].join('')
  const rows = [...figures].flatMap(([fault, measured]) => {
    const target: Partial<FailoverLatencies> = FAILOVER_LATENCY_TARGETS[fault]
    return [cells(fault, measured), cells(fault, target).replace(fault, '  at most'.padEnd(fault.length))]
  })
  return [head, ...rows].join('\n')
}

function summarizeLatencies(tookMs: readonly number[]): FailoverLatencies {
  const sorted = tookMs.toSorted((a, b) => a - b)
  const at = (part: number): number => sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * part))]
  return { medianMs: at(0.5), p99Ms: at(0.99), longestMs: sorted.at(-1)! }
}

/** Runs one round: injects the fault, waits for the cluster to recover, and returns how long clients waited. */
async function runFailoverRound(
  cluster: FailoverCluster,
  fault: Exclude<FailoverScenario, 'rolling upgrade'>,
  name: string,
  acknowledged: string[],
): Promise<number> {
  const controller = await cluster.controller()
  const others = NODES.filter((id) => id !== controller)
  switch (fault) {
    case 'leader killed':
    case 'leader paused':
      return measureLeaderLoss(cluster, others[acknowledged.length % 2], fault === 'leader paused', name, acknowledged)
    case 'controller killed':
    case 'controller paused':
      return measureLeaderLoss(cluster, controller, fault === 'controller paused', name, acknowledged)
    case 'stopped':
      return measureUnderLoad(cluster, acknowledged, name, () => restart(cluster, NODES[acknowledged.length % 3]))
    case 'rolling restart':
      return measureUnderLoad(cluster, acknowledged, name, async () => {
        for (const id of NODES) await restart(cluster, id)
      })
  }
}

/**
 * Runs a rolling upgrade on a separate cluster that starts with the older executable, and returns the highest produce
 * latency.
 */
async function measureRollingUpgrade(older: string, name: string): Promise<number> {
  const cluster = new FailoverCluster()
  const acknowledged: string[] = []
  try {
    for (const id of NODES) await cluster.startBroker(id, [], older)
    await cluster.settled(NODES.length)
    await cluster.broker(1).setUp('PUT', '/v1/topics/t', { partitions: PARTITIONS })
    await waitUntilHealthy(cluster, NODES.length)
    const longestMs = await measureUnderLoad(cluster, acknowledged, name, async () => {
      for (const id of NODES) {
        await cluster.stop(id)
        await cluster.startBroker(id)
        await waitUntilHealthy(cluster, NODES.length)
      }
    })
    await verifyAcknowledgedRecords(cluster, acknowledged)
    return longestMs
  } finally {
    await cluster.end()
  }
}

/**
 * Makes broker `gone` the leader of partition 0, then kills or pauses it. Returns the time until a produce request
 * through another broker is acknowledged.
 */
async function measureLeaderLoss(
  cluster: FailoverCluster,
  gone: number,
  isPaused: boolean,
  value: string,
  acknowledged: string[],
): Promise<number> {
  await cluster.broker(gone).call('POST', '/v1/topics/t/partitions/0/leader', { broker: gone })
  const other = cluster.urlOf(NODES.find((id) => id !== gone)!)
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, () => tryProduceRecord(other, 't', 0, `before ${value}`))
  await Bun.sleep(SETTLE_MS)
  const { pid } = cluster.broker(gone)
  const fromMs = performance.now()
  if (isPaused) process.kill(pid, 'SIGSTOP')
  else void cluster.kill(gone)
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, () => tryProduceRecord(other, 't', 0, value), 5)
  const tookMs = performance.now() - fromMs
  acknowledged.push(value)
  // A process that was paused in several rounds would count as flapping.
  if (isPaused) await cluster.kill(gone)
  await cluster.startBroker(gone)
  await waitUntilHealthy(cluster)
  return tookMs
}

/** Calls `run` under a steady produce load, and returns the highest produce latency. */
async function measureUnderLoad(
  cluster: FailoverCluster,
  acknowledged: string[],
  name: string,
  run: () => Promise<void>,
): Promise<number> {
  const load = new SteadyProduceLoad(cluster, 't', PARTITIONS, name)
  await Bun.sleep(SETTLE_MS)
  load.takeLongestMs()
  await run()
  await load.end()
  acknowledged.push(...load.acknowledged)
  return load.takeLongestMs()
}

async function restart(cluster: FailoverCluster, id: number): Promise<void> {
  await cluster.stop(id)
  await cluster.startBroker(id)
  await waitUntilHealthy(cluster)
}

/** Waits until every broker is a live voter and every partition has a leader and `inSync` in-sync replicas. */
async function waitUntilHealthy(cluster: FailoverCluster, inSync = NODES.length): Promise<void> {
  await cluster.settled(NODES.length)
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
    const { partitions } = await cluster
      .broker(cluster.up[0])
      .call<{ partitions: PartitionView[] }>('GET', '/v1/topics/t')
    return partitions.every(({ leader, isr }) => leader !== null && isr.length === inSync)
  })
}

async function verifyAcknowledgedRecords(cluster: FailoverCluster, acknowledged: readonly string[]): Promise<void> {
  const read = await fetchAllValues(cluster)
  const lost = acknowledged.filter((value) => !read.has(value))
  if (lost.length > 0) throw new Error(`${lost.length} of ${acknowledged.length} records are lost: ${lost.slice(0, 9)}`)
}

async function fetchAllValues(cluster: FailoverCluster): Promise<Set<string>> {
  const values = new Set<string>()
  for (let place = 'from=earliest'; ;) {
    const path = `/v1/topics/t/records?${place}&limit=5000`
    const read = await cluster
      .broker(1)
      .call<{ records: { value: string }[]; cursor: string; caughtUp: boolean }>('GET', path)
    for (const { value } of read.records) values.add(value)
    if (read.caughtUp) return values
    place = `cursor=${encodeURIComponent(read.cursor)}`
  }
}
