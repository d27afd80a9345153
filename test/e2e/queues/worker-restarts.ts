// Restarts workers on a busy queue that allows one attempt per job. A job that is lost during a shutdown becomes dead,
// and a job that is released after it ran is executed twice.

import { appendFileSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Worker } from '../../../src/client/index.ts'
import { binaryPath, type BrokerProcess, pollUntilTrue } from '../../support/broker-process.ts'

const WAIT_TIMEOUT_MS = 60_000
const TOPIC = 'restarts'
const QUEUE_PATH = `/v1/topics/${TOPIC}/queues/q`
/** The queue is refilled to this many jobs before each worker starts. */
const BACKLOG = 300
const STOP_METHODS = ['close', 'SIGTERM', 'Ctrl-C'] as const

export interface RestartReport {
  readonly produced: number
  readonly dead: number
  readonly neverRan: number
  readonly ranTwice: number
  /** The number of restarts after which a job was still leased. */
  readonly restartsWithLeases: number
}

/** Stops `restarts` workers in turn with `close()`, SIGTERM and Ctrl-C, then drains the queue and counts the runs. */
export async function restartWorkers(broker: BrokerProcess, folder: string, restarts: number): Promise<RestartReport> {
  const log = join(folder, 'restarts.log')
  writeFileSync(log, '')
  const readRuns = (): string[] => readFileSync(log, 'utf8').split('\n').slice(0, -1)
  const fetchCounts = (): Promise<{ leased: number; dead: number; ready: number; backlog: number }> =>
    broker.call('GET', QUEUE_PATH)
  const startInProcess = (): (() => Promise<void>) => {
    const worker = new Worker<number>({ brokers: broker.url, topic: TOPIC, queue: 'q', concurrency: 8 })
    const running = worker.run(async ({ value }) => {
      await Bun.sleep(value % 4)
      appendFileSync(log, `${value}\n`)
    })
    return () => worker.close().then(() => running)
  }
  const startCommand = (method: 'SIGTERM' | 'Ctrl-C'): (() => Promise<void>) => {
    const flags = ['--server', broker.url, '--queue', 'q', '--concurrency', '4']
    const argv = [binaryPath(), 'work', TOPIC, ...flags, '--', 'sh', '-c', 'read n; echo $n >> "$0"', log]
    const child = Bun.spawn(argv, { stdio: ['ignore', 'ignore', 'inherit'], detached: true, timeout: WAIT_TIMEOUT_MS })
    return async () => {
      // A terminal sends Ctrl-C to the entire process group.
      if (method === 'Ctrl-C') process.kill(-child.pid, 'SIGINT')
      else child.kill('SIGTERM')
      if ((await child.exited) !== 0) throw new Error(`naru work exited with code ${child.exitCode} after ${method}`)
    }
  }

  await broker.call('PUT', `/v1/topics/${TOPIC}`, { partitions: 3 })
  await broker.call('PUT', QUEUE_PATH, { attemptsMax: 1 })
  let produced = 0
  let restartsWithLeases = 0
  for (let round = 0; round < restarts; round++) {
    const ranBefore = readRuns().length
    const records = Array.from({ length: BACKLOG + ranBefore - produced }, () => ({ value: produced++ }))
    await broker.call('POST', `/v1/topics/${TOPIC}/records`, { records })
    const method = STOP_METHODS[round % STOP_METHODS.length]
    const stop = method === 'close' ? startInProcess() : startCommand(method)
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => readRuns().length > ranBefore)
    // Vary the moment of the stop relative to the worker's requests.
    await Bun.sleep(round % 7)
    await stop()
    if ((await fetchCounts()).leased > 0) restartsWithLeases++
  }

  const stop = startInProcess()
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
    const { backlog, ready, leased } = await fetchCounts()
    return backlog + ready + leased === 0
  })
  await stop()
  const runs = readRuns()
  const distinct = new Set(runs).size
  const { dead } = await fetchCounts()
  return { produced, dead, neverRan: produced - distinct, ranTwice: runs.length - distinct, restartsWithLeases }
}
