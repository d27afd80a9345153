// The additions that make a chaos run an endurance run: a workload for every feature, two backups, and a check that
// the memory and the open descriptors of a broker stay flat. One broker is never killed, because a restart would hide a
// leak.

import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { type BrokerProcess, runCliCombined } from '../../support/broker-process.ts'
import type { ChaosCluster } from './chaos-cluster.ts'
import { FeatureLoad } from './feature-load.ts'
import { networkFaults } from './network-faults.ts'

export const ENDURANCE_FAULT_KINDS = ['kill', 'pause', 'trim', ...networkFaults.map(({ kind }) => kind)]
/** The broker that is never killed. */
export const SURVIVOR = 1

const SAMPLE_INTERVAL_MS = 5_000
/** The times of the backups, as fractions of the run. */
const BACKUP_TIMES = [0.25, 0.6]
/** A fault can interrupt a backup, which then exits with this code and is run again. */
const UNAVAILABLE_EXIT_CODE = 5
const BACKUP_ATTEMPTS_MAX = 20
/** The allowed growth of each level from the second third of the run to the last, as a factor and a constant. */
const GROWTH_MAX = { residentMib: [1.05, 0], descriptors: [1, 8] } as const
/** Memory is compared at its troughs, because garbage can wait many minutes for a full collection. */
const LEVELS = { residentMib: troughOf, descriptors: medianOf }

type Usage = Record<keyof typeof GROWTH_MAX, number>

/** Returns the flags that the features need on every broker. */
export function enduranceFlags(folder: string): string[] {
  return ['--archive', `file://${join(folder, 'archive')}`, '--push-allow', '127.0.0.1']
}

export class Endurance {
  readonly #stage: ChaosCluster
  readonly #runMs: number
  readonly #report: (line: string) => void
  readonly #features: FeatureLoad
  /** The samples of each third of the run. */
  readonly #thirds: Usage[][] = [[], [], []]
  #sampler: Timer | undefined
  #backups: Promise<void> = Promise.resolve()
  #failure: Error | null = null

  constructor(stage: ChaosCluster, seconds: number, report: (line: string) => void) {
    this.#stage = stage
    this.#runMs = seconds * 1_000
    this.#report = report
    this.#features = new FeatureLoad(stage)
  }

  get failure(): Error | null {
    return this.#failure ?? this.#features.failure
  }

  async start(): Promise<void> {
    await this.#features.start()
    const startMs = Date.now()
    this.#sampler = setInterval(() => void this.#sample(startMs), SAMPLE_INTERVAL_MS).unref()
    this.#backups = this.#backUp(startMs).catch((error: unknown) => void (this.#failure = error as Error))
  }

  async #sample(startMs: number): Promise<void> {
    const { process } = this.#stage.stand(SURVIVOR)
    // A paused broker does not respond.
    const usage = process === null ? null : await measureUsage(process).catch(() => null)
    if (usage !== null) this.#thirds[Math.floor((3 * (Date.now() - startMs)) / this.#runMs)]?.push(usage)
  }

  async #backUp(startMs: number): Promise<void> {
    const location = join(this.#stage.folder, 'backup')
    for (const share of BACKUP_TIMES) {
      await Bun.sleep(Math.max(0, startMs + share * this.#runMs - Date.now()))
      for (let attempt = 1; ; attempt++) {
        const { code, output } = await runCliCombined(
          'backup',
          'create',
          location,
          '--server',
          this.#stage.urlOf(SURVIVOR),
        )
        this.#report(`backup, attempt ${attempt}: ${output.trim()}`)
        if (code === 0) break
        if (code !== UNAVAILABLE_EXIT_CODE || attempt === BACKUP_ATTEMPTS_MAX) throw new Error(`backup: ${output}`)
      }
      const { code, output } = await runCliCombined('backup', 'verify', location)
      if (code !== 0) throw new Error(`backup verify: ${output}`)
    }
  }

  /** Stops the workload and checks its records and the backups. */
  async verify(): Promise<void> {
    clearInterval(this.#sampler)
    await this.#backups
    if (this.#failure !== null) throw this.#failure
    const count = await this.#features.verify()
    this.#report(`${count} acknowledged records of the feature workload; none is lost`)
  }

  /** Reports the usage in each third of the run, and returns the resources that have grown in the last. */
  findGrowth(): string[] {
    return (['residentMib', 'descriptors'] as const).flatMap((resource) => {
      const levels = this.#thirds.map((samples) => LEVELS[resource](samples.map((usage) => usage[resource])))
      const line = `${resource} of broker ${SURVIVOR}, level in each third: ${levels.join(', ')}`
      this.#report(line)
      const [factor, constant] = GROWTH_MAX[resource]
      return levels[2] <= levels[1] * factor + constant ? [] : `not flat: ${line}`
    })
  }
}

/** The memory excludes the cache of recent writes, which takes most of an hour to fill and would look like a leak. */
async function measureUsage({ pid, url }: BrokerProcess): Promise<Usage> {
  const metrics = await (await fetch(`${url}/metrics`, { signal: AbortSignal.timeout(SAMPLE_INTERVAL_MS) })).text()
  const cachedKib = Number(/^naru_budget_used_bytes\{pool="recent-writes"\} (\S+)/m.exec(metrics)![1]) / 1024
  const residentKib = Number(/VmRSS:\s*(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1])
  return {
    residentMib: Math.round((residentKib - cachedKib) / 1024),
    descriptors: readdirSync(`/proc/${pid}/fd`).length,
  }
}

function troughOf(values: readonly number[]): number {
  return values.toSorted((a, b) => a - b)[0]
}

function medianOf(values: readonly number[]): number {
  return values.toSorted((a, b) => a - b)[values.length >> 1]
}
