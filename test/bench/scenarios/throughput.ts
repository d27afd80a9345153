// The scenarios that measure running servers: throughput, latency, jobs and keys.

import { statfsSync } from 'node:fs'
import type { Deployment } from '../runner/deployment.ts'
import { VERSIONS } from '../runner/install.ts'
import type { LoadResult, LoadSpec } from '../runner/load.ts'
import { median, type Metric } from '../runner/results.ts'
import type { ComparisonRun, Contender, Samples } from '../runner/run.ts'
import { type Durability, type System, withSlowSyncs } from '../runner/systems.ts'
import { BenchTopic } from '../runner/topic.ts'

const RECORD_SIZES = [
  { recordBytes: 100, label: '100 B' },
  { recordBytes: 1_000, label: '1 KB' },
]
/** Limits the data of a batch measurement, because Redis keeps all of it in memory. */
const BATCH_BYTES_PER_S_MAX = 600_000_000
/** The size of the topic that consumers read repeatedly, for each second of a measurement. */
const CONSUMED_BYTES_PER_S = 200_000_000
const CONSUMED_RECORDS_PER_S_MAX = 1_000_000
/** A longer measurement reads the topic more often instead, because filling it takes the slowest system a long time. */
const CONSUMED_SECONDS_MAX = 1.5
const LATENCY_RATE_PER_S = 1_000
const SLOW_SYNC_MS = 5
/** A rate that even a system that syncs each record separately can sustain. */
const SLOW_SYNC_RATE_PER_S = 100
/** The number of jobs to add for each second of a measurement. A measurement ends early if the queue runs empty. */
const JOBS_PER_S = { naru: 100_000, bullmq: 15_000, replicated: 20_000 }
const KEYS_PER_S = 10_000
/** The JavaScript clients start in a new process for each round, and must compile their code first. */
const CLIENT_WARMUP_SECONDS_MAX = 0.6
/** A cluster is warm once its compilers use less than this share of its CPU time. */
const WARM_COMPILER_SHARE = 0.1
const CLUSTER_WARMUP_STEPS_MAX = 15

export function rateMetric(section: string, label: string, unit = 'records/s'): Metric {
  return { section, label, unit, better: 'higher', isCharted: true }
}

export function cpuMetric(section: string, label: string): Metric {
  return { section, label, unit: 'server CPU µs per record', better: 'lower', isCharted: false }
}

export function rateAndCpu({ records, seconds, serverCpuSeconds }: LoadResult): number[] {
  return [records / seconds, (serverCpuSeconds * 1e6) / records]
}

function produceBatches(topic: BenchTopic, recordBytes: number, seconds: number): Promise<LoadResult> {
  const records = Math.round((BATCH_BYTES_PER_S_MAX * seconds) / recordBytes)
  return topic.run('batches', { recordBytes, records, seconds, warmupSeconds: clientWarmupSeconds(seconds) })
}

function clientWarmupSeconds(seconds: number): number {
  return Math.min(seconds / 2, CLIENT_WARMUP_SECONDS_MAX)
}

/** A system with one durability and load. Several rows can show the same variant. */
interface Variant extends Contender {
  readonly system: System
  readonly durability: Durability
  readonly spec: Partial<LoadSpec>
}

function defineVariant(system: System, durability: Durability, spec: Partial<LoadSpec> = {}): Variant {
  return { name: [system.name, durability, ...Object.keys(spec)].join(' '), system, durability, spec }
}

/** Adds the rows for the rate and the CPU time. */
function addRateRows(
  run: ComparisonRun,
  section: string,
  label: string,
  samples: Samples<Variant>,
  variants: readonly Variant[],
): void {
  run.addRows([rateMetric(section, label), cpuMetric(section, label)], samples, variants, ({ system }) => system.name)
}

/** Adds a row that compares Naru's default, which syncs, with the defaults of Kafka and NATS, which do not. */
function addDefaultsRow(
  run: ComparisonRun,
  label: string,
  samples: Samples<Variant>,
  naru: Variant,
  unsynced: readonly Variant[],
): void {
  const peers = unsynced.filter(({ system }) => system.protocol === 'kafka' || system.protocol === 'nats')
  if (peers.length === 0) return
  const metric = { ...rateMetric('Each system at its default durability', label), isCharted: false }
  run.addRows([metric], samples, [naru, ...peers], ({ system, durability }) => `${system.name}, ${durability}`)
}

