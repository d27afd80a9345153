// Writes to every partition of a topic and works on its queues with default clients that know all brokers. Records when
// each made progress, and checks afterwards that no record was lost, repeated or reordered.

import { expect } from 'bun:test'
import { Producer, Worker } from '../../src/client/index.ts'
import { pollUntilTrue } from '../support/broker-process.ts'
import type { ClusterProcesses } from '../support/cluster.ts'

export const PARTITIONS = [0, 1, 2]
/** Several queues, so that their coordinators are on different brokers. */
const QUEUES = ['a', 'b', 'c', 'd', 'e', 'f']
const WRITE_INTERVAL_MS = 100

export class CheckedTraffic {
  readonly #cluster: ClusterProcesses
  readonly #reader: number
  /** The latency of each acknowledged write, by partition. The value of a record is its index in the list. */
  readonly #latenciesMs = PARTITIONS.map((): number[] => [])
  readonly #processed = QUEUES.map(() => new Set<string>())
  readonly #progressMs = new Map<string, number[]>()
  readonly #writing: Promise<unknown>
  readonly #cleanups = new AsyncDisposableStack()
  #isStopped = false

  /** Creates the topic `jobs`, and the topic `plain` for other writes. `reader` is a broker that stays healthy. */
  static async start(cluster: ClusterProcesses, reader: number): Promise<CheckedTraffic> {
    const broker = cluster.broker(reader)
    for (const topic of ['jobs', 'plain'])
      await broker.call('PUT', `/v1/topics/${topic}`, { partitions: PARTITIONS.length })
    for (const queue of QUEUES) await broker.call('PUT', `/v1/topics/jobs/queues/${queue}`, {})
    return new CheckedTraffic(cluster, reader)
  }

  private constructor(cluster: ClusterProcesses, reader: number) {
    this.#cluster = cluster
    this.#reader = reader
    const brokersFrom = (first: number): string[] =>
      cluster.up.map((_, i) => cluster.urlOf(((first + i) % cluster.up.length) + 1))
    this.#writing = Promise.all(PARTITIONS.map((partition) => this.#write(brokersFrom(partition), partition)))
    for (const [i, queue] of QUEUES.entries()) {
      const progressMs = this.#progressMs.getOrInsert(`queue ${queue}`, [])
      const worker = new Worker<number>({ brokers: brokersFrom(i), topic: 'jobs', queue, concurrency: 50 })
      const working = worker.run(({ partition, value }) => {
        this.#processed[i].add(`${partition}/${value}`)
        progressMs.push(performance.now())
      })
      this.#cleanups.defer(() => worker.close().then(() => working))
    }
  }

  async #write(brokers: string[], partition: number): Promise<void> {
    await using producer = new Producer({ brokers })
    const progressMs = this.#progressMs.getOrInsert(`partition ${partition}`, [])
    for (let value = 0; !this.#isStopped; value++) {
      const sentMs = performance.now()
      await producer.send('jobs', { partition, value })
      this.#latenciesMs[partition].push(performance.now() - sentMs)
      progressMs.push(performance.now())
      await Bun.sleep(WRITE_INTERVAL_MS)
    }
  }

  /** Returns the longest time without progress since `fromMs`, for each partition and queue. */
  longestGapsMs(fromMs: number): Record<string, number> {
    const gaps = [...this.#progressMs].map(([name, all]) => {
      const times = [fromMs, ...all.filter((ms) => ms > fromMs), performance.now()]
      return [name, Math.round(Math.max(...times.slice(1).map((ms, i) => ms - times[i])))] as const
    })
    return Object.fromEntries(gaps)
  }

  /** Resolves to the median write latency of each partition during the next `ms`. */
  async measureMediansMs(ms: number): Promise<number[]> {
    const counts = this.#latenciesMs.map(({ length }) => length)
    await Bun.sleep(ms)
    return this.#latenciesMs.map((all, partition) => {
      const sorted = all.slice(counts[partition]).sort((a, b) => a - b)
      return Math.round(sorted[sorted.length >> 1])
    })
  }

  /** Stops writing. Each partition must hold exactly the acknowledged records, and each queue must deliver them. */
  async checkHistory(): Promise<void> {
    this.#isStopped = true
    await this.#writing
    for (const partition of PARTITIONS) {
      const path = `/v1/topics/jobs/partitions/${partition}/records?from=earliest&limit=10000`
      const { records } = await this.#cluster.broker(this.#reader).call<{ records: { value: number }[] }>('GET', path)
      expect(records.map(({ value }) => value)).toEqual([...this.#latenciesMs[partition].keys()])
    }
    const total = this.#latenciesMs.flat().length
    await pollUntilTrue(Date.now() + 60_000, async () => this.#processed.every(({ size }) => size === total))
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isStopped = true
    await Promise.all([this.#writing, this.#cleanups.disposeAsync()])
  }
}
