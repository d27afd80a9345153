// The scenarios that measure running servers: throughput, latency and keys.

import { statfsSync } from 'node:fs'
import type { Deployment } from '../runner/deployment.ts'
import type { LoadResult, LoadSpec, Timing } from '../runner/load.ts'
import type { Metric } from '../runner/results.ts'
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
const CONSUMED_SECONDS_MAX = 1
const LATENCY_RATE_PER_S = 1_000
export const SLOW_SYNC_MS = 5
/** A rate that even a system that syncs each record separately can sustain. */
const SLOW_SYNC_RATE_PER_S = 100
const KEY_COUNT = 10_000

export function rateMetric(section: string, label: string, unit = 'records/s'): Metric {
  return { section, label, unit, better: 'higher', isCharted: true }
}

export function cpuMetric(section: string, label: string): Metric {
  return { section, label, unit: 'server CPU µs per record', better: 'lower', isCharted: false }
}

export function rateAndCpu({ records, seconds, serverCpuSeconds }: LoadResult): number[] {
  return [records / seconds, (serverCpuSeconds * 1e6) / records]
}

function produceBatches(topic: BenchTopic, timing: Timing): Promise<LoadResult> {
  const recordBytes = 1_000
  const records = Math.round((BATCH_BYTES_PER_S_MAX * timing.seconds) / recordBytes)
  return topic.run('batches', { recordBytes, records, ...timing })
}

/** A system with one durability and load. Several rows can show the same variant. */
interface Variant extends Contender {
  readonly system: System
  readonly deployment: Deployment
  readonly durability: Durability
  readonly spec: Partial<LoadSpec>
}

function deployVariants(
  run: ComparisonRun,
  systems: readonly System[],
  durability: Durability,
  { size = 1, spec = {}, isDetail = false }: { size?: number; spec?: Partial<LoadSpec>; isDetail?: boolean } = {},
): Promise<Variant[]> {
  return Array.fromAsync(systems, async (system) => {
    const name = [system.name, durability, ...Object.keys(spec)].join(' ')
    return { name, system, durability, spec, isDetail, deployment: await run.deployWarm(system, size, durability) }
  })
}

function isPeer({ system }: Variant): boolean {
  return system.protocol !== 'naru'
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
  synced: readonly Variant[],
  unsynced: readonly Variant[],
): void {
  const peers = unsynced.filter(({ system }) => system.protocol === 'kafka' || system.protocol === 'nats')
  const metric = { ...rateMetric('Each system at its default durability', label), isCharted: false }
  run.addRows([metric], samples, [...synced.filter((one) => !isPeer(one)), ...peers], ({ system, durability }) =>
    system === run.options.beside ? system.name : `${system.name}, ${durability}`,
  )
}

export async function compareSingleRecords(run: ComparisonRun): Promise<void> {
  await measureSingleRecords(run, 32, true)
}

export async function compareManyConnections(run: ComparisonRun): Promise<void> {
  await measureSingleRecords(run, 128, false)
}

async function measureSingleRecords(run: ComparisonRun, concurrency: number, hasUnsynced: boolean): Promise<void> {
  const systems = run.select('beside', 'kafka', 'nats', 'redis')
  const socket = await deployVariants(run, run.select('beside'), 'synced', {
    spec: { usesWebSocket: true },
    isDetail: true,
  })
  const synced = await deployVariants(run, systems, 'synced')
  const unsynced = hasUnsynced ? await deployVariants(run, systems, 'unsynced') : []
  const load = `${concurrency} connections`
  const label = `Single records, synced, ${load}`
  const samples = await sampleSingleRecords(run, label, [...socket, ...unsynced, ...synced], concurrency, 1)
  addRateRows(run, 'Produce', label, samples, synced)
  addRateRows(run, 'Produce', `Single records over WebSocket, synced, ${load}`, samples, [
    ...socket,
    ...synced.filter(isPeer),
  ])
  if (!hasUnsynced) return
  addRateRows(run, 'Produce', `Single records, unsynced, ${load}`, samples, unsynced)
  addDefaultsRow(run, `Single records, ${load}`, samples, synced, unsynced)
  addDefaultsRow(run, `Single records over WebSocket, ${load}`, samples, socket, unsynced)
}

/** Each variant keeps one topic for all rounds. Each client connects to the leader of its partition. */
async function sampleSingleRecords(
  run: ComparisonRun,
  label: string,
  variants: readonly Variant[],
  concurrency: number,
  partitions: number,
): Promise<Samples<Variant>> {
  await using topics = new AsyncDisposableStack()
  const topicOf = new Map<Variant, BenchTopic>()
  return await run.sampleRates(label, variants, async (variant, timing) => {
    const { deployment, durability, spec } = variant
    const topic =
      topicOf.get(variant) ?? topics.use(await BenchTopic.create(run.options, deployment, { durability, partitions }))
    topicOf.set(variant, topic)
    await topic.flushPageCache()
    return rateAndCpu(await topic.run('single', { concurrency, ...spec, ...timing }))
  })
}

