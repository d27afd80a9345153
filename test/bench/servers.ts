// The two servers side by side on core 0: the broker under test and the floors it is measured against. Beside starting
// them, what can be read of a running one: processor time, memory, and the broker's own metrics.

import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { BrokerProcess } from '../support/broker-process.ts'

export const SERVER_CORE = 0

export interface Server {
  readonly port: number
  readonly pid: number
}

export interface Floors extends Server {
  readonly trivialPort: number
  stop(): Promise<void>
}

/** `folder` is on the disk that is measured. A follower has a file of its own, and stays on the core of the load. */
export async function startFloors(folder: string, follower = ''): Promise<Floors> {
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

/** Every thread of a process that runs already. */
export function pin({ pid }: Pick<Server, 'pid'>, core: number): void {
  if (Bun.which('taskset') !== null)
    Bun.spawnSync(['taskset', '--all-tasks', '--cpu-list', '--pid', `${core}`, `${pid}`])
}

/** Of Linux, for what /proc tells. */
const TICKS_PER_SECOND = 100

/**
 * Processor time of the process so far, threads that have ended too, in steps of 10 ms. For long spans: what little an idle process takes is
 * less than what a thread that ends takes out of `cpuSeconds`.
 */
export function cpuSecondsOfAll(pid: number): number {
  const [, , , , , , , , , , , user, system] = procFile(pid, 'stat').split(') ').at(-1)!.split(' ')
  return (Number(user) + Number(system)) / TICKS_PER_SECOND
}

/** Processor time so far of the threads that the process has now. NaN where /proc is not. */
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

const SCRAPE_AGAIN_MS = 50
/** How many pages a broker had written when it was last scraped. */
const lastWritten = new WeakMap<Server, number>()

/** Metrics by name with labels, as scraped. */
export class Metrics {
  readonly #text: string

  private constructor(text: string) {
    this.#text = text
  }

  /** A broker shows the same page for a second: this one is newer than the last that was scraped here. */
  static async scrape(server: Server): Promise<Metrics> {
    for (;;) {
      const response = await fetch(`http://127.0.0.1:${server.port}/metrics`)
      const page = new Metrics(await response.text())
      const written = page.value('naru_metrics_scrape_seconds_count')
      // Brokers before there was a catalogue write every page anew.
      if (Number.isNaN(written) || written !== lastWritten.get(server)) {
        lastWritten.set(server, written)
        return page
      }
      await Bun.sleep(SCRAPE_AGAIN_MS)
    }
  }

  /** The sum of all series of that name; NaN when there is none. */
  value(name: string): number {
    let sum = Number.NaN
    for (const [, value] of this.#text.matchAll(new RegExp(`^${name}(?:\\{[^}]*\\})? (\\S+)`, 'gm'))) {
      sum = (Number.isNaN(sum) ? 0 : sum) + Number(value)
    }
    return sum
  }

  /** Mean of what a histogram took in between two scrapes. */
  static meanBetween(name: string, before: Metrics, after: Metrics): number {
    const count = after.value(`${name}_count`) - before.value(`${name}_count`)
    return (after.value(`${name}_sum`) - before.value(`${name}_sum`)) / count
  }

  /** Upper bound of the bucket in which that share of a histogram's observations between two scrapes lies. */
  static quantileBetween(name: string, share: number, before: Metrics, after: Metrics): number {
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
