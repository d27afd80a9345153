// The soak test's producers, one class for each way of producing. Each sends one request at a time until it is stopped.
// Idempotent producers retry the same bytes until they are acknowledged.

import { BatchBuilder, RecordFieldSpans } from '../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../src/edge/host/index.ts'
import { attemptProduce, type ProduceAttemptOutcome } from './produce-attempt.ts'
import type { AckedOffsetRange, ProducerLedger } from './ledger.ts'
import { buildSoakJsonValue, soakRecordKeyOf, buildSoakTextValue } from './record-value.ts'
import type { SeededRandom } from './seeded-random.ts'
import type { BrokerUrlProvider } from './restartable-broker.ts'
import { startRetries } from '../../support/retry-deadline.ts'

export interface SoakProducerDeps {
  site: BrokerUrlProvider
  topic: string
  partitionCount: number
  random: SeededRandom
  ledger: ProducerLedger
  /** Prefix of every Idempotency-Key. */
  runName: string
  /** Longest pause between two requests. */
  pauseMsMax?: number
  requestRecordsMax?: number
  /** Client-side timeout for a response. */
  answerMsMax?: number
  /** The `timeout` parameter to send to the broker. */
  timeoutMs?: number
  /** Called when a request that was sent at `sinceMs` times out. */
  onUnanswered?: (url: string, sinceMs: number) => void
}

const RECORDS_PER_REQUEST_MAX = 200
const LINES_PER_UPLOAD_MAX = 1_500
const PAUSE_MS_MAX = 4
const RAW_BURST_MAX = 50

export abstract class SoakProducer {
  protected readonly world: SoakProducerDeps
  #isStopped = false
  #done: Promise<void> = Promise.resolve()

  constructor(world: SoakProducerDeps) {
    this.world = world
  }

  start(onFailure: (error: Error) => void): void {
    this.#done = this.#run().catch(onFailure)
  }

  /** Stops the producer and waits for its current request to finish, which requires a running broker. */
  async stop(): Promise<void> {
    this.#isStopped = true
    await this.#done
  }

  protected abstract sendOne(url: string): Promise<void>

  async #run(): Promise<void> {
    const { site, random } = this.world
    while (!this.#isStopped) {
      await this.sendOne(await site.urlToWrite())
      await Bun.sleep(random.between(0, this.world.pauseMsMax ?? PAUSE_MS_MAX))
    }
  }

  protected pathOf(url: string, rest: string): string {
    const path = `${url}/v1/topics/${this.world.topic}/${rest}`
    const { timeoutMs } = this.world
    return timeoutMs === undefined ? path : `${path}${path.includes('?') ? '&' : '?'}timeout=${timeoutMs}ms`
  }

  async #attempt(url: string, init: RequestInit, count: number): Promise<ProduceAttemptOutcome> {
    const sinceMs = Date.now()
    const result = await attemptProduce(url, init, count, this.world.answerMsMax)
    if (result.kind === 'unknown' && result.isUnanswered === true) this.world.onUnanswered?.(url, sinceMs)
    return result
  }

  /** Sends a request once and records its outcome in the ledger. Returns whether it was acknowledged. */
  protected async sendOnce(url: string, init: RequestInit, first: number, count: number): Promise<boolean> {
    const result = await this.#attempt(url, init, count)
    if (result.kind === 'acked') this.world.ledger.acked(first, count, result.ranges)
    else if (result.kind === 'refused') this.world.ledger.refused(first, count)
    else if (result.kind === 'partial') this.world.ledger.kept(first, count, result.accepted)
    return result.kind === 'acked'
  }

  /** Retries a request, across broker crashes, until it is acknowledged. `path` is relative to the topic's URL. */
  protected async sendUntilAcked(path: string, init: RequestInit, first: number, count: number): Promise<void> {
    const backOff = startRetries(`producing to ${path}`)
    for (;;) {
      const url = await this.world.site.urlToWrite()
      const result = await this.#attempt(this.pathOf(url, path), init, count)
      if (result.kind === 'acked') return this.world.ledger.acked(first, count, result.ranges)
      await backOff(this.world.random.between(1, 10))
    }
  }

  protected names(first: number, count: number): { producer: number; counter: number }[] {
    return Array.from({ length: count }, (_, i) => ({ producer: this.world.ledger.id, counter: first + i }))
  }

  protected idempotencyKey(first: number): Record<string, string> {
    return { 'idempotency-key': `${this.world.runName}-${this.world.ledger.id}-${first}` }
  }
}