async function measureBatches(
  run: ComparisonRun,
  { deployment, durability }: Variant,
  timing: Timing,
): Promise<number[]> {
  await using topic = await BenchTopic.create(run.options, deployment, { durability })
  return rateAndCpu(await produceBatches(topic, timing))
}

export async function compareBatches(run: ComparisonRun): Promise<void> {
  const unsynced = await deployVariants(run, run.select('beside', 'kafka', 'nats', 'redis'), 'unsynced')
  const synced = await deployVariants(run, run.select('beside'), 'synced', { isDetail: true })
  const label = '1 KB batches, unsynced'
  const samples = await run.sampleRates(label, [...unsynced, ...synced], (one, timing) =>
    measureBatches(run, one, timing),
  )
  addRateRows(run, 'Produce', label, samples, unsynced)
  addDefaultsRow(run, '1 KB batches', samples, synced, unsynced)
}

/** Writes for long enough that the kernel must write pages to the disk, even for a system that never syncs. */
export async function compareSustainedBatches(run: ComparisonRun): Promise<void> {
  const { sustainedSeconds, longRounds, dataFolder } = run.options
  const { bavail, bsize } = statfsSync(dataFolder)
  const bytesMax = 1.2 * BATCH_BYTES_PER_S_MAX * sustainedSeconds
  if (bavail * bsize < bytesMax) throw new Error(`${dataFolder} needs ${Math.ceil(bytesMax / 1e9)} GB of free space`)
  const variants = [
    ...(await deployVariants(run, run.select('beside'), 'synced')),
    ...(await deployVariants(run, run.select('kafka').slice(1), 'unsynced')),
  ].map((variant) => ({ ...variant, rounds: longRounds }))
  const label = `1 KB batches for ${sustainedSeconds} s`
  const timing = { seconds: sustainedSeconds, warmupSeconds: sustainedSeconds / 20 }
  const samples = await run.sample<Variant>(label, variants, (one) => measureBatches(run, one, timing))
  addDefaultsRow(run, label, samples, variants, variants)
}

/** Kafka's reads are measured with the Kafka listener. */
export async function compareConsumers(run: ComparisonRun): Promise<void> {
  const { seconds } = run.options
  const variants = await deployVariants(run, run.select('beside', 'nats', 'redis'), 'unsynced')
  for (const { recordBytes, label } of RECORD_SIZES) {
    await using topics = new AsyncDisposableStack()
    const recordsPerS = Math.min(CONSUMED_BYTES_PER_S / recordBytes, CONSUMED_RECORDS_PER_S_MAX)
    const limit = Math.round(recordsPerS * Math.min(seconds, CONSUMED_SECONDS_MAX))
    const filledTopics = new Map<System, { topic: BenchTopic; records: number }>()
    const consume = async ({ system, spec }: Variant, timing: Timing): Promise<number[]> => {
      if (!filledTopics.has(system)) {
        const topic = topics.use(await run.createTopic(system, 1, 'unsynced'))
        const { records } = await topic.run('batches', { recordBytes, records: limit, seconds: 60, warmupSeconds: 0 })
        await topic.flushPageCache()
        filledTopics.set(system, { topic, records })
      }
      const { topic, records } = filledTopics.get(system)!
      return rateAndCpu(await topic.run('consume', { recordBytes, records, ...timing, ...spec }))
    }
    const title = `Consume ${label} records`
    // Only for large records does decoding take much of the client's time.
    const decoders = recordBytes < 1_000 ? [] : run.select('beside')
    const asBytes = await deployVariants(run, decoders, 'unsynced', { spec: { returnsBytes: true }, isDetail: true })
    const samples = await run.sampleRates(title, [...variants, ...asBytes], consume)
    addRateRows(run, 'Consume', title, samples, variants)
    // The clients of the other systems always return bytes.
    const peers = variants.filter(isPeer)
    if (asBytes.length > 0) addRateRows(run, 'Consume', `${title} as bytes`, samples, [...asBytes, ...peers])
  }
}

export async function compareKeys(run: ComparisonRun): Promise<void> {
  const systems = run.select('beside', 'nats')
  const load = { concurrency: 32, records: KEY_COUNT }
  const keys = `${load.records.toLocaleString('en-US')} keys, ${load.concurrency} connections`
  for (const workload of ['key-reads', 'key-writes'] as const) {
    await using topics = new AsyncDisposableStack()
    const durability = workload === 'key-reads' ? 'unsynced' : 'synced'
    const contenders = await Array.fromAsync(systems, async (system) => {
      const deployment = await run.deployWarm(system, 1, durability)
      const topic = topics.use(await BenchTopic.create(run.options, deployment, { durability, hasKeys: true }))
      if (workload === 'key-reads') await topic.run('key-fill', load)
      return { name: system.name, deployment, topic }
    })
    const label = workload === 'key-reads' ? `Key reads, ${keys}` : `Key writes, synced, ${keys}`
    const metrics = [
      rateMetric('Keys', label, 'requests/s'),
      { ...cpuMetric('Keys', label), unit: 'server CPU µs per request' },
    ]
    await run.interleaveRates(metrics, contenders, async ({ topic }, timing) =>
      rateAndCpu(await topic.run(workload, { ...load, ...timing })),
    )
  }
}