export async function compareSingleRecords(run: ComparisonRun): Promise<void> {
  await measureSingleRecords(run, 32, true)
}

export async function compareManyConnections(run: ComparisonRun): Promise<void> {
  await measureSingleRecords(run, 128, false)
}

async function measureSingleRecords(run: ComparisonRun, concurrency: number, hasUnsynced: boolean): Promise<void> {
  const systems = run.select('beside', 'kafka', 'nats', 'redis')
  const measure = async ({ system, durability, spec }: Variant, timing: Partial<LoadSpec> = {}): Promise<number[]> => {
    await using topic = await run.createTopic(system, 1, durability)
    return rateAndCpu(await topic.run('single', { concurrency, ...spec, ...timing }))
  }
  const socket = defineVariant(run.options.naru, 'synced', { usesWebSocket: true })
  const synced = systems.map((system) => defineVariant(system, 'synced'))
  const unsynced = hasUnsynced ? systems.map((system) => defineVariant(system, 'unsynced')) : []
  // A server handles more requests without syncs, so the compiler reaches its thresholds sooner.
  await run.warmUp(systems, async (system, seconds) => {
    await measure(defineVariant(system, 'unsynced'), { seconds: 0.8 * seconds, warmupSeconds: 0 })
    await measure(defineVariant(system, 'synced'), { seconds: 0.2 * seconds, warmupSeconds: 0 })
  })
  await run.warmUp(run.select(), (_, seconds) => measure(socket, { seconds, warmupSeconds: 0 }))
  const load = `${concurrency} connections`
  const samples = await run.sample(`Single records, ${load}`, [socket, ...synced, ...unsynced], (one) => measure(one))
  addRateRows(run, 'Produce', `Single records, synced, ${load}`, samples, synced)
  addRateRows(run, 'Produce', `Single records over WebSocket, synced, ${load}`, samples, [
    socket,
    ...synced.filter(({ system }) => system.protocol !== 'naru'),
  ])
  if (!hasUnsynced) return
  addRateRows(run, 'Produce', `Single records, unsynced, ${load}`, samples, unsynced)
  addDefaultsRow(run, `Single records, ${load}`, samples, synced[0], unsynced)
  addDefaultsRow(run, `Single records over WebSocket, ${load}`, samples, socket, unsynced)
}

async function warmUpBatches(run: ComparisonRun, systems: readonly System[]): Promise<void> {
  await run.warmUp(systems, async (system, seconds) => {
    await using topic = await run.createTopic(system, 1, 'unsynced')
    await topic.run('batches', { records: 10_000_000, seconds: seconds / 4, warmupSeconds: 0 })
  })
}

export async function compareBatches(run: ComparisonRun): Promise<void> {
  const systems = run.select('beside', 'kafka', 'nats', 'redis')
  await warmUpBatches(run, systems)
  const unsynced = systems.map((system) => defineVariant(system, 'unsynced'))
  const synced = defineVariant(run.options.naru, 'synced')
  const variants = run.select('kafka', 'nats').length > 1 ? [synced, ...unsynced] : unsynced
  const samples = await run.sample('1 KB batches', variants, async ({ system, durability }) => {
    await using topic = await run.createTopic(system, 1, durability)
    return rateAndCpu(await produceBatches(topic, 1_000, run.options.seconds))
  })
  addRateRows(run, 'Produce', '1 KB batches, unsynced', samples, unsynced)
  addDefaultsRow(run, '1 KB batches', samples, synced, unsynced)
}

/** Writes for long enough that the kernel must write pages to the disk, even for a system that never syncs. */
export async function compareSustainedBatches(run: ComparisonRun): Promise<void> {
  const { sustainedSeconds, longRounds, dataFolder, naru } = run.options
  const { bavail, bsize } = statfsSync(dataFolder)
  const bytesMax = 1.2 * BATCH_BYTES_PER_S_MAX * sustainedSeconds
  if (bavail * bsize < bytesMax) throw new Error(`${dataFolder} needs ${Math.ceil(bytesMax / 1e9)} GB of free space`)
  const systems = run.select('kafka')
  await warmUpBatches(run, systems)
  const variants = systems.map((system) => ({
    ...defineVariant(system, system === naru ? 'synced' : 'unsynced'),
    rounds: longRounds,
  }))
  const label = `1 KB batches for ${sustainedSeconds} s`
  const samples = await run.sample(label, variants, async ({ system, durability }) => {
    await using topic = await run.createTopic(system, 1, durability)
    return rateAndCpu(await produceBatches(topic, 1_000, sustainedSeconds))
  })
  addDefaultsRow(run, label, samples, variants[0], variants)
}