/**
 * Sends one value per request without retries. It sends in bursts, so that requests are likely to be in flight when the
 * broker is killed.
 */
export class RawProducer extends SoakProducer {
  protected override async sendOne(url: string): Promise<void> {
    for (let left = this.world.random.between(1, RAW_BURST_MAX); left > 0; left--) {
      const first = this.world.ledger.take(1)
      const [name] = this.names(first, 1)
      const key = this.world.random.chance(0.5) ? `?key=${soakRecordKeyOf(name)}` : ''
      const init = { body: buildSoakTextValue(name), headers: { 'content-type': 'text/plain' } }
      if (!(await this.sendOnce(this.pathOf(url, `records${key}`), init, first, 1))) return
    }
  }
}

/** Sends one value per request, and retries with the same Idempotency-Key. */
export class IdempotentRawProducer extends SoakProducer {
  protected override async sendOne(): Promise<void> {
    const first = this.world.ledger.take(1)
    const headers = { 'content-type': 'text/plain', ...this.idempotencyKey(first) }
    await this.sendUntilAcked('records', { body: buildSoakTextValue(this.names(first, 1)[0]), headers }, first, 1)
  }
}

/** Sends one value per request with `acks=0` or `acks=1`, without retries. */
export class WeakAcksProducer extends SoakProducer {
  readonly #acks: 0 | 1

  constructor(world: SoakProducerDeps, acks: 0 | 1) {
    super(world)
    this.#acks = acks
  }

  protected override async sendOne(url: string): Promise<void> {
    const first = this.world.ledger.take(1)
    const init = { body: buildSoakTextValue(this.names(first, 1)[0]), headers: { 'content-type': 'text/plain' } }
    await this.sendOnce(this.pathOf(url, `records?acks=${this.#acks}`), init, first, 1)
  }
}

/**
 * Sends many JSON records per request, partitioned by record key. Half of the requests have an Idempotency-Key and are
 * retried.
 */
export class JsonProducer extends SoakProducer {
  protected override async sendOne(url: string): Promise<void> {
    const { random, ledger } = this.world
    const count = random.between(1, this.world.requestRecordsMax ?? RECORDS_PER_REQUEST_MAX)
    const first = ledger.take(count)
    const records = this.names(first, count).map((name) => ({
      key: soakRecordKeyOf(name),
      value: buildSoakJsonValue(name),
    }))
    const body = JSON.stringify({ records })
    const headers = { 'content-type': 'application/json' }
    if (random.chance(0.5)) {
      await this.sendOnce(this.pathOf(url, 'records'), { body, headers }, first, count)
      return
    }
    await this.sendUntilAcked('records', { body, headers: { ...headers, ...this.idempotencyKey(first) } }, first, count)
  }
}

/** Sends an NDJSON upload to all partitions under an Idempotency-Key, and retries until it is complete. */
export class IdempotentNdjsonProducer extends SoakProducer {
  protected override async sendOne(): Promise<void> {
    const { random, ledger } = this.world
    const count = random.between(1, this.world.requestRecordsMax ?? LINES_PER_UPLOAD_MAX)
    const first = ledger.take(count)
    const body = this.names(first, count)
      .map((name) => `${JSON.stringify(buildSoakJsonValue(name))}\n`)
      .join('')
    const headers = { 'content-type': 'application/x-ndjson', ...this.idempotencyKey(first) }
    await this.sendUntilAcked('records?keyPointer=/key', { body, headers }, first, count)
  }
}

/** Streams a slow upload to one partition and receives an acknowledgement for each batch. It never retries. */
export class StreamingNdjsonProducer extends SoakProducer {
  protected override async sendOne(url: string): Promise<void> {
    const { random, ledger, partitionCount } = this.world
    const count = random.between(1, this.world.requestRecordsMax ?? LINES_PER_UPLOAD_MAX)
    const first = ledger.take(count)
    const partition = random.between(0, partitionCount - 1)
    const lines = this.names(first, count).map((name) => `${JSON.stringify(buildSoakJsonValue(name))}\n`)
    const headers = { 'content-type': 'application/x-ndjson', accept: 'application/x-ndjson' }
    const pieces = streamInRandomChunks(lines, random)
    let next = first
    try {
      const response = await fetch(this.pathOf(url, `partitions/${partition}/records`), {
        method: 'POST',
        headers,
        body: pieces,
      })
      if (response.status !== 200) throw new UploadRejectedError(response.status, await response.text())
      for await (const line of readLines(response.body!)) {
        const reply = JSON.parse(line) as AckedOffsetRange & {
          count: number
          done?: boolean
          problem?: { status: number }
        }
        if (reply.problem !== undefined) throw new UploadRejectedError(reply.problem.status, line)
        if (reply.done === true) break
        ledger.acked(next, reply.count, [{ ...reply, partition }])
        next += reply.count
      }
      if (next !== first + count)
        throw new UploadRejectedError(200, `${next - first} of ${count} lines acknowledged at the end`)
    } catch (error) {
      // If the connection breaks, the outcome of the remaining records is unknown.
      if (error instanceof UploadRejectedError && error.status !== 503 && error.status !== 504) throw error
    }
  }
}

