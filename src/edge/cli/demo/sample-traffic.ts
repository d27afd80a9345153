// The demo's workload: a producer of orders, a consumer group that reads them, a queue worker that processes them, and a
// queue that pushes them to an endpoint. The worker stores results, the group keeps state, and a schedule adds jobs to a
// queue with one name.

import { Consumer, JobQueue, Producer, Worker } from '../../../client/index.ts'
import { CommandError } from '../output.ts'
import { type AuditedRecord, LossAudit } from './loss-audit.ts'
import { startPartnerEndpoint } from './partner-endpoint.ts'

const TOPIC = 'orders'
const STATE_TOPIC = 'last-orders'
const ORDER_INTERVAL_MS = 50
const UNACKNOWLEDGED_MAX = 1_000
const READ_TIMEOUT_MS = 2_000
/** The record keys. Each partition of the topic gets some of them. */
const CUSTOMERS = ['ann', 'bo', 'chen', 'dev', 'emil', 'finn', 'greta', 'hugo']
const ITEMS = ['tea', 'coffee', 'cocoa', 'juice', 'water']
/** One order in this many fails permanently, beginning with the first, so that the console has failures to show. */
const FAILING_ORDER_PERIOD = 200

interface FetchResponse {
  readonly records: readonly { readonly offset: number; readonly value: { readonly id?: number } | null }[]
  readonly cursor: string
  readonly caughtUp: boolean
}

export class SampleTraffic {
  readonly audit: LossAudit = new LossAudit()
  consumedCount = 0
  jobCount = 0
  readonly #urls: readonly string[]
  #unacknowledgedCount = 0
  #isProducing = true
  #readCount = 0

  constructor(urls: readonly string[]) {
    this.#urls = urls
  }

  async createResources(): Promise<void> {
    await this.#put(`/v1/topics/${TOPIC}`, { partitions: 3, config: { retentionMs: 3_600_000, keep: 'both' } })
    await this.#put('/v1/topics/results', { partitions: 1, config: { keyIndex: 'on', retentionMs: 3_600_000 } })
    await this.#put(`/v1/topics/${TOPIC}/queues/emails`, { attemptsMax: 2, results: 'results' })
    await this.#put(`/v1/topics/${STATE_TOPIC}`, { partitions: 1, config: { keyIndex: 'on', cleanup: 'compact' } })
    await this.#put('/v1/queues/reports', {})
    await this.#put('/v1/schedules/reports.sales', {
      cron: '* * * * *',
      topic: 'reports',
      record: { value: { report: 'sales' } },
    })
    const push = { url: startPartnerEndpoint(isFailingOrder) }
    await this.#put(`/v1/topics/${TOPIC}/queues/shipping`, { attemptsMax: 3, backoffMs: [1_000], push })
  }

  /** Runs until the process exits. Rejects if a client fails permanently. */
  async run(): Promise<void> {
    const brokers = this.#urls
    const consumer = new Consumer({ brokers, topics: TOPIC, group: 'billing' })
    const worker = new Worker({ brokers, topic: TOPIC, queue: 'emails', concurrency: 4 })
    const producer = new Producer({ brokers })
    await Promise.all([
      this.#produce(producer),
      new JobQueue('reports', { brokers }).work(() => ({ orders: this.consumedCount })),
      consumer.run(async ({ records }) => {
        // The customer's next order makes up for a failed update.
        await Promise.allSettled(records.map(({ key, value }) => producer.send(STATE_TOPIC, { key, value })))
        this.consumedCount += records.length
      }),
      worker.run(({ key, value }) => {
        const { id } = (value ?? {}) as { id?: number }
        if (id !== undefined && isFailingOrder(id)) throw new Error('the mailbox does not exist')
        this.jobCount++
        return { sentTo: key }
      }),
    ])
  }

  /** Stops sending orders, and resolves when every order has been acknowledged or has failed. */
  async stopProducing(): Promise<void> {
    this.#isProducing = false
    while (this.#unacknowledgedCount > 0) await Bun.sleep(ORDER_INTERVAL_MS)
  }

  checkForLoss(): Promise<void> {
    return this.audit.check((partition, offset) => this.#read(partition, offset))
  }

  async #produce(producer: Producer): Promise<void> {
    let id = 1
    while (this.#isProducing) {
      if (this.#unacknowledgedCount < UNACKNOWLEDGED_MAX) void this.#sendOrder(producer, id++)
      await Bun.sleep(ORDER_INTERVAL_MS)
    }
  }

  async #sendOrder(producer: Producer, id: number): Promise<void> {
    const record = {
      key: CUSTOMERS[id % CUSTOMERS.length],
      value: { id, item: ITEMS[id % ITEMS.length] },
      headers: { 'job-id': `order-${id}` },
    }
    this.#unacknowledgedCount++
    // An order that was not acknowledged cannot count as lost.
    const sent = await producer.send(TOPIC, record).catch(() => null)
    if (sent !== null) this.audit.acknowledge(sent.partition, { offset: sent.offset, id })
    this.#unacknowledgedCount--
  }

  async #read(partition: number, offset: number): Promise<AuditedRecord[] | null> {
    const url = `${this.#urls[this.#readCount++ % this.#urls.length]}/v1/topics/${TOPIC}/partitions/${partition}/records`
    const found: AuditedRecord[] = []
    try {
      for (let position = `from=${offset}`; ;) {
        const response = await fetch(`${url}?${position}`, { signal: AbortSignal.timeout(READ_TIMEOUT_MS) })
        // Status 416 means that the partition does not contain the offset.
        if (!response.ok) return response.status === 416 ? found : null
        const { records, cursor, caughtUp } = (await response.json()) as FetchResponse
        for (const record of records) found.push({ offset: record.offset, id: record.value?.id ?? 0 })
        if (caughtUp) return found
        position = `cursor=${cursor}`
      }
    } catch {
      return null
    }
  }

  async #put(path: string, body: object): Promise<void> {
    const headers = { 'content-type': 'application/json' }
    const response = await fetch(this.#urls[0] + path, { method: 'PUT', headers, body: JSON.stringify(body) })
    if (!response.ok) throw new CommandError(`PUT ${path} failed with ${response.status}: ${await response.text()}`)
  }
}

function isFailingOrder(id: number): boolean {
  return id % FAILING_ORDER_PERIOD === 1
}