export async function compareConsumers(run: ComparisonRun): Promise<void> {
  const { seconds, naru } = run.options
  const systems = run.select('beside', 'kafka', 'nats', 'redis')
  for (const { recordBytes, label } of RECORD_SIZES) {
    await using topics = new AsyncDisposableStack()
    const recordsPerS = Math.min(CONSUMED_BYTES_PER_S / recordBytes, CONSUMED_RECORDS_PER_S_MAX)
    const limit = Math.round(recordsPerS * Math.min(seconds, CONSUMED_SECONDS_MAX))
    const filledTopics = new Map<System, { topic: BenchTopic; records: number }>()
    const consume = async ({ system, spec }: Variant, duration: number): Promise<LoadResult> => {
      if (!filledTopics.has(system)) {
        const topic = topics.use(await run.createTopic(system, 1, 'unsynced'))
        const { records } = await topic.run('batches', { recordBytes, records: limit, seconds: 60, warmupSeconds: 0 })
        await topic.flushPageCache()
        filledTopics.set(system, { topic, records })
      }
      const { topic, records } = filledTopics.get(system)!
      const warmupSeconds = clientWarmupSeconds(seconds)
      return topic.run('consume', { recordBytes, records, seconds: duration, warmupSeconds, ...spec })
    }
    await run.warmUp(systems, (system, duration) => consume(defineVariant(system, 'unsynced'), duration / 8))
    const title = `Consume ${label} records`
    const variants = systems.map((system) => defineVariant(system, 'unsynced'))
    // Only for large records does decoding take much of the client's time.
    const asBytes = recordBytes < 1_000 ? [] : [defineVariant(naru, 'unsynced', { returnsBytes: true })]
    const samples = await run.sample(title, [...asBytes, ...variants], async (one) =>
      rateAndCpu(await consume(one, seconds)),
    )
    addRateRows(run, 'Consume', title, samples, variants)
    // The clients of the other systems always return bytes.
    const peers = variants.filter(({ system }) => system.protocol !== 'naru')
    if (asBytes.length > 0) addRateRows(run, 'Consume', `${title} as bytes`, samples, [...asBytes, ...peers])
  }
}

export async function compareKeys(run: ComparisonRun): Promise<void> {
  const systems = run.select('beside', 'nats')
  const load = { concurrency: 32, records: Math.ceil(KEYS_PER_S * run.options.seconds) }
  const keys = `${load.records.toLocaleString('en-US')} keys, ${load.concurrency} connections`
  for (const workload of ['key-reads', 'key-writes'] as const) {
    await using topics = new AsyncDisposableStack()
    const topicOf = new Map<System, BenchTopic>()
    const durability = workload === 'key-reads' ? 'unsynced' : 'synced'
    for (const system of systems) {
      const deployment = await run.deploy(system, 1, durability)
      topicOf.set(system, topics.use(await BenchTopic.create(run.options, deployment, { durability, hasKeys: true })))
      if (workload === 'key-reads') await topicOf.get(system)!.run('key-fill', load)
    }
    await run.warmUp(systems, (system, seconds) => topicOf.get(system)!.run(workload, { ...load, seconds }))
    const label = workload === 'key-reads' ? `Key reads, ${keys}` : `Key writes, synced, ${keys}`
    const metrics = [
      rateMetric('Keys', label, 'requests/s'),
      { ...cpuMetric('Keys', label), unit: 'server CPU µs per request' },
    ]
    await run.interleave(metrics, systems, async (system) => rateAndCpu(await topicOf.get(system)!.run(workload, load)))
  }
}

export async function compareLatency(run: ComparisonRun): Promise<void> {
  await measureLatency(run, run.select('kafka', 'nats', 'redis'), LATENCY_RATE_PER_S, 'synced')
}

export async function compareSlowSyncLatency(run: ComparisonRun): Promise<void> {
  const systems = run.select('kafka', 'nats', 'redis').map((system) => withSlowSyncs(system, SLOW_SYNC_MS))
  await measureLatency(run, systems, SLOW_SYNC_RATE_PER_S, `${SLOW_SYNC_MS} ms syncs`)
}

