// A light workload for the features that `ChaosWorkload` does not use: queues, push delivery, delayed records,
// recurring schedules, transactions, webhooks, compaction and the archive. Every acknowledged record must reach its
// destination.

import { pollUntilTrue } from '../../support/broker-process.ts'
import type { ChaosCluster } from './chaos-cluster.ts'

const JOBS = '/v1/topics/jobs'
const ARCHIVED = '/v1/topics/archived'
const COMPACTED = '/v1/topics/compacted'
const STEP_INTERVAL_MS = 500
const KEY_COUNT = 10
/** Makes the segments of the archived and the compacted topic roll about twice a minute. */
const PADDING = 'x'.repeat(1_000)
const SEGMENT_BYTES = 1 << 16
const REQUEST_RETRY_MS = 120_000
const DELIVERY_TIMEOUT_MS = 120_000

interface Value {
  readonly id: string
}

export class FeatureLoad {
  failure: Error | null = null
  readonly #stage: ChaosCluster
  readonly #endpoint: Bun.Server<undefined>
  /** The ids of the acknowledged records, by destination. */
  readonly #jobs: string[] = []
  readonly #archived: string[] = []
  readonly #latestByKey = new Map<string, string>()
  readonly #received = new Set<string>()
  readonly #pushed = new Set<string>()
  #isProducing = true
  #isReceiving = true
  #producing: Promise<void> = Promise.resolve()
  #receiving: Promise<void> = Promise.resolve()
  #turn = 0

  constructor(stage: ChaosCluster) {
    this.#stage = stage
    const fetch = async (request: Request): Promise<Response> => {
      for (const [, id] of (await request.text()).matchAll(/"id":"(\w+-\d+)"/g)) this.#pushed.add(id)
      return new Response()
    }
    this.#endpoint = Bun.serve({ hostname: '127.0.0.1', port: 0, fetch })
    this.#endpoint.unref()
  }

  async start(): Promise<void> {
    const stage = this.#stage
    await stage.call('PUT', JOBS, { partitions: 3 })
    await stage.call('PUT', `${JOBS}/queues/pulled`, { leaseMs: 5_000, attemptsMax: 100 })
    await stage.call('PUT', `${JOBS}/queues/pushed`, { attemptsMax: 100, push: { url: this.#endpoint.url.href } })
    await stage.call('PUT', ARCHIVED, { config: { archive: 'copy', retentionMs: 10_000, segmentBytes: SEGMENT_BYTES } })
    await stage.call('PUT', COMPACTED, { config: { cleanup: 'compact', segmentBytes: SEGMENT_BYTES } })
    await stage.call('PUT', '/v1/schedules/tick', {
      cron: '* * * * *',
      topic: 'jobs',
      record: { value: { id: 'tick' } },
    })
    const { url } = await stage.call<{ url: string }>('PUT', `${JOBS}/webhooks/in`, {})
    const fail = (error: unknown): void => void (this.failure ??= error as Error)
    this.#producing = this.#produce(url).catch(fail)
    this.#receiving = this.#receive().catch(fail)
  }

  async #produce(webhookPath: string): Promise<void> {
    while (this.#isProducing) {
      const n = this.#archived.length
      const [delayed, hooked, atomic, keyed] = ['delayed', 'hooked', 'atomic', 'keyed'].map((kind) => `${kind}-${n}`)
      const key = `k${n % KEY_COUNT}`
      const records = [
        { topic: 'jobs', value: { id: atomic } },
        { topic: 'archived', value: { id: atomic, PADDING } },
      ]
      await Promise.all([
        this.#send('POST', `${JOBS}/records?delay=2s`, { value: { id: delayed } }),
        this.#send('POST', webhookPath, { id: hooked }),
        this.#send('POST', '/v1/records', { records }, { 'idempotency-key': atomic }),
        this.#send(
          'POST',
          `${COMPACTED}/records`,
          { key, value: { id: keyed, PADDING } },
          { 'idempotency-key': keyed },
        ),
      ])
      this.#jobs.push(delayed, hooked, atomic)
      this.#archived.push(atomic)
      this.#latestByKey.set(key, keyed)
      await Bun.sleep(STEP_INTERVAL_MS)
    }
  }

  async #receive(): Promise<void> {
    const queue = `${JOBS}/queues/pulled`
    while (this.#isReceiving) {
      type Delivery = { records: { value: Value; receipt: string }[] }
      const { records } = await this.#send<Delivery>('POST', `${queue}/receive?limit=100&wait=1s`)
      for (const { value } of records) this.#received.add(value.id)
      // A failed acknowledgement only causes a redelivery.
      const receipts = records.map(({ receipt }) => receipt)
      if (receipts.length > 0) await this.#stage.ask(this.#nextBroker(), 'POST', `${queue}/ack`, { receipts })
      await Bun.sleep(STEP_INTERVAL_MS)
    }
  }

