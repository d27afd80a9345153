// Runs many real brokers on this host, creates partitions and kills the controller. It reports the CPU time of each
// phase, which depends less on other load than the elapsed time does. Linux only.

import { pollUntilTrue, type BrokerProcess } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { readCpuSeconds, readMemoryMiB } from '../runner/processes.ts'
import type { ComparisonRun } from '../runner/run.ts'

const PARTITIONS_PER_TOPIC = 500
const TIMEOUT_MS = 120_000
const IDLE_MS = 10_000
const BROKERS = 15
const TOPICS = Array.from({ length: 10_000 / PARTITIONS_PER_TOPIC }, (_, i) => `t${i}`)
const SECTION = '15 brokers with 10,000 partitions'

/** Writes one record to the partition, and retries until it is acknowledged. */
function write(via: BrokerProcess, topic: string, partition: number): Promise<void> {
  const send = () => via.produce(topic, [{ value: partition }], { partition })
  return pollUntilTrue(Date.now() + TIMEOUT_MS, () => send().then(Boolean))
}

/** Writes to as many consecutive partitions as there are brokers, and so to every leader. */
function writeToAllLeaders(via: BrokerProcess, topic: string): Promise<unknown> {
  return Promise.all(Array.from({ length: BROKERS }, (_, i) => write(via, topic, PARTITIONS_PER_TOPIC - 1 - i)))
}

export async function measureLargeCluster(run: ComparisonRun): Promise<void> {
  const cluster = new ClusterProcesses()
  const pids = (): number[] => cluster.up.map((id) => cluster.broker(id).pid)
  const measure = async (phase: string, act: () => Promise<unknown>): Promise<void> => {
    const before = new Map(pids().map((pid) => [pid, readCpuSeconds(pid)]))
    const startMs = performance.now()
    await act()
    const used = pids().map((pid) => readCpuSeconds(pid) - before.get(pid)!)
    run.addFigures(SECTION, phase, {
      s: (performance.now() - startMs) / 1_000,
      'CPU s of all brokers': used.reduce((sum, seconds) => sum + seconds),
      'CPU s of the busiest': Math.max(...used),
      'MiB resident in the largest': Math.max(...pids().map((pid) => readMemoryMiB(pid, 'VmRSS'))),
    })
  }
  try {
    for (let id = 1; id <= BROKERS; id++) await cluster.startBroker(id)
    await cluster.settled(5)
    await measure('create', async () => {
      for (const topic of TOPICS) {
        await cluster.broker(1).call('PUT', `/v1/topics/${topic}`, { partitions: PARTITIONS_PER_TOPIC })
        await writeToAllLeaders(cluster.broker(1), topic)
      }
    })
    await Bun.sleep(IDLE_MS / 2)
    await measure(`idle for ${IDLE_MS / 1000} s`, () => Bun.sleep(IDLE_MS))
    const controller = await cluster.controller()
    const via = cluster.broker(cluster.up.findLast((id) => id !== controller)!)
    await measure('controller killed', async () => {
      await cluster.kill(controller)
      await Promise.all([TOPICS[0], TOPICS.at(-1)!].map((topic) => writeToAllLeaders(via, topic)))
    })
  } finally {
    await cluster.end()
  }
}
