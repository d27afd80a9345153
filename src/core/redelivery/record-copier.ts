// Copies records to other topics, each exactly once: in a transaction under a key that its caller chooses. Whatever is lost on the way is
// tried again under the same key, which is known for a day. A copy that is to be delivered later is scheduled in that transaction's place.

import { limits, readVarint, varintBytes, varintEnd, writeVarint, type TopicId } from '../base/index.ts'
import type { Codec } from '../ports/index.ts'
import { type NewScheduled, ScheduledWriter, type SchedulesRefusal, type Schedules } from '../schedules/index.ts'
import { appendedAtOf, RecordReader, type RecordSpans, ttlMsOf } from '../record/index.ts'
import type { FetchHost } from '../fetch/index.ts'
import { type ProducePath, ProduceSession } from '../produce/index.ts'
import type { ProduceRefusal } from '../contracts/index.ts'
import { LateTransaction, runOneShot, type Transactions } from '../transactions/index.ts'
import { cutOffsets } from './record-reading.ts'

export interface RecordCopierContext {
  readonly fetchPath: FetchHost
  readonly producePath: Pick<ProducePath, 'open'>
  readonly transactions: Transactions
  readonly codec: Codec
  readonly schedules: Pick<Schedules, 'keep'>
  /** Makes the topic of the copies at its first use. */
  readonly createTopic: (name: string) => Promise<unknown>
}

export type Headers = readonly (readonly [name: string, value: string])[]

export interface CopyAsk {
  readonly topicId: TopicId
  readonly partition: number
  /** Of records that are copied all at once, ascending. Those that the topic does not have any more are left out. */
  readonly offsets: readonly number[]
  /** What is copied under the same key again has no second effect, however it is asked for. */
  readonly key: string
  /** Whether a record is copied whose time is over. Its copy stays for good; that of another lives as long as the record. */
  readonly isKept: boolean
  /** Where the copy goes, which is the same topic for all, and the headers that it has beside those of the record. */
  readonly copyOf: (record: RecordSpans) => {
    readonly topic: string
    readonly headers: Headers
    /** The copy is delivered after so long, as a scheduled record; 0 or absent: at once. Of a record that is copied alone. */
    readonly delayMs?: number
  }
  /** What is told of the copy, now and whenever it is asked for again. */
  readonly resultOf?: () => string
}

/** The other topic will never take the record. */
export interface RefusedCopy {
  readonly offset: number
  readonly topic: string
  readonly refusal: ProduceRefusal
}

export type Copied =
  /** `refused`: all others are copied, except `gone`, which is how many the topic does not have any more. */
  | {
      readonly kind: 'copied'
      readonly result: string
      readonly refused: readonly RefusedCopy[]
      readonly gone: number
    }
  /** The topic has none of the records any more. */
  | { readonly kind: 'gone' }
  | { readonly kind: 'later' }

const TIMEOUT_MS = 15_000
/** The body of a repeat need not be compared: the key says all. */
const DIGEST = '0'
const COPY_ID = '~copy-'
const LATER = { kind: 'later' } as const
const encoder = new TextEncoder()
const decoder = new TextDecoder()

export class RecordCopier {
  readonly #context: RecordCopierContext

  constructor(context: RecordCopierContext) {
    this.#context = context
  }

  async copy(ask: CopyAsk): Promise<Copied> {
    const { transactions, codec, fetchPath } = this.#context
    const batches = await this.#read(ask)
    if (batches === null) return LATER
    const [first] = recordsIn(batches, codec)
    if (first === undefined) return { kind: 'gone' }
    const { topic, delayMs = 0 } = ask.copyOf(first)
    const transaction = new LateTransaction()
    const session = await this.#open(topic, transaction)
    if (session === null) return LATER
    if (!(session instanceof ProduceSession)) {
      const refused = ask.offsets.map((offset) => ({ offset, topic, refusal: session }))
      return { kind: 'copied', result: '', refused, gone: 0 }
    }
    const keyHash = codec.sha256(encoder.encode(ask.key)).subarray(0, 16).toHex()
    const nowMs = fetchPath.nowMs()
    const copiedAtMs = ask.isKept ? null : nowMs + delayMs
    const refused: RefusedCopy[] = []
    const later = new ScheduledWriter(codec, { scheduledAt: nowMs, topicId: session.topic.id, partition: null })
    const delayed = later.written
    for (const record of recordsIn(batches, codec, copiedAtMs)) {
      putHeaders(record, ask.copyOf(record).headers)
      const refusal = session.refusalOf(record)
      if (refusal !== null) refused.push({ offset: record.offset, topic, refusal })
      // No client can name such an id, so that nobody else calls the copy back or takes its place.
      else if (delayMs > 0) later.add(record, `${COPY_ID}${keyHash}`, nowMs + delayMs, delayMs)
      else session.add(record, record.value, record.valueStart, record.valueEnd)
    }
    const gone = ask.offsets.length - refused.length - delayed.count - session.recordCount
    const isNow = session.recordCount > 0
    if (!isNow) session.abandon()
    if (!isNow && delayed.count === 0) return { kind: 'copied', result: '', refused, gone }
    const outcome = await runOneShot(transactions, {
      sessions: isNow ? [session] : [],
      transaction,
      offsets: null,
      timeoutMs: TIMEOUT_MS,
      request: { keyHash, digest: DIGEST },
      resultOf: ask.resultOf ?? (() => ''),
      besides: () => this.#schedule(session.topic.id, delayed),
    })
    return outcome.kind === 'committed' ? { kind: 'copied', result: outcome.result, refused, gone } : LATER
  }