export async function compareLatency(run: ComparisonRun): Promise<void> {
  await measureLatency(
    run,
    run.select('beside', 'kafka', 'nats', 'redis'),
    LATENCY_RATE_PER_S,
    'synced',
    run.options.rounds,
  )
}

export async function compareSlowSyncLatency(run: ComparisonRun): Promise<void> {
  const systems = run.select('beside', 'kafka', 'nats', 'redis').map((system) => withSlowSyncs(system, SLOW_SYNC_MS))
  await measureLatency(run, systems, SLOW_SYNC_RATE_PER_S, `${SLOW_SYNC_MS} ms syncs`, run.options.longRounds)
}

async function measureLatency(
  run: ComparisonRun,
  systems: readonly System[],
  ratePerS: number,
  syncs: string,
  rounds: number,
): Promise<void> {
  const metrics = ['p50', 'p99'].map((percentile): Metric => ({
    section: 'Latency',
    label: `End-to-end ${percentile} at ${ratePerS.toLocaleString('en-US')} records/s, ${syncs}`,
    unit: 'ms',
    better: 'lower',
    isCharted: true,
  }))
  const { latencySamples } = run.options
  const contenders = await Array.fromAsync(systems, async (system) => {
    return { name: system.name, system, rounds, deployment: await run.deploy(system, 1, 'synced') }
  })
  // The rate of this load is fixed, so the warm-up watches the records per second of CPU time.
  await run.warmUp(metrics[1].label, contenders, async ({ system }, timing) => {
    await using topic = await run.createTopic(system, 1, 'unsynced')
    const { records, serverCpuSeconds } = await topic.run('latency', { ratePerS: 5 * LATENCY_RATE_PER_S, ...timing })
    return [records / serverCpuSeconds]
  })
  await run.interleave(metrics, contenders, async ({ system }) => {
    await using topic = await run.createTopic(system, 1, 'synced')
    const { p50Ms, p99Ms } = await topic.run('latency', {
      ratePerS,
      seconds: latencySamples / LATENCY_RATE_PER_S,
    })
    return [p50Ms, p99Ms]
  })
}

/** Kafka is measured later, with the Kafka listener, when its servers have had time to compile their code. */
export async function compareReplication(run: ComparisonRun): Promise<void> {
  const variants = await deployVariants(run, run.select('beside', 'nats'), 'synced', { size: 3 })
  const label = 'Three replicas, 1 KB batches, synced'
  const samples = await run.sampleRates(label, variants, (one, timing) => measureBatches(run, one, timing))
  addRateRows(run, 'Replication', label, samples, variants)
}

export async function compareReplicatedSingles(run: ComparisonRun): Promise<void> {
  const synced = await deployVariants(run, run.select('beside', 'kafka', 'nats'), 'synced', { size: 3 })
  const unsynced = await deployVariants(run, run.select('kafka').slice(1), 'unsynced', { size: 3, isDetail: true })
  for (const partitions of [1, 16]) {
    const size = partitions === 1 ? 'one partition' : `${partitions} partitions`
    const label = `Three replicas, single records, synced, ${size}`
    const samples = await sampleSingleRecords(run, label, [...unsynced, ...synced], 32, partitions)
    addRateRows(run, 'Replication', label, samples, synced)
    addDefaultsRow(run, `Three replicas, single records, ${size}`, samples, synced, unsynced)
  }
}

/** Compares two Naru brokers with one. Both write to two unreplicated partitions, and clients connect to the leaders. */
export async function compareBrokerCounts(run: ComparisonRun): Promise<void> {
  const { naru, beside } = run.options
  const contenders = [
    { name: 'Two brokers', deployment: await run.deploy(naru, 2, 'synced') },
    ...(beside === null ? [] : [{ name: beside.name, deployment: await run.deploy(beside, 2, 'synced') }]),
    { name: 'One broker', deployment: await run.deploy(naru, 1, 'synced') },
  ]
  const loads: Record<string, (topic: BenchTopic, timing: Timing) => Promise<LoadResult>> = {
    'Single records, synced, 128 connections': (topic, timing) => topic.run('single', { concurrency: 128, ...timing }),
    '1 KB batches, synced': produceBatches,
  }
  const section = 'Two brokers on one machine'
  for (const [label, load] of Object.entries(loads)) {
    const metrics = [{ ...rateMetric(section, label), isCharted: false }, cpuMetric(section, label)]
    await run.interleaveRates(metrics, contenders, async ({ deployment }, timing) => {
      await using topic = await BenchTopic.create(run.options, deployment, {
        durability: 'synced',
        partitions: 2,
        replicas: 1,
      })
      if (new Set(topic.leaders).size !== deployment.nodes.length)
        throw new Error('Both partitions have the same leader')
      return rateAndCpu(await load(topic, timing))
    })
  }
}
