// Runs the same franz-go program against Naru's Kafka listener and against Kafka. Naru's own API is measured beside them.

import type { LoadSpec, Workload } from '../runner/load.ts'
import { waitFor } from '../runner/processes.ts'
import type { ComparisonRun } from '../runner/run.ts'
import { type Durability, HOST, type ServerNode, type System } from '../runner/systems.ts'
import { BenchTopic } from '../runner/topic.ts'
import { cpuMetric, rateAndCpu, rateMetric, warmUpClusters } from './throughput.ts'

const SECTION = 'Kafka listener'
const CONSUMER_SECTION = 'Kafka consumers'
const GROUP_RECORDS = 500_000
const LISTENER = 'Naru, Kafka port'
const PRODUCED_BYTES_MAX = 1_500_000_000
const CONSUMED_BYTES = 150_000_000

interface Row {
  readonly label: string
  readonly workload: Workload
  readonly spec: Partial<LoadSpec> & Pick<LoadSpec, 'recordBytes'>
}

const BATCHES: Row = { label: '1 KB batches', workload: 'batches', spec: { recordBytes: 1_000 } }
const SMALL = { recordBytes: 100, batchBytes: 128 << 10 }
const COMPRESSED = { ...SMALL, isCompressed: true }
const ROWS: readonly Row[] = [
  { label: 'Single records, 32 connections', workload: 'single', spec: { recordBytes: 100, concurrency: 32 } },
  { label: '100 B batches', workload: 'batches', spec: SMALL },
  { label: '100 B batches, compressed', workload: 'batches', spec: COMPRESSED },
  BATCHES,
  { label: 'Consume 100 B records', workload: 'consume', spec: SMALL },
  { label: 'Consume 100 B records, compressed', workload: 'consume', spec: COMPRESSED },
  { label: 'Consume 1 KB records', workload: 'consume', spec: { recordBytes: 1_000 } },
]

export async function compareKafkaListener(run: ComparisonRun): Promise<void> {
  for (const row of ROWS) await measureRow(run, 1, row)
}

export async function compareReplicatedKafkaListener(run: ComparisonRun): Promise<void> {
  // A topic that is created before all brokers have joined would get fewer replicas.
  for (const { clusterPort } of (await run.deploy(withListener(run.options.naru), 3, 'synced')).nodes)
    await waitFor('a broker', () =>
      fetch(`http://${HOST}:${clusterPort}/readyz`).then(
        ({ ok }) => ok || null,
        () => null,
      ),
    )
  await warmUpClusters(run, [withListener(run.options.naru), ...run.select('kafka')])
  await measureRow(run, 3, { ...BATCHES, label: 'Three replicas, 1 KB batches' })
}

/** Measures a consumer of many quiet partitions, and several groups on one topic. */
export async function compareKafkaConsumers(run: ComparisonRun): Promise<void> {
  for (const compression of ['none', 'zstd']) {
    // Kafka returns batches as they were written, so it takes part only once.
    const systems = (compression === 'none' ? run.select('beside', 'kafka') : run.select('beside')).map((system) =>
      system.protocol === 'naru'
        ? withListener(system, system.name, `--kafka-fetch-compression=${compression}`)
        : system,
    )
    await measureGroups(run, systems, compression === 'none' ? 'Four groups' : 'Four groups, zstd')
    if (compression === 'none') await measureTrickle(run, systems)
    await run.stopDeployments()
  }
}

async function measureGroups(run: ComparisonRun, systems: readonly System[], label: string): Promise<void> {
  const contenders = await Array.fromAsync(systems, async (system) => {
    const topic = await run.createTopic(system, 1, 'synced')
    const { records } = await topic.run('batches', { ...SMALL, records: GROUP_RECORDS, seconds: 60, warmupSeconds: 0 })
    const read = (seconds: number) => topic.run('groups', { records, concurrency: 4, seconds })
    await read(run.options.warmupSeconds)
    return { name: system.name, read }
  })
  const metrics = [{ ...rateMetric(CONSUMER_SECTION, label), isCharted: false }, cpuMetric(CONSUMER_SECTION, label)]
  await run.interleave(metrics, contenders, async ({ read }) => rateAndCpu(await read(run.options.seconds)))
}

async function measureTrickle(run: ComparisonRun, systems: readonly System[]): Promise<void> {
  const contenders = await Array.fromAsync(systems, async (system) => {
    const topic = await BenchTopic.create(run.options, await run.deploy(system, 1, 'synced'), {
      durability: 'synced',
      partitions: 500,
    })
    await topic.run('trickle', { seconds: run.options.warmupSeconds })
    return { name: system.name, topic }
  })
  const cpu = cpuMetric(CONSUMER_SECTION, 'A trickle to 500 partitions')
  await run.interleave([cpu, { ...cpu, unit: 'consumer bytes per record' }], contenders, async ({ topic }) => {
    const result = await topic.run('trickle', { warmupSeconds: 1 })
    return [rateAndCpu(result)[1], result.consumerBytes / result.records]
  })
}

/** Serves Kafka clients on a node's main port, and HTTP on its other one. Naru always syncs in this scenario. */
function withListener(naru: System, name = LISTENER, ...flags: string[]): System {
  const onOtherPort = (node: ServerNode): ServerNode => ({ ...node, port: node.clusterPort })
  return {
    ...naru,
    name,
    protocol: 'kafka',
    configure: async (node, cluster, durability) => [
      ...(await naru.configure(onOtherPort(node), cluster.map(onOtherPort), durability)),
      `--kafka-port=${node.port}`,
      ...flags,
    ],
  }
}

async function measureRow(run: ComparisonRun, size: number, { label, workload, spec }: Row): Promise<void> {
  const { seconds, warmupSeconds } = run.options
  const [naru, ...kafka] = run.select('kafka')
  const durabilities: Durability[] = workload === 'consume' ? ['synced'] : ['unsynced', 'synced']
  const contenders = [
    { name: LISTENER, system: withListener(naru), durability: 'synced' as const },
    ...kafka.flatMap((system) =>
      durabilities.map((durability) => ({ name: `${system.name}, ${durability}`, system, durability })),
    ),
    { name: 'Naru, HTTP', system: naru, durability: 'synced' as const },
  ]
  await using topics = new AsyncDisposableStack()
  const filled = new Map<System, { topic: BenchTopic; records: number }>()
  const measure = async ({ system, durability }: (typeof contenders)[number], seconds: number): Promise<number[]> => {
    if (workload !== 'consume') {
      await using topic = await run.createTopic(system, size, durability)
      return rateAndCpu(await topic.run(workload, { ...spec, seconds, records: PRODUCED_BYTES_MAX / spec.recordBytes }))
    }
    if (!filled.has(system)) {
      const topic = topics.use(await run.createTopic(system, size, durability))
      const fill = { ...spec, records: CONSUMED_BYTES / spec.recordBytes, seconds: 60, warmupSeconds: 0 }
      filled.set(system, { topic, records: (await topic.run('batches', fill)).records })
    }
    const { topic, records } = filled.get(system)!
    return rateAndCpu(await topic.run(workload, { ...spec, seconds, records, returnsBytes: true }))
  }
  // The JVM compiles its request path during the first load, and does so sooner without syncs.
  const isFirstLoad = workload === 'single'
  for (const one of contenders)
    await measure(one, isFirstLoad && one.durability === 'unsynced' ? warmupSeconds : seconds)
  const metrics = [{ ...rateMetric(SECTION, label), isCharted: false }, cpuMetric(SECTION, label)]
  await run.interleave(metrics, contenders, (one) => measure(one, seconds))
}
