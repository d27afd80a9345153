// The scenarios that measure running servers: throughput, latency and jobs.

import { VERSIONS } from './install.ts'
import type { LoadResult } from './load.ts'
import type { Metric } from './results.ts'
import type { ComparisonRun } from './run.ts'
import type { System } from './systems.ts'
import { BenchTopic } from './topic.ts'

const RECORD_SIZES = [
  { recordBytes: 100, label: '100 B' },
  { recordBytes: 1_000, label: '1 KB' },
]
/** Limits the data of a batch measurement, because Redis keeps all of it in memory. */
const BATCH_BYTES_PER_S_MAX = 600_000_000
/** The size of the topic that consumers read repeatedly, for each second of a measurement. */
const CONSUMED_BYTES_PER_S = 200_000_000
const CONSUMED_RECORDS_PER_S_MAX = 1_000_000
const LATENCY_RATE_PER_S = 1_000
/** The number of jobs to add for each second of a measurement. A measurement ends early if the queue runs empty. */
const JOBS_PER_S = { naru: 200_000, bullmq: 15_000 }

function rateMetric(section: string, label: string, unit = 'records/s'): Metric {
  return { section, label, unit, better: 'higher', isCharted: true }
}

function cpuMetric(section: string, label: string): Metric {
  return { section, label, unit: 'server CPU µs per record', better: 'lower', isCharted: false }
}

function rateAndCpu({ records, seconds, serverCpuSeconds }: LoadResult): number[] {
  return [records / seconds, (serverCpuSeconds * 1e6) / records]
}

function produceBatches(topic: BenchTopic, recordBytes: number, seconds: number): Promise<LoadResult> {
  const records = Math.round((BATCH_BYTES_PER_S_MAX * seconds) / recordBytes)
  return topic.run('batches', { recordBytes, records, seconds, warmupSeconds: seconds / 2 })
}

export async function compareSingleRecords(run: ComparisonRun): Promise<void> {
  const systems = run.select('beside', 'kafka', 'nats', 'redis')
  // A server handles more requests without syncs, so the compiler reaches its thresholds sooner.
  await run.warmUp(systems, async (system, seconds) => {
    for (const durability of ['unsynced', 'synced'] as const) {
      await using topic = await run.createTopic(system, 1, durability)
      await topic.run('single', {
        concurrency: 32,
        seconds: seconds * (durability === 'synced' ? 0.2 : 0.8),
        warmupSeconds: 0,
      })
    }
  })
  for (const concurrency of [32, 128]) {
    const label = `Single records, synced, ${concurrency} connections`
    await run.interleave([rateMetric('Produce', label), cpuMetric('Produce', label)], systems, async (system) => {
      await using topic = await run.createTopic(system, 1, 'synced')
      return rateAndCpu(await topic.run('single', { concurrency }))
    })
  }
}

export async function compareBatches(run: ComparisonRun): Promise<void> {
  const systems = run.select('kafka', 'nats', 'redis')
  await run.warmUp(systems, async (system, seconds) => {
    await using topic = await run.createTopic(system, 1, 'unsynced')
    await topic.run('batches', { records: 10_000_000, seconds: seconds / 4, warmupSeconds: 0 })
  })
  const label = '1 KB batches, unsynced'
  await run.interleave([rateMetric('Produce', label), cpuMetric('Produce', label)], systems, async (system) => {
    await using topic = await run.createTopic(system, 1, 'unsynced')
    return rateAndCpu(await produceBatches(topic, 1_000, run.options.seconds))
  })
}

export async function compareConsumers(run: ComparisonRun): Promise<void> {
  const { seconds } = run.options
  const systems = run.select('kafka', 'nats', 'redis')
  for (const { recordBytes, label } of RECORD_SIZES) {
    await using topics = new AsyncDisposableStack()
    const limit = Math.round(Math.min(CONSUMED_BYTES_PER_S / recordBytes, CONSUMED_RECORDS_PER_S_MAX) * seconds)
    const filledTopics = new Map<System, { topic: BenchTopic; records: number }>()
    const consume = async (system: System, duration: number): Promise<LoadResult> => {
      if (!filledTopics.has(system)) {
        const topic = topics.use(await run.createTopic(system, 1, 'unsynced'))
        const { records } = await topic.run('batches', { recordBytes, records: limit, seconds: 60, warmupSeconds: 0 })
        await topic.flushPageCache()
        filledTopics.set(system, { topic, records })
      }
      const { topic, records } = filledTopics.get(system)!
      return topic.run('consume', { recordBytes, records, seconds: duration, warmupSeconds: seconds / 2 })
    }
    await run.warmUp(systems, (system, duration) => consume(system, duration / 8))
    const title = `Consume ${label} records`
    const metrics = [rateMetric('Consume', title), cpuMetric('Consume', title)]
    await run.interleave(metrics, systems, async (system) => rateAndCpu(await consume(system, seconds)))
  }
}