async function measureLatency(
  run: ComparisonRun,
  systems: readonly System[],
  ratePerS: number,
  syncs: string,
): Promise<void> {
  await run.warmUp(systems, async (system, seconds) => {
    await using topic = await run.createTopic(system, 1, 'unsynced')
    await topic.run('latency', { ratePerS: 5 * LATENCY_RATE_PER_S, seconds: seconds / 3, warmupSeconds: 0 })
  })
  const metrics = ['p50', 'p99'].map((percentile): Metric => ({
    section: 'Latency',
    label: `End-to-end ${percentile} at ${ratePerS.toLocaleString('en-US')} records/s, ${syncs}`,
    unit: 'ms',
    better: 'lower',
    isCharted: true,
  }))
  const { latencySamples, longRounds } = run.options
  const contenders = systems.map((system) => ({ name: system.name, system, rounds: longRounds }))
  await run.interleave(metrics, contenders, async ({ system }) => {
    await using topic = await run.createTopic(system, 1, 'synced')
    const { p50Ms, p99Ms } = await topic.run('latency', {
      ratePerS,
      seconds: latencySamples / LATENCY_RATE_PER_S,
    })
    return [p50Ms, p99Ms]
  })
}

export async function compareWorkers(run: ComparisonRun): Promise<void> {
  const { seconds } = run.options
  const contenders = run.select('beside', 'redis').map((system) => {
    const isNaru = system.protocol === 'naru'
    const name = isNaru ? system.name : `BullMQ ${VERSIONS.bullmq}`
    return { name, system, records: Math.round(JOBS_PER_S[isNaru ? 'naru' : 'bullmq'] * seconds) }
  })
  await run.warmUp(run.select('beside'), async (system, duration) => {
    await using topic = await run.createTopic(system, 1, 'synced')
    await topic.run('jobs', { concurrency: 100, records: contenders[0].records, seconds: duration })
  })
  for (const concurrency of [10, 100]) {
    const metric = rateMetric('Jobs', `One worker, ${concurrency} jobs at a time, synced`, 'jobs/s')
    await run.interleave([metric], contenders, async ({ system, records }) => {
      await using topic = await run.createTopic(system, 1, 'synced')
      const result = await topic.run('jobs', { concurrency, records, warmupSeconds: clientWarmupSeconds(seconds) })
      return [result.records / result.seconds]
    })
  }
}

const warmClusters = new WeakSet<Deployment>()

/**
 * Loads each cluster until its compilers are quiet, for up to five times `--warmup`. They count calls, so the load has no
 * syncs. Every server leads a partition, because each compiles its own code.
 */
export async function warmUpClusters(run: ComparisonRun, systems: readonly System[]): Promise<void> {
  await run.warmUp(systems, async (system) => {
    const deployment = await run.deploy(system, 3, 'synced')
    if (warmClusters.has(deployment)) return
    warmClusters.add(deployment)
    await using topic = await BenchTopic.create(run.options, deployment, { durability: 'unsynced', partitions: 3 })
    for (let step = 0, share = 1; step < CLUSTER_WARMUP_STEPS_MAX && share > WARM_COMPILER_SHARE; step++) {
      const readShare = deployment.watchCompilers()
      const [rate] = rateAndCpu(
        await topic.run('single', { concurrency: 32, seconds: run.options.warmupSeconds / 3, warmupSeconds: 0 }),
      )
      share = readShare()
      console.error(`${system.name}, warm-up: ${Math.round(rate)} records/s, ${Math.round(100 * share)}% compiling`)
    }
  })
}

