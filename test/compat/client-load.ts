// Generates traffic for a rolling upgrade with the TypeScript client: WebSocket readers, batches with final jobs, and
// erasures. The client handles every retry itself, so any error or repeat fails the test.

import { expect } from 'bun:test'
import { Admin, Consumer, type ConsumerOptions, Producer, Worker } from '../../src/client/index.ts'
import { type BrokerProcess, pollUntilTrue } from '../support/broker-process.ts'
import { RETRY_MS, WITHIN_MS } from './mixed-load.ts'

export const CLIENT_TOPICS = ['people', 'parts'] as const
const QUEUE = { topic: 'parts', queue: 'work' }
/** The job that keeps its batch open, and its lease, from before the first restart until the load stops. */
const LONG_JOB = 'long.0'
/** An erasure takes about a minute. */
const ERASURE_MS_MAX = 200_000

export class ClientLoad {
  rounds = 0
  readonly #brokers: string[]
  readonly #producer: Producer<string>
  readonly #admin: Admin
  readonly #worker: Worker<string>
  readonly #consumers: Consumer<string>[] = []
  readonly #reads: string[][] = []
  readonly #runs: string[] = []
  readonly #expectedRuns: string[] = []
  readonly #erasureIds: string[] = []
  readonly #errors: unknown[] = []
  readonly #stopping = Promise.withResolvers<void>()
  #isStopping = false

  constructor(brokers: string[]) {
    this.#brokers = brokers
    const options = { brokers, onWarning: () => {} }
    this.#producer = new Producer(options)
    this.#admin = new Admin(options)
    this.#worker = new Worker({ ...options, ...QUEUE, concurrency: 8, onFailed: (error) => this.#errors.push(error) })
  }

  static async setUp(broker: BrokerProcess): Promise<void> {
    await broker.setUp('PUT', `/v1/topics/${QUEUE.topic}/queues/${QUEUE.queue}`, { results: 'parts.results' })
  }

  async run(): Promise<void> {
    for (const options of [{}, { group: 'readers' }]) this.#read(options)
    this.#worker
      .run(async ({ value, attempt, batch }) => {
        const results = batch?.map((job) => (job.status === 'completed' ? job.value : job.status))
        this.#runs.push(describeRun(value, attempt, results))
        if (value === LONG_JOB) await this.#stopping.promise
        return value
      })
      .catch((error) => this.#errors.push(error))
    await this.#sendBatch('long')
    while (!this.#isStopping) {
      const value = `kept-${this.rounds}`
      await Promise.all([this.#producer.send('people', { key: value, value }), this.#sendBatch(`b${this.rounds}`)])
      this.rounds++
      await Bun.sleep(RETRY_MS)
    }
  }

  /** Writes a record, and starts its erasure among the records that the readers follow. */
  async beginErasure(): Promise<void> {
    const key = `erased-${this.#erasureIds.length}`
    await this.#producer.send('people', { key, value: key })
    this.#erasureIds.push((await this.#admin.eraseKeys('people', { keys: [key] })).id)
  }

  stop(): void {
    this.#isStopping = true
    this.#stopping.resolve()
  }

  async countPendingErasures(): Promise<number> {
    return (await this.#admin.listErasures('people')).filter(({ state }) => state === 'pending').length
  }

  /** Asserts that each job has run once, each final job with all results, and that each reader got each record once. */
  async expectDelivered(): Promise<void> {
    await pollUntilTrue(
      Date.now() + WITHIN_MS,
      () => this.#runs.length >= this.#expectedRuns.length && this.#reads.every(({ length }) => length >= this.rounds),
    ).catch(() => {})
    expect(this.#errors).toEqual([])
    expect(this.#runs.toSorted()).toEqual(this.#expectedRuns.toSorted())
    for (const values of this.#reads) expect(values.toSorted()).toEqual(this.#kept)
  }

  /** Asserts that every erasure completes, and that `read` then returns exactly the other records. */
  async expectErased(read: (topic: string) => Promise<string[]>): Promise<void> {
    const list = () => this.#admin.listErasures('people')
    const unfinished = async () => (await list()).filter(({ state }) => state !== 'complete')
    await pollUntilTrue(Date.now() + ERASURE_MS_MAX, async () => (await unfinished()).length === 0, 1_000).catch(
      () => {},
    )
    expect(await unfinished()).toEqual([])
    expect((await list()).map(({ id }) => id).sort()).toEqual(this.#erasureIds.toSorted())
    expect(await read('people')).toEqual(this.#kept)
  }

  async close(): Promise<void> {
    const closing = [this.#worker.close({ timeoutMs: 0 }), ...this.#consumers.map((consumer) => consumer.close())]
    await Promise.allSettled([...closing, this.#producer.close()])
  }

  get #kept(): string[] {
    return Array.from({ length: this.rounds }, (_, round) => `kept-${round}`).sort()
  }

  #read(options: Partial<ConsumerOptions<string>>): void {
    const reading = { topics: 'people', from: 'earliest', transports: ['websocket'], onWarning: () => {} } as const
    const consumer = new Consumer<string>({ brokers: this.#brokers, ...reading, ...options })
    const values: string[] = []
    this.#consumers.push(consumer)
    this.#reads.push(values)
    void (async () => {
      for await (const { value } of consumer) if (!value.startsWith('erased')) values.push(value)
    })().catch((error) => this.#errors.push(error))
  }

  async #sendBatch(id: string): Promise<void> {
    const values = [`${id}.0`, `${id}.1`]
    const jobs = values.map((value) => ({ value }))
    await this.#producer.sendBatchWithFinal({ ...QUEUE, id, jobs, final: { value: id } })
    this.#expectedRuns.push(...values.map((value) => describeRun(value, 1)), describeRun(id, 1, values))
  }
}

function describeRun(value: string, attempt: number, results: readonly unknown[] = []): string {
  return `${value}, attempt ${attempt}, results [${results.join()}]`
}