export async function compareLatency(run: ComparisonRun): Promise<void> {
  const systems = run.select('kafka', 'nats', 'redis')
  await run.warmUp(systems, async (system, seconds) => {
    await using topic = await run.createTopic(system, 1, 'unsynced')
    await topic.run('latency', { ratePerS: 5 * LATENCY_RATE_PER_S, seconds: seconds / 3, warmupSeconds: 0 })
  })
  const metrics = ['p50', 'p99'].map((percentile): Metric => ({
    section: 'Latency',
    label: `End-to-end ${percentile} at 1,000 records/s, synced`,
    unit: 'ms',
    better: 'lower',
    isCharted: true,
  }))
  await run.interleave(metrics, systems, async (system) => {
    await using topic = await run.createTopic(system, 1, 'synced')
    const { p50Ms, p99Ms } = await topic.run('latency', {
      ratePerS: LATENCY_RATE_PER_S,
      seconds: 1.5 * run.options.seconds,
    })
    return [p50Ms, p99Ms]
  })
}

export async function compareWorkers(run: ComparisonRun): Promise<void> {
  const { seconds } = run.options
  const contenders = run.select('redis').map((system) => {
    const isNaru = system.protocol === 'naru'
    const name = isNaru ? system.name : `BullMQ ${VERSIONS.bullmq}`
    return { name, system, records: Math.round(JOBS_PER_S[isNaru ? 'naru' : 'bullmq'] * seconds) }
  })
  await run.warmUp(run.select(), async (system, duration) => {
    await using topic = await run.createTopic(system, 1, 'synced')
    await topic.run('jobs', { concurrency: 100, records: contenders[0].records, seconds: duration })
  })
  for (const concurrency of [10, 100]) {
    const metric = rateMetric('Jobs', `One worker, ${concurrency} jobs at a time, synced`, 'jobs/s')
    await run.interleave([metric], contenders, async ({ system, records }) => {
      await using topic = await run.createTopic(system, 1, 'synced')
      const result = await topic.run('jobs', { concurrency, records, warmupSeconds: seconds / 2 })
      return [result.records / result.seconds]
    })
  }
}

export async function compareReplication(run: ComparisonRun): Promise<void> {
  const systems = run.select('beside', 'kafka', 'nats')
  await run.warmUp(systems, async (system, seconds) => {
    await using topic = await run.createTopic(system, 3, 'synced')
    await topic.run('batches', { records: 10_000_000, seconds: seconds / 2, warmupSeconds: 0 })
  })
  const label = 'Three replicas, 1 KB batches, synced'
  await run.interleave([rateMetric('Replication', label), cpuMetric('Replication', label)], systems, async (system) => {
    await using topic = await run.createTopic(system, 3, 'synced')
    return rateAndCpu(await produceBatches(topic, 1_000, run.options.seconds))
  })
}

/** Compares two Naru brokers with one. Both write to two unreplicated partitions, and clients connect to the leaders. */
export async function compareBrokerCounts(run: ComparisonRun): Promise<void> {
  const contenders = [
    { name: 'Two brokers', size: 2 },
    { name: 'One broker', size: 1 },
  ]
  const loads: Record<string, (topic: BenchTopic, seconds: number) => Promise<LoadResult>> = {
    'Single records, synced, 128 connections': (topic, seconds) => topic.run('single', { concurrency: 128, seconds }),
    '1 KB batches, synced': (topic, seconds) => produceBatches(topic, 1_000, seconds),
  }
  const section = 'Two brokers on one machine'
  for (const [label, load] of Object.entries(loads)) {
    const measure = async (size: number, seconds: number): Promise<LoadResult> => {
      const deployment = await run.deploy(run.options.naru, size, 'synced')
      await using topic = await BenchTopic.create(run.options, deployment, {
        durability: 'synced',
        partitions: 2,
        replicas: 1,
      })
      if (new Set(topic.leaders).size !== size) throw new Error('Both partitions have the same leader')
      return await load(topic, seconds)
    }
    for (const { size } of contenders) await run.warmUp(run.select(), (_, seconds) => measure(size, seconds / 2))
    const metrics = [{ ...rateMetric(section, label), isCharted: false }, cpuMetric(section, label)]
    await run.interleave(metrics, contenders, async ({ size }) => rateAndCpu(await measure(size, run.options.seconds)))
  }
}
