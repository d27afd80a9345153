// Runs many real brokers on this host, creates partitions and kills the controller. It prints the CPU time of each
// phase, which depends less on other load than the elapsed time does. Linux only.
//
//   bun test/bench/scenarios/large-cluster.ts [BROKERS] [PARTITIONS]

import { readFileSync } from 'node:fs'
import { pollUntilTrue } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'

const PARTITIONS_PER_TOPIC = 500
const TIMEOUT_MS = 120_000
const IDLE_MS = 10_000
const TICKS_PER_S = 100
const [brokers = 15, partitions = 10_000] = process.argv.slice(2).map(Number)
const topics = Array.from({ length: partitions / PARTITIONS_PER_TOPIC }, (_, i) => `t${i}`)
const cluster = new ClusterProcesses()
const rows: Record<string, object> = {}

/** Returns the CPU seconds that a broker has used in user mode and in the kernel. */
function cpuOf(id: number): number[] {
  const fields = readFileSync(`/proc/${cluster.broker(id).pid}/stat`, 'utf8').split(') ')[1]
  return fields
    .split(' ')
    .slice(11, 13)
    .map((ticks) => Number(ticks) / TICKS_PER_S)
}

async function measure(phase: string, run: () => Promise<unknown>): Promise<void> {
  const before = new Map(cluster.up.map((id) => [id, cpuOf(id)]))
  const startMs = performance.now()
  await run()
  const elapsed = (performance.now() - startMs) / 1000
  const used = cluster.up.map((id) => cpuOf(id).map((seconds, i) => seconds - before.get(id)![i]))
  const [user, kernel] = [0, 1].map((i) => used.reduce((sum, one) => sum + one[i], 0))
  const busiest = Math.max(...used.map(([inUser, inKernel]) => inUser + inKernel))
  const seconds = Object.entries({ user, kernel, busiest, elapsed })
  rows[phase] = Object.fromEntries(seconds.map(([name, value]) => [`${name} s`, Number(value.toFixed(2))]))
}

/** Writes one record to the partition, and retries until it is acknowledged. */
function write(via: number, topic: string, partition: number): Promise<void> {
  const send = () => cluster.broker(via).produce(topic, [{ value: partition }], { partition })
  return pollUntilTrue(Date.now() + TIMEOUT_MS, () => send().then(Boolean))
}

/** Writes to as many consecutive partitions as there are brokers, and so to every leader. */
function writeToAllLeaders(via: number, topic: string): Promise<unknown> {
  return Promise.all(Array.from({ length: brokers }, (_, i) => write(via, topic, PARTITIONS_PER_TOPIC - 1 - i)))
}

try {
  for (let id = 1; id <= brokers; id++) await cluster.startBroker(id)
  await cluster.settled(brokers < 5 ? 3 : 5)
  await measure('create', async () => {
    for (const topic of topics) {
      await cluster.broker(1).call('PUT', `/v1/topics/${topic}`, { partitions: PARTITIONS_PER_TOPIC })
      await writeToAllLeaders(1, topic)
    }
  })
  await Bun.sleep(IDLE_MS / 2)
  await measure(`idle for ${IDLE_MS / 1000} s`, () => Bun.sleep(IDLE_MS))
  const controller = await cluster.controller()
  const via = cluster.up.findLast((id) => id !== controller)!
  await measure('controller killed', async () => {
    await cluster.kill(controller)
    await Promise.all([topics[0], topics.at(-1)!].map((topic) => writeToAllLeaders(via, topic)))
  })
  const statuses = cluster.up.map((id) => readFileSync(`/proc/${cluster.broker(id).pid}/status`, 'utf8'))
  const residentKiB = Math.max(...statuses.map((status) => Number(/VmRSS:\s+(\d+)/.exec(status)![1])))
  console.log(`${brokers} brokers, ${partitions} partitions, at most ${residentKiB >> 10} MiB resident per broker`)
  // A clean stop lets a profiler write its results.
  await Promise.all(cluster.up.map((id) => cluster.broker(id).stop(TIMEOUT_MS)))
} finally {
  console.table(rows)
  await cluster.end()
}
