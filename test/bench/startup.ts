// Measures startup time, command latency and idle cost, on an empty broker and on one with 10,000 partitions. With
// `--beside`, the two executables alternate within each round.

import { join } from 'node:path'
import { binaryPath, type BrokerProcess, createScratchFolder } from '../support/broker-process.ts'
import { cpuSeconds, processCpuSeconds, rssBytes, SERVER_CORE, startBroker } from './servers.ts'

export interface StartupBenchOptions {
  /** A second executable to compare with. */
  readonly beside: string | undefined
  readonly rounds: number
}

const MIB = 1024 * 1024
const READY_TIMEOUT_MS = 120_000
const PARTITIONS_PER_TOPIC = 100
/** Time between readiness and the memory reading. The runtime returns unused memory within it. */
const MEMORY_SETTLE_MS = 2_000
/** The length of one idle CPU sample. A broker visits every partition for retention once in this time. */
const IDLE_WINDOW_MS = 10_000

/** Collects the samples of several figures for each executable, and formats their medians. */
class Figures {
  readonly #samples = new Map<string, number[][]>()

  /** Adds a sample. `executable` is 0 for the executable under test and 1 for the one beside it. */
  add(figure: string, executable: number, value: number): void {
    const byExecutable = this.#samples.getOrInsertComputed(figure, () => [])
    byExecutable[executable] = [...(byExecutable[executable] ?? []), value]
  }

  format(): string[] {
    return Array.from(this.#samples, ([figure, byExecutable]) => {
      const [own, other] = byExecutable.map((values) => values.toSorted((a, b) => a - b)[values.length >> 1])
      const comparison = other === undefined ? '' : `, beside ${other.toFixed(1)}, ratio ${(own / other).toFixed(2)}`
      return `${figure}: ${own.toFixed(1)}${comparison}`
    })
  }
}

function listExecutables({ beside }: StartupBenchOptions): string[] {
  return beside === undefined ? [binaryPath()] : [binaryPath(), beside]
}

/** Starts a broker, and records the time and the CPU time until it is ready. */
async function measureStart(
  figures: Figures,
  name: string,
  executable: number,
  binary: string,
  data: string,
): Promise<BrokerProcess> {
  const startMs = performance.now()
  const broker = await startBroker(data, [], { binary, readyMs: READY_TIMEOUT_MS })
  figures.add(`${name}, ms`, executable, performance.now() - startMs)
  figures.add(`${name}, CPU ms`, executable, cpuSeconds(broker.pid) * 1_000)
  return broker
}

async function measureTopicListMs(binary: string, broker: BrokerProcess): Promise<number> {
  const pinned = Bun.which('taskset') === null ? [] : ['taskset', '-c', String(SERVER_CORE)]
  const startMs = performance.now()
  const command = Bun.spawn([...pinned, binary, 'topic', 'list', '--server', broker.url], {
    stdout: 'ignore',
    stderr: 'ignore',
  })
  if ((await command.exited) !== 0) throw new Error(`${binary} topic list exited with code ${command.exitCode}`)
  return performance.now() - startMs
}

/** Measures the restart of a broker that has one topic, its idle memory, and `naru topic list` against it. */
export async function benchStartup(_short: boolean, options: StartupBenchOptions): Promise<string[]> {
  const scratch = createScratchFolder('bench')
  const figures = new Figures()
  try {
    // Round -1 creates the data folders and warms the page cache, so its samples are discarded.
    for (let round = -1; round < options.rounds; round++) {
      const samples = round < 0 ? new Figures() : figures
      for (const [i, binary] of listExecutables(options).entries()) {
        const broker = await measureStart(samples, 'start to ready', i, binary, join(scratch.folder, String(i)))
        try {
          if (round < 0) await broker.call('PUT', '/v1/topics/one', { partitions: 1 })
          else await Bun.sleep(MEMORY_SETTLE_MS)
          samples.add('idle RSS, MiB', i, rssBytes(broker.pid) / MIB)
          samples.add('naru topic list, ms', i, await measureTopicListMs(binary, broker))
        } finally {
          await broker.stop()
        }
      }
    }
    return figures.format()
  } finally {
    scratch.remove()
  }
}

/** Creates a data folder with `partitions` partitions that contain one record each. */
async function createPartitions(binary: string, data: string, partitions: number): Promise<void> {
  const broker = await startBroker(data, [], { binary })
  try {
    for (let topic = 0; topic < partitions / PARTITIONS_PER_TOPIC; topic++) {
      await broker.call('PUT', `/v1/topics/t${topic}`, { partitions: PARTITIONS_PER_TOPIC })
      const produce = (_: unknown, partition: number): Promise<unknown> =>
        broker.call('POST', `/v1/topics/t${topic}/partitions/${partition}/records`, { records: [{ value: 'x' }] })
      await Promise.all(Array.from({ length: PARTITIONS_PER_TOPIC }, produce))
    }
  } finally {
    await broker.stop(READY_TIMEOUT_MS)
  }
}

/**
 * Measures the restart of a broker with many partitions after a clean stop, and then its idle CPU usage. The first
 * window after the start is reported separately, because it includes work that a broker does only once.
 */
export async function benchManyPartitionsRestart(short: boolean, options: StartupBenchOptions): Promise<string[]> {
  const partitions = short ? 1_000 : 10_000
  const executables = listExecutables(options)
  const scratch = createScratchFolder('bench')
  const figures = new Figures()
  const brokers: BrokerProcess[] = []
  const measureIdle = async (figure: string, i: number): Promise<void> => {
    const before = processCpuSeconds(brokers[i].pid)
    await Bun.sleep(IDLE_WINDOW_MS)
    const share = (processCpuSeconds(brokers[i].pid) - before) / (IDLE_WINDOW_MS / 1_000)
    figures.add(`${figure}, % of a core`, i, share * 100)
  }
  try {
    const folders = executables.map((_, i) => join(scratch.folder, String(i)))
    await Promise.all(executables.map((binary, i) => createPartitions(binary, folders[i], partitions)))
    const start = (i: number, samples: Figures): Promise<BrokerProcess> =>
      measureStart(samples, `restart with ${partitions} partitions`, i, executables[i], folders[i])
    for (let round = 0; round < options.rounds; round++) {
      for (const i of executables.keys()) await (await start(i, figures)).stop(READY_TIMEOUT_MS)
    }
    // The idle brokers run concurrently to save time. Only their own CPU time is counted.
    const observeIdle = async (i: number): Promise<void> => {
      brokers[i] = await start(i, new Figures())
      await measureIdle('idle CPU in the first 10 s', i)
      for (let round = 0; round < options.rounds; round++) await measureIdle('idle CPU', i)
      figures.add('idle RSS, MiB', i, rssBytes(brokers[i].pid) / MIB)
    }
    await Promise.all(executables.map((_, i) => observeIdle(i)))
    return figures.format()
  } finally {
    await Promise.all(brokers.map((broker) => broker.kill()))
    scratch.remove()
  }
}