export async function compareReplication(run: ComparisonRun): Promise<void> {
  const systems = run.select('beside', 'kafka', 'nats')
  await warmUpClusters(run, systems)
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

/** Measures single records and jobs on three servers. Each client connects to the leader of its partition. */
export async function compareReplicatedSingles(run: ComparisonRun): Promise<void> {
  await warmUpClusters(run, run.select('beside', 'kafka'))
  for (const workload of ['single', 'single-jobs'] as const) {
    const systems = workload === 'single' ? run.select('beside', 'kafka', 'nats') : run.select('beside', 'nats')
    const synced = systems.map((system) => defineVariant(system, 'synced'))
    const unsynced = systems.filter(({ protocol }) => protocol === 'kafka').map((one) => defineVariant(one, 'unsynced'))
    const noun = workload === 'single' ? 'records' : 'jobs'
    for (const partitions of [1, 16]) {
      await using topics = new AsyncDisposableStack()
      const topicOf = new Map<Variant, BenchTopic>()
      const measure = async (variant: Variant, seconds: number): Promise<number[]> => {
        const topic = topicOf.get(variant)!
        const readShare = topic.deployment.watchCompilers()
        const [rate] = rateAndCpu(await topic.run(workload, { concurrency: 32, seconds }))
        return [rate, 100 * readShare()]
      }
      for (const variant of [...unsynced, ...synced]) {
        const { system, durability } = variant
        const deployment = await run.deploy(system, 3, durability)
        topicOf.set(variant, topics.use(await BenchTopic.create(run.options, deployment, { durability, partitions })))
        await run.warmUp([system], () => measure(variant, run.options.warmupSeconds / (workload === 'single' ? 3 : 2)))
      }
      const [load, size] = [
        `Three replicas, single ${noun}`,
        partitions === 1 ? 'one partition' : `${partitions} partitions`,
      ]
      const rate = rateMetric('Replication', `${load}, synced, ${size}`, `${noun}/s`)
      const samples = await run.sample(rate.label, [...topicOf.keys()], (one) => measure(one, run.options.seconds))
      const compiled = synced.filter(({ system }) => system.protocol !== 'nats')
      const shares: Samples<Variant> = new Map(
        compiled.map((one) => [one, samples.get(one)!.map(([, share]) => [share])]),
      )
      // The rate of a server that is still compiling is too low, so the table says so and the chart omits it.
      const isWarm = [...shares.values()].every((rounds) => median(rounds.flat()) <= 100 * WARM_COMPILER_SHARE)
      const compiling = { ...cpuMetric('Replication', rate.label), unit: '% of server CPU still spent on compiling' }
      run.addRows([{ ...rate, isCharted: isWarm }], samples, synced, ({ system }) => system.name)
      if (!isWarm) run.addRows([compiling], shares, compiled, ({ system }) => system.name)
      addDefaultsRow(run, `${load}, ${size}`, samples, synced[0], unsynced)
    }
  }
}

/** Measures one worker on three servers, and the syncs that Naru needs for a job. */
export async function compareReplicatedWorkers(run: ComparisonRun): Promise<void> {
  const systems = run.select('beside', 'nats')
  const measure = async (system: System, seconds: number): Promise<number[]> => {
    await using topic = await run.createTopic(system, 3, 'synced')
    const warmupSeconds = clientWarmupSeconds(seconds)
    const records = Math.round(JOBS_PER_S.replicated * (seconds + warmupSeconds))
    const readSyncs = async (): Promise<number> => (system.protocol === 'naru' ? countSyncs(topic.deployment) : 0)
    let syncsBefore = Promise.resolve(0)
    const result = await topic.run('jobs', { concurrency: 10, records, seconds, warmupSeconds }, () => {
      // Waiting here would delay the first sample of the CPU time.
      syncsBefore = readSyncs()
    })
    return [...rateAndCpu(result), (1_000 * ((await readSyncs()) - (await syncsBefore))) / result.records]
  }
  await run.warmUp(systems, measure)
  const label = 'Three replicas, one worker, 10 jobs at a time, synced'
  const samples = await run.sample(label, systems, (system) => measure(system, run.options.seconds))
  run.addRows(
    [rateMetric('Replication', label, 'jobs/s'), cpuMetric('Replication', label)],
    samples,
    systems,
    ({ name }) => name,
  )
  const counted = systems.filter(({ protocol }) => protocol === 'naru')
  const syncs: Samples<System> = new Map(counted.map((one) => [one, samples.get(one)!.map((round) => round.slice(2))]))
  run.addRows(
    [{ ...cpuMetric('Replication', label), unit: 'syncs per 1,000 jobs' }],
    syncs,
    counted,
    ({ name }) => name,
  )
}

async function countSyncs({ nodes }: Deployment): Promise<number> {
  const pages = await Promise.all(
    nodes.map(async ({ port }) => (await fetch(`http://127.0.0.1:${port}/metrics`)).text()),
  )
  return pages.reduce((sum, page) => sum + Number(/^naru_log_sync_seconds_count (\d+)$/m.exec(page)![1]), 0)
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
