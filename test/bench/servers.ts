// Starts a broker for a scenario that measures only Naru, and reads its CPU time, memory usage and metrics.

import { mkdtempSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { BrokerProcess } from '../support/broker-process.ts'
import type { ComparisonRun } from './runner/run.ts'

export const SERVER_CORE = 0

export interface BenchServer {
  readonly port: number
  readonly pid: number
}

/** Runs `measure` with a new broker on core 0. `restart` kills the broker if it still runs, and starts it again. */
export async function withBroker<Result>(
  { options }: ComparisonRun,
  measure: (broker: BrokerProcess, restart: () => Promise<BrokerProcess>) => Promise<Result>,
  flags: readonly string[] = [],
): Promise<Result> {
  const settings = { data: mkdtempSync(join(options.dataFolder, 'naru-')), flags, core: SERVER_CORE, readyMs: 120_000 }
  let broker = await BrokerProcess.start(settings)
  try {
    return await measure(broker, async () => {
      await broker.kill()
      return (broker = await BrokerProcess.start(settings))
    })
  } finally {
    await broker.kill()
  }
}

/** Pins all threads of a running process to `core`. */
export function pinToCore({ pid }: Pick<BenchServer, 'pid'>, core: number): void {
  if (Bun.which('taskset') !== null)
    Bun.spawnSync(['taskset', '--all-tasks', '--cpu-list', '--pid', `${core}`, `${pid}`])
}

/** The clock tick rate that Linux uses for CPU times in /proc. */
const TICKS_PER_SECOND = 100

/**
 * Returns the process's total CPU time, including exited threads, at 10 ms resolution. Use it for long intervals,
 * because an idle process uses less CPU time than `cpuSeconds` loses when a thread exits.
 */
export function processCpuSeconds(pid: number): number {
  const [, , , , , , , , , , , user, system] = procFile(pid, 'stat').split(') ').at(-1)!.split(' ')
  return (Number(user) + Number(system)) / TICKS_PER_SECOND
}

/** Returns the total CPU time of the process's live threads, or NaN if /proc is unavailable. */
export function cpuSeconds(pid: number): number {
  let nanoseconds = 0
  for (const thread of threadsOf(pid)) nanoseconds += Number(procFile(pid, `task/${thread}/schedstat`).split(' ')[0])
  return nanoseconds === 0 ? Number.NaN : nanoseconds / 1e9
}

function threadsOf(pid: number): string[] {
  try {
    return readdirSync(`/proc/${pid}/task`)
  } catch {
    return []
  }
}

export function rssBytes(pid: number): number {
  return Number(/VmRSS:\s+(\d+)/.exec(procFile(pid, 'status'))?.[1]) * 1024
}

function procFile(pid: number, name: string): string {
  try {
    return readFileSync(`/proc/${pid}/${name}`, 'utf8')
  } catch {
    return ''
  }
}

/** Returns the value of a metric that has one series. The broker caches its metrics for a second. */
export async function readMetric({ url }: BrokerProcess, name: string): Promise<number> {
  const page = await (await fetch(`${url}/metrics`)).text()
  return Number(new RegExp(`^${name}(?:\\{[^}]*\\})? (\\S+)`, 'm').exec(page)?.[1])
}
