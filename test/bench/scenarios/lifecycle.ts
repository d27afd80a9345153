// The scenarios that stop and start servers: failover, startup and the restart of a broker with many partitions.

import { Admin, Producer } from '../../../src/client/index.ts'
import type { Deployment } from '../runner/deployment.ts'
import { readMemoryMiB, runCommand } from '../runner/processes.ts'
import type { Metric } from '../runner/results.ts'
import type { ComparisonRun, Samples } from '../runner/run.ts'
import type { System } from '../runner/systems.ts'
import type { BenchTopic } from '../runner/topic.ts'

const WIDE_TOPICS = 10
const PARTITIONS_PER_WIDE_TOPIC = 1_000
const IDLE_BEFORE_MEMORY_READING_MS = 5_000
/** One round of maintenance and one health check. */
const IDLE_CPU_SECONDS_MAX = 10
const SECTION = 'Startup and idle cost'

function costMetric(section: string, label: string, unit: string, isCharted = false): Metric {
  return { section, label, unit, better: 'lower', isCharted }
}

export async function compareFailover(run: ComparisonRun): Promise<void> {
  const metric = costMetric('Replication', 'Write pause after the leader is killed', 'ms', true)
  await run.interleave([metric], run.select('beside', 'kafka', 'nats'), async (system) => {
    // A new topic has all three replicas in sync only after the server killed in the previous round has rejoined.
    const topic = await run.createTopic(system, 3, 'synced')
    const { deployment, leaders } = topic
    const nodes = new Set([...leaders, ...deployment.nodes])
    const targets = [...nodes].map(({ port }) => ({ port, partition: 0 }))
    try {
      const kill = (): Promise<void> => deployment.stop('SIGKILL', leaders)
      return [(await topic.run('failover', { targets, warmupSeconds: 0.5 }, kill)).gapMs]
    } finally {
      await deployment.start()
    }
  })
}

interface Restart {
  readonly topic: BenchTopic
  /** The time from the start of the process until it acknowledged a write. */
  readonly durationMs: number
  readonly finishedAt: number
}

async function restart(topic: BenchTopic): Promise<Restart> {
  await topic.deployment.stop('SIGTERM')
  const { seconds } = await topic.run('first-write', {}, () => topic.deployment.spawn())
  return { topic, durationMs: seconds * 1_000, finishedAt: performance.now() }
}

/**
 * Makes the next start read the file from the disk. Linux maps more pages of an executable that was written recently,
 * which adds about 5 MiB to the resident memory of a new build.
 */
async function evictFromPageCache(file: string): Promise<void> {
  await runCommand(['sync', file])
  await runCommand(['dd', `if=${file}`, 'iflag=nocache', 'count=0'])
}

export async function compareStartup(run: ComparisonRun): Promise<void> {
  const systems = run.select('beside', 'kafka', 'nats', 'redis')
  const restarts = new Map<System, Restart>()
  for (const system of systems) {
    const topic = await run.createTopic(system, 1, 'synced')
    await topic.deployment.stop('SIGTERM')
    await evictFromPageCache(Bun.which(topic.deployment.executable)!)
    restarts.set(system, await restart(topic))
  }
  const metrics = [
    costMetric(SECTION, 'Start until the first acknowledged write', 'ms', true),
    costMetric(SECTION, 'Idle memory', 'MiB resident', true),
    costMetric(SECTION, 'Idle memory without the pages of files', 'MiB resident'),
  ]
  await run.interleave(metrics, systems, async (system) => {
    // Memory is read before the next restart, so a server can be idle while the others are measured.
    const { topic, finishedAt } = restarts.get(system)!
    await Bun.sleep(Math.max(0, finishedAt + IDLE_BEFORE_MEMORY_READING_MS - performance.now()))
    const memoryMiB = (['VmRSS', 'RssAnon'] as const).map((field) => readMemoryMiB(topic.deployment.pids[0], field))
    restarts.set(system, await restart(topic))
    return [restarts.get(system)!.durationMs, ...memoryMiB]
  })

  await run.interleave([costMetric(SECTION, '`naru topic list`', 'ms')], run.select('beside'), async (system) => {
    const { executable, url } = await run.deploy(system, 1, 'synced')
    const startedAt = performance.now()
    await runCommand([executable, 'topic', 'list', '--server', url])
    return [performance.now() - startedAt]
  })
}

export async function compareManyPartitions(run: ComparisonRun): Promise<void> {
  const systems = run.select('beside')
  await Promise.all(
    systems.map(async (system) => {
      const deployment = await run.deploy(system, 1, 'synced', run.options.memoryFolder)
      await fillPartitions(deployment)
      await deployment.stop('SIGTERM')
    }),
  )
  const metrics = [
    costMetric(SECTION, 'Restart with 10,000 partitions', 'ms'),
    costMetric(SECTION, 'Restart until all 10,000 partitions are open', 'ms'),
  ]
  await run.interleave(metrics, systems, async (system) => {
    const deployment = await run.deploy(system, 1, 'synced')
    const startedAt = performance.now()
    await deployment.start()
    await writeToPartitions(deployment, WIDE_TOPICS - 1, [PARTITIONS_PER_WIDE_TOPIC - 1])
    const restartMs = performance.now() - startedAt
    // The topic list waits for the topics that are still opening.
    await (await fetch(`${deployment.url}/v1/topics`)).bytes()
    const openMs = performance.now() - startedAt
    // A broker that stayed up would take CPU time from the other executable's restart.
    await deployment.stop('SIGTERM')
    return [restartMs, openMs]
  })
  await measureIdleCpu(run, await Promise.all(systems.map((system) => run.deploy(system, 1, 'synced'))))
}

/** Idle brokers do not compete for the cores, so all are measured at the same time. */
async function measureIdleCpu(run: ComparisonRun, deployments: readonly Deployment[]): Promise<void> {
  await Promise.all(deployments.map((deployment) => deployment.start()))
  for (const { url } of deployments) await (await fetch(`${url}/v1/topics`)).bytes()
  const idleSeconds = Math.min(10 * run.options.seconds, IDLE_CPU_SECONDS_MAX)
  // The first rounds after a restart open and close the files of every partition.
  await Bun.sleep(3_000 * idleSeconds)
  const metric = costMetric(SECTION, 'Idle CPU with 10,000 partitions', '% of a core')
  const sampleOne = (deployment: Deployment): Promise<Samples<System>> =>
    run.sample(metric.label, [deployment.system], async () => {
      const cpuSecondsBefore = deployment.cpuSeconds
      await Bun.sleep(1_000 * idleSeconds)
      return [(100 * (deployment.cpuSeconds - cpuSecondsBefore)) / idleSeconds]
    })
  const samples = new Map((await Promise.all(deployments.map(sampleOne))).flatMap((one) => [...one]))
  run.addRows([metric], samples, [...samples.keys()], ({ name }) => name)
}

/** Creates the wide topics, with one record in each partition. */
async function fillPartitions(deployment: Deployment): Promise<void> {
  const admin = new Admin({ brokers: deployment.url })
  for (let topic = 0; topic < WIDE_TOPICS; topic++) {
    await admin.createTopic(`wide-${topic}`, { partitions: PARTITIONS_PER_WIDE_TOPIC })
    await writeToPartitions(deployment, topic, [...Array(PARTITIONS_PER_WIDE_TOPIC).keys()])
  }
}

async function writeToPartitions({ url }: Deployment, topic: number, partitions: readonly number[]): Promise<void> {
  await using producer = new Producer({ brokers: url })
  for (const partition of partitions) await producer.add(`wide-${topic}`, { partition, value: 'record' })
  await producer.flush()
}