  /** Stored batches with the records alone. Null: they cannot be read now. */
  async #read({ topicId, partition, offsets, isKept }: CopyAsk): Promise<Uint8Array[] | null> {
    const { fetchPath } = this.#context
    const batches: Uint8Array[] = []
    const route = fetchPath.route(topicId)
    const bounds = { recordsMax: offsets.length, bytesMax: limits.BATCH_BYTES_MAX, takesExpired: isKept }
    for (let left = offsets; left.length > 0;) {
      const cut = route?.has(partition) === true ? await cutOffsets(fetchPath, route, partition, left, bounds) : null
      if (cut === null) return null
      batches.push(...cut.batches)
      left = left.filter((offset) => offset >= cut.nextOffset)
    }
    return batches
  }

  /** Null: not now. */
  async #open(topic: string, transaction: LateTransaction): Promise<ProduceSession | ProduceRefusal | null> {
    const { producePath, createTopic } = this.#context
    const session = await producePath.open({
      topic,
      partition: null,
      acks: 'all',
      timeoutMs: TIMEOUT_MS,
      streaming: false,
      expectOffset: null,
      producer: null,
      idempotency: null,
      transaction,
      isCopy: true,
      mayCreate: () => false,
    })
    if (session instanceof ProduceSession) return session
    if (session.kind === 'invalid-name' || session.kind === 'internal-topic') return session
    if (session.kind === 'unknown-topic' || session.kind === 'may-not-create') await createTopic(topic)
    return null
  }

  /** Null: it waits, or an attempt whose end was lost has scheduled it, and it is delivered. */
  async #schedule(topicId: TopicId, delayed: NewScheduled): Promise<SchedulesRefusal | null> {
    if (delayed.count === 0) return null
    const kept = await this.#context.schedules.keep(topicId, delayed)
    return kept.kind === 'kept-scheduled' || kept.kind === 'scheduled-ended' ? null : kept
  }
}

/** The same object each time. Null: they are copied for good, else readers get a copy as long as they get its record. */
function* recordsIn(
  batches: readonly Uint8Array[],
  codec: Codec,
  copiedAtMs: number | null = null,
): Iterable<RecordSpans> {
  const reader = new RecordReader()
  for (const batch of batches) {
    reader.open(batch, 0, codec)
    const ttlMs = copiedAtMs === null ? 0 : leftMs(batch, copiedAtMs)
    for (let record = reader.next(); record !== null; record = reader.next()) {
      record.tags = reader.tags?.tagsOf(reader.ordinal) ?? []
      record.ttlMs = ttlMs
      yield record
    }
  }
}

/** How long readers still get the records of a batch at that time; 0: as long as they are there. */
function leftMs(batch: Uint8Array, atMs: number): number {
  const ttlMs = ttlMsOf(batch, 0)
  return ttlMs === 0 ? 0 : Math.max(1, appendedAtOf(batch, 0) + ttlMs - atMs)
}

/** The value of a header; null: there is none of that name. */
export function headerOf(record: RecordSpans, name: string): string | null {
  for (const header of headersIn(record)) if (header.name === name) return decoder.decode(header.value)
  return null
}

interface StoredHeader {
  readonly name: string
  readonly value: Uint8Array
  /** Name and value as they are stored. */
  readonly bytes: Uint8Array
}

function* headersIn({ headers, headersStart, headersEnd, headerCount }: RecordSpans): Iterable<StoredHeader> {
  let at = headersStart
  for (let i = 0; i < headerCount; i++) {
    const start = at
    const nameBytes = readVarint(headers, at, headersEnd)
    const nameStart = varintEnd
    const valueBytes = readVarint(headers, nameStart + nameBytes, headersEnd)
    const valueStart = varintEnd
    at = valueStart + valueBytes
    yield {
      name: decoder.decode(headers.subarray(nameStart, nameStart + nameBytes)),
      value: headers.subarray(valueStart, at),
      bytes: headers.subarray(start, at),
    }
  }
}

/**
 * In place of those of the same names: a copy of a copy tells of the latest. The bounds on headers are for clients. A copy may be beyond
 * them by what the broker adds, and by no more when it is copied again.
 */
function putHeaders(record: RecordSpans, headers: Headers): void {
  const names = new Set(headers.map(([name]) => name))
  const own = [...headersIn(record)].filter(({ name }) => !names.has(name)).map(({ bytes }) => bytes)
  const stored = [...own, ...headers.map(storedHeader)]
  const bytes = stored.reduce((sum, { length }) => sum + length, 0)
  const all = new Uint8Array(bytes)
  let at = 0
  for (const part of stored) {
    all.set(part, at)
    at += part.length
  }
  record.headers = all
  record.headersStart = 0
  record.headersEnd = bytes
  record.headerCount = stored.length
}

function storedHeader([name, value]: Headers[number]): Uint8Array {
  const [first, second] = [storedText(name), storedText(value)]
  const both = new Uint8Array(first.length + second.length)
  both.set(first)
  both.set(second, first.length)
  return both
}

function storedText(text: string): Uint8Array {
  const bytes = encoder.encode(text)
  const stored = new Uint8Array(varintBytes(bytes.length) + bytes.length)
  stored.set(bytes, writeVarint(stored, 0, bytes.length))
  return stored
}
