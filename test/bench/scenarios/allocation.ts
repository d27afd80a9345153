// Measures how much brokers allocate for one job, key read or post. The figures come from the garbage collector's log.

import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Deployment } from '../runner/deployment.ts'
import type { Metric } from '../runner/results.ts'
import type { ComparisonRun } from '../runner/run.ts'
import type { System } from '../runner/systems.ts'
import { BenchTopic } from '../runner/topic.ts'

/** A collection starts after this many bytes, which is therefore the resolution of a measurement. */
const CYCLE_BYTES = 4 << 20
const LOAD = { concurrency: 32, records: 1_000 }
const ROWS = [
  { label: 'Allocation per single job, three brokers', workload: 'single-jobs', size: 3 },
  { label: 'Allocation per key read', workload: 'key-reads', size: 1 },
  { label: 'Allocation per post', workload: 'single', size: 1 },
] as const

export async function compareAllocation(run: ComparisonRun): Promise<void> {
  for (const { label, workload, size } of ROWS) {
    const hasKeys = workload === 'key-reads'
    const contenders = await Array.fromAsync(run.select('beside'), async (system) => {
      const deployment = await run.deploy(withCollectorLog(system), size, 'synced')
      const topic = await BenchTopic.create(run.options, deployment, { durability: 'synced', hasKeys })
      if (hasKeys) await topic.run('key-fill', LOAD)
      if (workload === 'single-jobs') await topic.placeQueue(true)
      return { name: system.name, deployment, topic }
    })
    await run.warmUp(label, contenders, async ({ topic }, timing) => {
      const { records, seconds } = await topic.run(workload, { ...LOAD, ...timing })
      return [records / seconds]
    })
    const metric: Metric = { section: 'Allocation', label, unit: 'KB', better: 'lower', isCharted: false }
    await run.interleave([metric], contenders, async ({ topic, deployment }) => {
      const before = readAllocatedBytes(deployment)
      const { records } = await topic.run(workload, { ...LOAD, warmupSeconds: 0 })
      return [(readAllocatedBytes(deployment) - before) / records / 1_000]
    })
    await run.stopDeployments()
  }
}

function withCollectorLog(system: System): System {
  const env = ['env', 'BUN_JSC_logGC=1', `BUN_JSC_gcMaxHeapSize=${CYCLE_BYTES}`]
  return { ...system, configure: async (...setup) => [...env, ...(await system.configure(...setup))] }
}

function readAllocatedBytes({ nodes }: Deployment): number {
  const log = nodes.map(({ folder }) => readFileSync(join(folder, 'server.log'), 'utf8')).join('')
  const cycles = Array.from(log.matchAll(/this cycle: (\d+)/g), ([, bytes]) => Number(bytes))
  if (cycles.length === 0) throw new Error('The garbage collector has logged no allocation')
  // A collection that a timer has started logs no amount. On average, it ends half a cycle.
  const timedCount = log.split(' START ').length - 1 - cycles.length
  return cycles.reduce((sum, bytes) => sum + bytes, (timedCount * CYCLE_BYTES) / 2)
}
