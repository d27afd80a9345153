// A light workload for the features that `ChaosWorkload` does not use: queues with failed attempts and results,
// push delivery, delayed and debounced records, recurring schedules, transactions, webhooks, the SQS API, compaction, the
// key index and the archive. Every acknowledged record must reach its destination.

import { pollUntilTrue } from '../../support/broker-process.ts'
import type { ChaosCluster } from './chaos-cluster.ts'

const JOBS = '/v1/topics/jobs'
const ARCHIVED = '/v1/topics/archived'
const COMPACTED = '/v1/topics/compacted'
const RESULTS = '/v1/topics/results'
const SQS_PATH = '/'
/** One of this many deliveries fails, which adds to the attempt history. */
const FAILURE_PERIOD = 10
const STEP_INTERVAL_MS = 500
const KEY_COUNT = 10
/** Makes the segments of the archived and the compacted topic roll about twice a minute. */
const PADDING = 'x'.repeat(1_000)
const SEGMENT_BYTES = 1 << 16
const REQUEST_RETRY_MS = 120_000
const DELIVERY_TIMEOUT_MS = 120_000
/** With the default backoff, a job that has failed a few times would wait longer than `DELIVERY_TIMEOUT_MS`. */
const RETRIES = { attemptsMax: 100, backoffMs: [1_000, 5_000] }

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
  readonly #messages: string[] = []
  #lastDebounced = ''
  readonly #received = new Set<string>()
  readonly #pushed = new Set<string>()
  #isProducing = true
  #isReceiving = true
  #producing: Promise<void> = Promise.resolve()
  #receiving: Promise<unknown> = Promise.resolve()
  #queueUrl = ''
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
    await stage.call('PUT', `${JOBS}/queues/pulled`, { ...RETRIES, leaseMs: 5_000, results: 'results' })
    await stage.call('PUT', `${JOBS}/queues/pushed`, {
      ...RETRIES,
      from: 'earliest',
      push: { url: this.#endpoint.url.href },
    })
    await stage.call('PUT', ARCHIVED, { config: { archive: 'copy', retentionMs: 10_000, segmentBytes: SEGMENT_BYTES } })
    await stage.call('PUT', COMPACTED, { config: { cleanup: 'compact', keyIndex: 'on', segmentBytes: SEGMENT_BYTES } })
    await stage.call('PUT', '/v1/schedules/tick', {
      cron: '* * * * *',
      topic: 'jobs',
      record: { value: { id: 'tick' } },
    })
    const { url } = await stage.call<{ url: string }>('PUT', `${JOBS}/webhooks/in`, {})
    const queue = { QueueName: 'messages', Attributes: { VisibilityTimeout: '5' } }
    this.#queueUrl = (await this.#callSqs<{ QueueUrl: string }>('CreateQueue', queue)).QueueUrl
    const fail = (error: unknown): void => void (this.failure ??= error as Error)
    this.#producing = this.#produce(url).catch(fail)
    this.#receiving = Promise.all([this.#receive(), this.#receiveMessages()]).catch(fail)
  }

  async #produce(webhookPath: string): Promise<void> {
    while (this.#isProducing) {
      const n = this.#archived.length
      const kinds = ['delayed', 'debounced', 'hooked', 'atomic', 'keyed', 'message']
      const [delayed, debounced, hooked, atomic, keyed, message] = kinds.map((kind) => `${kind}-${n}`)
      const key = `k${n % KEY_COUNT}`
      const records = [
        { topic: 'jobs', value: { id: atomic } },
        { topic: 'archived', value: { id: atomic, PADDING } },
      ]
      await Promise.all([
        this.#send('POST', `${JOBS}/records?delay=2s`, { value: { id: delayed } }),
        this.#send('POST', webhookPath, { id: hooked }),
        this.#send('POST', '/v1/records', { records }, { 'idempotency-key': atomic }),
        this.#send('PUT', `${COMPACTED}/keys/${key}`, { id: keyed, PADDING }, { 'idempotency-key': keyed }),
        this.#send(
          'POST',
          `${JOBS}/records?debounce=d&delay=2s&delayMax=5s`,
          { value: { id: debounced } },
          { 'idempotency-key': debounced },
        ),
        this.#callSqs('SendMessage', { MessageBody: message }),
      ])
      this.#jobs.push(delayed, hooked, atomic)
      this.#archived.push(atomic)
      this.#messages.push(message)
      this.#lastDebounced = debounced
      this.#latestByKey.set(key, keyed)
      await this.#pause()
    }
  }

  async #receive(): Promise<void> {
    const queue = `${JOBS}/queues/pulled`
    for (let deliveries = 0; this.#isReceiving;) {
      type Delivery = { records: { value: Value; receipt: string }[] }
      const { records } = await this.#send<Delivery>('POST', `${queue}/receive?limit=100&wait=1s`)
      const receipts = records.map(({ receipt }) => receipt)
      const values = records.map(({ value }) => value.id)
      for (const id of values) this.#received.add(id)
      const [action, fields] = ++deliveries % FAILURE_PERIOD === 0 ? ['nack', { detail: PADDING }] : ['ack', { values }]
      // A failed request only causes a redelivery.
      if (receipts.length > 0)
        await this.#stage.ask(this.#nextBroker(), 'POST', `${queue}/${action}`, { receipts, ...fields })
      await this.#pause()
    }
  }

  async #receiveMessages(): Promise<void> {
    while (this.#isReceiving) {
      type Delivery = { Messages?: { Body: string; ReceiptHandle: string }[] }
      const request = { MaxNumberOfMessages: 10, WaitTimeSeconds: 1 }
      const { Messages = [] } = await this.#callSqs<Delivery>('ReceiveMessage', request)
      for (const { Body } of Messages) this.#received.add(Body)
      const Entries = Messages.map(({ ReceiptHandle }, i) => ({ Id: String(i), ReceiptHandle }))
      if (Entries.length > 0) await this.#callSqs('DeleteMessageBatch', { Entries })
      await this.#pause()
    }
  }

  /** Stops the workload and checks its results. Resolves to the number of acknowledged records. */
  async verify(): Promise<number> {
    this.#isProducing = false
    await this.#producing
    const missing = (ids: readonly string[], seen: ReadonlySet<string>): string[] => ids.filter((id) => !seen.has(id))
    const jobs = [...this.#jobs, this.#lastDebounced]
    const findUndelivered = async (): Promise<Record<string, string[]>> => {
      const results = await this.#readAll<{ value: string }>(RESULTS)
      return {
        'the pulled queue': missing([...jobs, 'tick'], this.#received),
        'the pushed queue': missing(jobs, this.#pushed),
        'the results topic': missing(jobs, new Set(results.map(({ value }) => value.value))),
        'the SQS queue': missing(this.#messages, this.#received),
      }
    }
    const isDelivered = async (): Promise<boolean> => Object.values(await findUndelivered()).flat().length === 0
    await pollUntilTrue(Date.now() + DELIVERY_TIMEOUT_MS, isDelivered, 1_000).catch(() => {})
    this.#isReceiving = false
    await this.#receiving
    await this.#endpoint.stop(true)
    if (this.failure !== null) throw this.failure
    const archived = new Set((await this.#readAll(ARCHIVED)).map(({ value }) => value.id))
    const latest = new Map((await this.#readAll(COMPACTED)).map(({ key, value }) => [key, value.id]))
    const lost = Object.entries({
      ...(await findUndelivered()),
      'the archived topic': missing(this.#archived, archived),
      'the compacted topic': missing([...this.#latestByKey.values()], new Set(latest.values())),
    }).flatMap(([where, ids]) => (ids.length === 0 ? [] : `${where} lacks ${ids.slice(0, 20).join()} (${ids.length})`))
    if (lost.length > 0) throw new Error(lost.join('\n'))
    return jobs.length + this.#messages.length + 2 * this.#archived.length
  }

  async #readAll<V = Value>(path: string): Promise<{ key?: string; value: V }[]> {
    type Page = { records: { key?: string; value: V }[]; cursor: string; caughtUp: boolean }
    const records: Page['records'] = []
    for (let place = 'from=earliest'; ;) {
      const page = await this.#send<Page>('GET', `${path}/records?${place}&limit=1000`)
      records.push(...page.records)
      if (page.caughtUp) return records
      place = `cursor=${page.cursor}`
    }
  }

  #callSqs<Answer>(action: string, fields: object): Promise<Answer> {
    const headers = { 'content-type': 'application/x-amz-json-1.0', 'x-amz-target': `AmazonSQS.${action}` }
    const queue = action === 'CreateQueue' ? {} : { QueueUrl: this.#queueUrl }
    return this.#send('POST', SQS_PATH, { ...queue, ...fields }, headers)
  }

  /** Sends a request to the brokers in turn until one succeeds. Throws if an error is final or lasts too long. */
  async #send<Answer>(method: string, path: string, body?: object, headers?: Record<string, string>): Promise<Answer> {
    for (const deadline = Date.now() + REQUEST_RETRY_MS; ; await Bun.sleep(100)) {
      const { status, body: answer } = await this.#stage.ask(this.#nextBroker(), method, path, body, headers)
      if (status >= 200 && status < 300) return answer as Answer
      const isRetryable =
        path === SQS_PATH ? status >= 500 : (answer as { retryable?: boolean } | null)?.retryable === true
      if ((status !== 0 && !isRetryable) || Date.now() > deadline)
        throw new Error(`${method} ${path}: ${status} ${JSON.stringify(answer)}`)
    }
  }

  #pause(): Promise<void> {
    return Bun.sleep(STEP_INTERVAL_MS)
  }

  #nextBroker(): number {
    const { ids } = this.#stage
    return ids[this.#turn++ % ids.length]
  }
}
