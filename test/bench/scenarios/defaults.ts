// The scenarios that measure what a program gets without tuning: each system's own JavaScript client at its default
// options, on one server and on three. Every server syncs each write.

import { VERSIONS } from '../runner/install.ts'
import type { LoadResult, LoadSpec, Timing, Workload } from '../runner/load.ts'
import type { Metric } from '../runner/results.ts'
import type { ComparisonRun } from '../runner/run.ts'
import { cpuMetric, rateAndCpu, rateMetric } from './throughput.ts'

const SECTION = 'TypeScript clients at their defaults'
/** The number of jobs to add for each second of a measurement. A measurement ends early if the queue runs empty. */
const JOBS_PER_S = 4_000
const RANDOM_SENDS_PER_S = 300
export const SIZE_LABELS = { 1: 'one broker', 3: 'three brokers' } as const

export async function compareDefaults(run: ComparisonRun, size: 1 | 3): Promise<void> {
  // Redis acknowledges a write before it replicates it, so it has no equal durability on three servers.
  const systems = size === 1 ? run.select('beside', 'redis', 'nats') : run.select('beside', 'nats')
  const clients = await Array.fromAsync(systems, async (system) => ({
    name: system.protocol === 'redis' ? `BullMQ ${VERSIONS.bullmq}` : system.name,
    deployment: await run.deploy(system, size, 'synced'),
    // Every client compiles its code, even if its server does not.
    needsWarmUp: true,
    usesFetch: false,
  }))
  const measure = async (
    { deployment, usesFetch }: (typeof clients)[number],
    workload: Workload,
    spec: Timing & Partial<LoadSpec>,
  ): Promise<LoadResult> => {
    await using topic = await run.createTopic(deployment.system, size, 'synced')
    return await topic.run(workload, { usesFetch, ...spec })
  }
  const label = (load: string): string => `${load}, ${SIZE_LABELS[size]}`
  const rate = (load: string, unit: string): Metric => ({ ...rateMetric(SECTION, label(load), unit), isCharted: false })

  await run.interleaveRates(
    [rate('One awaited send at a time', 'sends/s')],
    [...clients, { ...clients[0], name: 'Naru, plain `fetch`', usesFetch: true }],
    async (client, timing) => rateAndCpu(await measure(client, 'awaited-sends', timing)),
  )
  // On one server, default-workers.ts measures the workers.
  if (size > 1)
    await run.interleaveRates([rate('One worker with default options', 'jobs/s')], clients, async (client, timing) => {
      const records = Math.ceil(JOBS_PER_S * (timing.seconds + timing.warmupSeconds))
      return rateAndCpu(await measure(client, 'full-queue', { ...timing, records }))
    })
  // The next two loads are too light to warm anything up, so they rely on the previous ones.
  const timing = { seconds: run.options.seconds, warmupSeconds: run.options.seconds / 4 }
  await run.interleave(
    [{ ...rate('From a send to its handler on an idle queue', 'median ms'), better: 'lower' }],
    clients,
    async (client) => [(await measure(client, 'idle-queue', timing)).p50Ms],
  )
  await run.interleave(
    [cpuMetric(SECTION, label(`${RANDOM_SENDS_PER_S} sends a second at random times`))],
    clients,
    async (client) =>
      rateAndCpu(await measure(client, 'random-sends', { ...timing, ratePerS: RANDOM_SENDS_PER_S })).slice(1),
  )
}