  /** Stops the workload and checks its results. Resolves to the number of acknowledged records. */
  async verify(): Promise<number> {
    this.#isProducing = false
    await this.#producing
    const missing = (ids: readonly string[], seen: ReadonlySet<string>): string[] => ids.filter((id) => !seen.has(id))
    const isDelivered = async (): Promise<boolean> =>
      this.#received.has('tick') &&
      [this.#received, this.#pushed].every((seen) => missing(this.#jobs, seen).length === 0)
    await pollUntilTrue(Date.now() + DELIVERY_TIMEOUT_MS, isDelivered, 200).catch(() => {})
    this.#isReceiving = false
    await this.#receiving
    await this.#endpoint.stop(true)
    if (this.failure !== null) throw this.failure
    const archived = new Set((await this.#readAll(ARCHIVED)).map(({ value }) => value.id))
    const latest = new Map((await this.#readAll(COMPACTED)).map(({ key, value }) => [key, value.id]))
    const lost = Object.entries({
      'the pulled queue': missing([...this.#jobs, 'tick'], this.#received),
      'the pushed queue': missing(this.#jobs, this.#pushed),
      'the archived topic': missing(this.#archived, archived),
      'the compacted topic': missing([...this.#latestByKey.values()], new Set(latest.values())),
    }).flatMap(([where, ids]) => (ids.length === 0 ? [] : `${where} lacks ${ids.slice(0, 20).join()} (${ids.length})`))
    if (lost.length > 0) throw new Error(lost.join('\n'))
    return this.#jobs.length + 2 * this.#archived.length
  }

  async #readAll(path: string): Promise<{ key?: string; value: Value }[]> {
    type Page = { records: { key?: string; value: Value }[]; cursor: string; caughtUp: boolean }
    const records: Page['records'] = []
    for (let place = 'from=earliest'; ;) {
      const page = await this.#send<Page>('GET', `${path}/records?${place}&limit=1000`)
      records.push(...page.records)
      if (page.caughtUp) return records
      place = `cursor=${page.cursor}`
    }
  }

  /** Sends a request to the brokers in turn until one succeeds. Throws if an error is final or lasts too long. */
  async #send<Answer>(method: string, path: string, body?: object, headers?: Record<string, string>): Promise<Answer> {
    for (const deadline = Date.now() + REQUEST_RETRY_MS; ; await Bun.sleep(100)) {
      const { status, body: answer } = await this.#stage.ask(this.#nextBroker(), method, path, body, headers)
      if (status >= 200 && status < 300) return answer as Answer
      const isRetryable = status === 0 || (answer as { retryable?: boolean } | null)?.retryable === true
      if (!isRetryable || Date.now() > deadline)
        throw new Error(`${method} ${path}: ${status} ${JSON.stringify(answer)}`)
    }
  }

  #nextBroker(): number {
    const { ids } = this.#stage
    return ids[this.#turn++ % ids.length]
  }
}