class UploadRejectedError extends Error {
  constructor(
    readonly status: number,
    text: string,
  ) {
    super(`an upload returned ${status}: ${text}`)
  }
}

function streamInRandomChunks(lines: readonly string[], random: SeededRandom): ReadableStream<Uint8Array> {
  const encoder = new TextEncoder()
  let at = 0
  return new ReadableStream({
    async pull(controller) {
      await Bun.sleep(random.between(0, PAUSE_MS_MAX))
      const piece = lines.slice(at, at + random.between(1, 100)).join('')
      if (piece === '') return controller.close()
      at += piece.split('\n').length - 1
      controller.enqueue(encoder.encode(piece))
    },
  })
}

async function* readLines(body: ReadableStream<Uint8Array>): AsyncGenerator<string> {
  const decoder = new TextDecoder()
  let rest = ''
  for await (const chunk of body) {
    const lines = (rest + decoder.decode(chunk, { stream: true })).split('\n')
    rest = lines.pop()!
    for (const line of lines) if (line.trim() !== '') yield line
  }
}

/**
 * An idempotent producer with an id and sequence numbers. It sends binary batches or JSON at random, and retries until
 * acknowledged.
 */
export class SequenceNumberProducer extends SoakProducer {
  readonly #builder = new BatchBuilder(bunCodec)
  readonly #record = new RecordFieldSpans()
  #identity: { producerId: number; producerEpoch: number } | null = null
  readonly #sequences = new Map<number, number>()

  protected override async sendOne(): Promise<void> {
    const { random, ledger, partitionCount } = this.world
    this.#identity ??= await this.#allocate()
    const partition = random.between(0, partitionCount - 1)
    const sequence = this.#sequences.get(partition) ?? 0
    const count = random.between(1, this.world.requestRecordsMax ?? RECORDS_PER_REQUEST_MAX)
    const first = ledger.take(count)
    this.#sequences.set(partition, sequence + count)
    if (random.chance(0.5)) await this.#sendBatch(partition, sequence, first, count)
    else await this.#sendJson(partition, sequence, first, count)
  }

  async #allocate(): Promise<{ producerId: number; producerEpoch: number }> {
    const backOff = startRetries('POST /v1/producers')
    for (;;) {
      const url = await this.world.site.urlToWrite()
      try {
        const response = await fetch(`${url}/v1/producers`, { method: 'POST' })
        if (response.ok) return (await response.json()) as { producerId: number; producerEpoch: number }
        if (response.status !== 503 && response.status !== 504)
          throw new Error(`POST /v1/producers: ${response.status} ${await response.text()}`)
      } catch (error) {
        if (error instanceof Error && error.message.startsWith('POST')) throw error
      }
      await backOff(10)
    }
  }

  #sendBatch(partition: number, baseSequence: number, first: number, count: number): Promise<void> {
    const record = this.#record
    for (const name of this.names(first, count)) {
      record.clear()
      record.value = Buffer.from(buildSoakTextValue(name))
      record.valueEnd = record.value.length
      if (!this.#builder.add(record, Date.now())) throw new Error('the batch of a request is full')
    }
    const compression = this.world.random.chance(0.3) ? 'zstd' : 'none'
    const body = Buffer.from(this.#builder.finish({ ...this.#identity!, baseSequence, compression }))
    const headers = { 'content-type': 'application/vnd.naru.batch' }
    return this.sendUntilAcked(`partitions/${partition}/batches`, { body, headers }, first, count)
  }

  #sendJson(partition: number, sequence: number, first: number, count: number): Promise<void> {
    const { producerId, producerEpoch } = this.#identity!
    const body = JSON.stringify(this.names(first, count).map((name) => ({ value: buildSoakJsonValue(name) })))
    const headers = {
      'content-type': 'application/json',
      'producer-id': String(producerId),
      'producer-epoch': String(producerEpoch),
      'producer-seq': String(sequence),
    }
    return this.sendUntilAcked(`partitions/${partition}/records`, { body, headers }, first, count)
  }
}
