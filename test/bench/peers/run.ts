// The state of one comparison: its options, the running deployments and the results so far.

import { Deployment } from './deployment.ts'
import type { ToolPaths } from './install.ts'
import type { Metric, Results } from './results.ts'
import type { Durability, Protocol, System } from './systems.ts'
import { BenchTopic } from './topic.ts'

export interface RunOptions {
  readonly tools: ToolPaths
  readonly naru: System
  readonly beside: System | null
  readonly peers: readonly System[]
  readonly dataFolder: string
  readonly rounds: number
  readonly peerFailoverRounds: number
  readonly seconds: number
  readonly warmupSeconds: number
}

/** One column of a measurement. */
export interface Contender {
  readonly name: string
  /** Overrides the number of rounds. */
  readonly rounds?: number
}

/** The warm-up time of each runtime relative to `--warmup`. NATS and Redis are compiled ahead of time. */
const WARMUP_SHARES: Record<Protocol, number> = { kafka: 1, naru: 0.2, nats: 0, redis: 0 }

export class ComparisonRun {
  readonly options: RunOptions
  readonly results: Results
  readonly #deployments = new Map<string, Promise<Deployment>>()

  constructor(options: RunOptions, results: Results) {
    this.options = options
    this.results = results
  }

  /** Returns Naru followed by those of `others` that take part in this run. */
  select(...others: (Protocol | 'beside')[]): System[] {
    const { naru, beside, peers } = this.options
    const besides = beside !== null && others.includes('beside') ? [beside] : []
    return [naru, ...besides, ...peers.filter(({ protocol }) => others.includes(protocol))]
  }

  /** Returns a deployment of `size` servers. It is started on first use, and runs until {@link stopDeployments}. */
  deploy(system: System, size: number, durability: Durability): Promise<Deployment> {
    const key = `${system.name} ${size} ${system.hasTopicDurability || durability}`
    if (!this.#deployments.has(key)) {
      this.#deployments.set(key, Deployment.launch(system, size, durability, this.options.dataFolder))
    }
    return this.#deployments.get(key)!
  }

  async createTopic(system: System, size: number, durability: Durability): Promise<BenchTopic> {
    return BenchTopic.create(this.options, await this.deploy(system, size, durability), { durability })
  }

  /** Runs `load` once for each system that has a just-in-time compiler, with the time that it should take. */
  async warmUp(systems: readonly System[], load: (system: System, seconds: number) => Promise<unknown>): Promise<void> {
    for (const system of systems) {
      const seconds = this.options.warmupSeconds * WARMUP_SHARES[system.protocol]
      if (seconds > 0) await this.#reportFailure(`${system.name}, warm-up`, () => load(system, seconds))
    }
  }

  /**
   * Measures every contender once in each round, and rotates their order between rounds. `measure` returns one value
   * for each metric. A contender that fails is reported, and is left out of the remaining rounds.
   */
  async interleave<Item extends Contender>(
    metrics: readonly Metric[],
    contenders: readonly Item[],
    measure: (contender: Item) => Promise<number[]>,
  ): Promise<void> {
    const rows = metrics.map((metric) => ({
      ...metric,
      samples: Object.fromEntries(contenders.map(({ name }): [string, number[]] => [name, []])),
    }))
    this.results.rows.push(...rows)
    const failed = new Set<Item>()
    for (let round = 0; round < this.options.rounds; round++) {
      for (const contender of contenders.map((_, index) => contenders[(index + round) % contenders.length])) {
        if (failed.has(contender) || round >= (contender.rounds ?? Infinity)) continue
        const subject = `${metrics[0].label}, ${contender.name}, round ${round + 1}`
        const isDone = await this.#reportFailure(subject, async () => {
          const values = await measure(contender)
          for (const [index, value] of values.entries()) rows[index].samples[contender.name].push(value)
          console.error(`${subject}: ${values.map((value) => Number(value.toPrecision(3))).join(', ')}`)
        })
        if (!isDone) failed.add(contender)
      }
    }
  }

  async stopDeployments(): Promise<void> {
    const deployments = await Promise.allSettled(this.#deployments.values())
    this.#deployments.clear()
    for (const result of deployments) if (result.status === 'fulfilled') await result.value.stop('SIGKILL')
  }

  /** Runs `action` and returns whether it succeeded. An error is added to the results. */
  async #reportFailure(subject: string, action: () => Promise<unknown>): Promise<boolean> {
    try {
      await action()
      return true
    } catch (error) {
      this.results.failures.push(`${subject}: ${String(error)}`)
      console.error(`${subject} failed: ${String(error)}`)
      return false
    }
  }
}
