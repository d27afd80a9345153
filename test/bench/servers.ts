// Starts the broker under test and the baseline server, both on core 0, and reads a running server's CPU time, memory
// usage and metrics.

import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { BrokerProcess } from '../support/broker-process.ts'

export const SERVER_CORE = 0

export interface BenchServer {
  readonly port: number
  readonly pid: number
}

export interface BaselineServer extends BenchServer {
  readonly trivialPort: number
  stop(): Promise<void>
}

/**
 * Starts a baseline server. `folder` must be on the disk being measured. A follower uses its own file and stays on the
 * load generator's core.
 */
export async function startBaselineServer(folder: string, follower = ''): Promise<BaselineServer> {
  const pinned = Bun.which('taskset') === null || follower !== '' ? [] : ['taskset', '-c', String(SERVER_CORE)]
  const command = [
    ...pinned,
    process.execPath,
    join(import.meta.dir, 'floor-server.ts'),
    join(folder, `floor${follower}`),
  ]
  const child = Bun.spawn(command, { stdin: 'ignore', stdout: 'pipe', stderr: 'inherit' })
  let line = ''
  for await (const chunk of child.stdout) {
    line += new TextDecoder().decode(chunk)
    if (line.includes('\n')) break
  }
  const { port, trivialPort } = JSON.parse(line) as { port: number; trivialPort: number }
  const stop = async (): Promise<void> => {
    child.kill('SIGKILL')
    await child.exited
  }
  return { port, trivialPort, pid: child.pid, stop }
}

export function startBroker(
  data: string,
  flags: readonly string[] = [],
  { readyMs = 60_000, binary }: { readyMs?: number; binary?: string } = {},
): Promise<BrokerProcess> {
  const named = binary === undefined ? {} : { binary }
  return BrokerProcess.start({ data, flags, core: SERVER_CORE, readyMs, ...named })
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

const SCRAPE_RETRY_INTERVAL_MS = 50
/** The number of metrics pages that each broker had rendered at its last scrape. */
const lastWritten = new WeakMap<BenchServer, number>()

/** A scraped Prometheus metrics page. */
export class MetricsSnapshot {
  readonly #text: string

  private constructor(text: string) {
    this.#text = text
  }

  /**
   * Fetches a metrics page that is newer than the previous scrape. Retries if necessary, because the broker caches the
   * page for one second.
   */
  static async scrape(server: BenchServer): Promise<MetricsSnapshot> {
    for (;;) {
      const response = await fetch(`http://127.0.0.1:${server.port}/metrics`)
      const page = new MetricsSnapshot(await response.text())
      const written = page.value('naru_metrics_scrape_seconds_count')
      // Older brokers lack this metric and render a new page for every request.
      if (Number.isNaN(written) || written !== lastWritten.get(server)) {
        lastWritten.set(server, written)
        return page
      }
      await Bun.sleep(SCRAPE_RETRY_INTERVAL_MS)
    }
  }

  /** Returns the sum of all series with this name, or NaN if there are none. */
  value(name: string): number {
    let sum = Number.NaN
    for (const [, value] of this.#text.matchAll(new RegExp(`^${name}(?:\\{[^}]*\\})? (\\S+)`, 'gm'))) {
      sum = (Number.isNaN(sum) ? 0 : sum) + Number(value)
    }
    return sum
  }

  /** Returns the mean of a histogram's observations between two scrapes. */
  static meanBetween(name: string, before: MetricsSnapshot, after: MetricsSnapshot): number {
    const count = after.value(`${name}_count`) - before.value(`${name}_count`)
    return (after.value(`${name}_sum`) - before.value(`${name}_sum`)) / count
  }

  /**
   * Returns the upper bound of the histogram bucket that contains the quantile `share` of the observations between two
   * scrapes.
   */
  static quantileBetween(name: string, share: number, before: MetricsSnapshot, after: MetricsSnapshot): number {
    const earlier = before.#buckets(name)
    const buckets = [...after.#buckets(name)].map(
      ([bound, count]) => [bound, count - (earlier.get(bound) ?? 0)] as const,
    )
    const total = buckets.at(-1)?.[1] ?? 0
    return buckets.find(([, count]) => total > 0 && count >= total * share)?.[0] ?? Number.NaN
  }

  #buckets(name: string): Map<number, number> {
    const buckets = new Map<number, number>()
    for (const [, bound, count] of this.#text.matchAll(
      new RegExp(`^${name}_bucket\\{[^}]*le="([^"]+)"[^}]*\\} (\\S+)`, 'gm'),
    )) {
      buckets.set(bound === '+Inf' ? Number.POSITIVE_INFINITY : Number(bound), Number(count))
    }
    return buckets
  }
}
