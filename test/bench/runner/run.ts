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
  /** A folder on tmpfs, for the scenario that must exclude disk waits. */
  readonly memoryFolder: string
  readonly rounds: number
  /** The number of rounds of the latency and sustained rows, which take much longer than the others. */
  readonly longRounds: number
  readonly latencySamples: number
  readonly sustainedSeconds: number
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

/** The values that each contender returned in each round. */
export type Samples<Item> = ReadonlyMap<Item, readonly (readonly number[])[]>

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
  deploy(system: System, size: number, durability: Durability, folder = this.options.dataFolder): Promise<Deployment> {
    const key = `${system.name} ${size} ${system.hasTopicDurability || durability}`
    if (!this.#deployments.has(key)) {
      this.#deployments.set(key, Deployment.launch(system, size, durability, folder))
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

  /** Measures the contenders with {@link sample}, and adds one row for each metric. */
  async interleave<Item extends Contender>(
    metrics: readonly Metric[],
    contenders: readonly Item[],
    measure: (contender: Item) => Promise<number[]>,
  ): Promise<void> {
    const samples = await this.sample(metrics[0].label, contenders, measure)
    this.addRows(metrics, samples, contenders, ({ name }) => name)
  }

  /**
   * Measures every contender once in each round, and rotates their order between rounds. A contender that fails is
   * reported, and is left out of the remaining rounds.
   */
  async sample<Item extends Contender>(
    label: string,
    contenders: readonly Item[],
    measure: (contender: Item) => Promise<number[]>,
  ): Promise<Samples<Item>> {
    const samples = new Map(contenders.map((contender): [Item, number[][]] => [contender, []]))
    const roundsOf = ({ rounds }: Item): number => rounds ?? this.options.rounds
    for (let round = 0; round < Math.max(...contenders.map(roundsOf)); round++) {
      for (const contender of contenders.map((_, index) => contenders[(index + round) % contenders.length])) {
        if (samples.get(contender)!.length < round || round >= roundsOf(contender)) continue
        const subject = `${label}, ${contender.name}, round ${round + 1}`
        await this.#reportFailure(subject, async () => {
          const values = await measure(contender)
          samples.get(contender)!.push(values)
          console.error(`${subject}: ${values.map((value) => Number(value.toPrecision(3))).join(', ')}`)
        })
      }
    }
    return samples
  }

  /** Adds one row for each metric, with a column for each of `contenders`. The metrics are in the order of the values. */
  addRows<Item>(
    metrics: readonly Metric[],
    samples: Samples<Item>,
    contenders: readonly Item[],
    titleOf: (contender: Item) => string,
  ): void {
    for (const [index, metric] of metrics.entries()) {
      const columns = contenders.map((one) => [titleOf(one), samples.get(one)!.map((values) => values[index])] as const)
      this.results.rows.push({ ...metric, samples: Object.fromEntries(columns) })
    }
  }

  /** Adds a row for each figure of a single measurement. The keys of `figures` are the units. */
  addFigures(section: string, label: string, figures: Readonly<Record<string, number>>): void {
    for (const [unit, value] of Object.entries(figures)) {
      const better = unit.endsWith('/s') ? 'higher' : 'lower'
      this.results.rows.push({ section, label, unit, better, isCharted: false, samples: { Result: [value] } })
    }
  }

  async stopDeployments(): Promise<void> {
    const deployments = await Promise.allSettled(this.#deployments.values())
    this.#deployments.clear()
    for (const result of deployments) if (result.status === 'fulfilled') await result.value.stop('SIGKILL')
  }

  /** Runs `action`, and adds its error to the results. */
  async #reportFailure(subject: string, action: () => Promise<unknown>): Promise<void> {
    try {
      await action()
    } catch (error) {
      this.results.failures.push(`${subject}: ${String(error)}`)
      console.error(`${subject} failed: ${String(error)}`)
    }
  }
}
