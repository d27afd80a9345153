// Copies records to another topic exactly once, using a transaction with an idempotency key that the caller chooses. A
// failed copy is retried under the same key, which is retained for a day. A delayed copy is stored as a scheduled
// record instead of being produced in the transaction.

import { limits, type TopicId, WeightedSemaphore } from '../../foundation/base/index.ts'
import { type CopyKind, type RegisterSources, UNKNOWN_SOURCE } from '../../cluster/metadata/index.ts'
import type { Codec } from '../../foundation/ports/index.ts'
import {
  DELAYED_COPY_ID_PREFIX,
  type ScheduledRecordBuffer,
  ScheduledRecordWriter,
  type ScheduleServiceRefusal,
  type ScheduleService,
} from '../schedules/index.ts'
import {
  appendedAtOf,
  leaderEpochOf,
  type RecordHeaderChanges,
  RecordReader,
  type RecordFieldSpans,
  setRecordHeaders,
  ttlMsOf,
} from '../../storage/record/index.ts'
import type { FetchSessionDependencies } from '../../data/fetch/index.ts'
import { type ProduceService, ProduceSession } from '../../data/produce/index.ts'
import type { ProduceRefusal } from '../../data/contracts/index.ts'
import {
  DeferredTransactionHandle,
  runSingleRequestTransaction,
  type TransactionService,
} from '../transactions/index.ts'
import { listCopyOrigins, withEarlierOrigins } from './copy-origins.ts'
import { readRecordsAtOffsets } from './record-reading.ts'
import { listResultLinks } from './result-origins.ts'

export interface RecordCopierContext {
  readonly fetchPath: FetchSessionDependencies
  readonly producePath: Pick<ProduceService, 'open'>
  readonly transactions: TransactionService
  readonly codec: Codec
  readonly schedules: Pick<ScheduleService, 'schedule'>
  /** Creates the destination topic on first use. */
  readonly createTopic: (name: string) => Promise<unknown>
  readonly registerSources: RegisterSources
}

/** The headers to set on a copy. They replace the headers of earlier copies. */
export type RecordCopyHeaders = RecordHeaderChanges

export interface RecordCopyRequest {
  readonly topicId: TopicId
  readonly partition: number
  /** Ascending offsets of the records to copy atomically. Records that the topic no longer contains are omitted. */
  readonly offsets: readonly number[]
  /**
   * The idempotency key. Repeating a copy with the same key has no effect, even with different parameters, unless an
   * accepted data loss may have discarded an undelayed copy.
   */
  readonly key: string
  /**
   * If true, expired records are copied too, and the copies have no TTL. Otherwise each copy gets the remaining TTL of
   * the original record. If the copy is delayed, the delay does not count against that TTL.
   */
  readonly isKept: boolean
  /** Returns the destination topic, which must be the same for all records, and the headers to add to the copy. */
  readonly copyOf: (
    record: RecordFieldSpans,
    appendedAt: number,
  ) => {
    readonly topic: string
    readonly headers: RecordCopyHeaders
    /**
     * Delivers the copy as a scheduled record after this delay. Defaults to 0. Only valid when a single record is
     * copied.
     */
    readonly delayMs?: number
  }
  /** Returns a result that is stored with the copy and returned again for every retry. */
  readonly resultOf?: () => string
}

/** A record that the destination topic rejected permanently. */
export interface RejectedRecordCopy {
  readonly offset: number
  readonly topic: string
  readonly refusal: ProduceRefusal
}

export type RecordCopyResult =
  /**
   * The copy succeeded. `refused` lists the records that the destination rejected. `gone` lists the records that are
   * no longer in the source topic. All other records were copied.
   */
  | {
      readonly kind: 'copied'
      readonly result: string
      readonly refused: readonly RejectedRecordCopy[]
      readonly gone: readonly number[]
    }
  /** The source topic no longer contains any of the records. */
  | { readonly kind: 'gone' }
  | { readonly kind: 'later' }

export const COPY_TIMEOUT_MS = 15_000
/** A constant digest, because the key alone identifies a retry and the bodies need no comparison. */
const DIGEST = '0'
const RETRY_LATER = { kind: 'later' } as const
const encoder = new TextEncoder()

export class RecordCopier {
  readonly #context: RecordCopierContext
  /** A copy needs several times the memory of its records, so large records take turns. */
  readonly #largeCopies = new WeightedSemaphore('copies of large records', 1)

  constructor(context: RecordCopierContext) {
    this.#context = context
  }

  async copy(request: RecordCopyRequest): Promise<RecordCopyResult> {
    let batches = await this.#read(request)
    if (!batches?.some(({ length }) => length > limits.BATCH_BYTES_MAX)) return this.#write(request, batches)
    if (!this.#largeCopies.tryTake(1)) {
      // A waiting copy must not hold its records.
      batches = null
      await this.#largeCopies.wait(1).taken
    }
    try {
      return await this.#write(request, batches ?? (await this.#read(request)))
    } finally {
      this.#largeCopies.release(1)
    }
  }

  async #write(request: RecordCopyRequest, batches: readonly Uint8Array[] | null): Promise<RecordCopyResult> {
    const { transactions, codec, fetchPath } = this.#context
    if (batches === null) return RETRY_LATER
    const [first] = recordsIn(batches, codec)
    if (first === undefined) return { kind: 'gone' }
    const { topic, delayMs = 0 } = request.copyOf(first[0], first[1])
    const transaction = new DeferredTransactionHandle()
    const session = await this.#open(topic, transaction)
    if (session === null) return RETRY_LATER
    if (!(session instanceof ProduceSession)) {
      const refused = request.offsets.map((offset) => ({ offset, topic, refusal: session }))
      return { kind: 'copied', result: '', refused, gone: [] }
    }
    for (const [copies, sources] of this.#listSources(request, batches)) {
      const registered = this.#context.registerSources(session.topic, copies, sources)
      if (registered === true || (await registered)) continue
      session.abandon()
      return RETRY_LATER
    }
    const keyHash = codec.sha256(encoder.encode(request.key)).subarray(0, 16).toHex()
    const nowMs = fetchPath.nowMs()
    const copiedAtMs = request.isKept ? null : nowMs
    const refused: RejectedRecordCopy[] = []
    const writer = new ScheduledRecordWriter(codec, { scheduledAt: nowMs, topicId: session.topic.id, partition: null })
    const delayed = writer.written
    const missing = new Set(request.offsets)
    for (const [record, appendedAt, epoch] of recordsIn(batches, codec, copiedAtMs)) {
      missing.delete(record.offset)
      const place = { topicId: request.topicId, partition: request.partition, offset: record.offset, epoch }
      setRecordHeaders(record, withEarlierOrigins(record, request.copyOf(record, appendedAt).headers, place))
      const refusal = session.refusalOf(record)
      if (refusal !== null) refused.push({ offset: record.offset, topic, refusal })
      // Clients cannot use an id with this prefix, so they cannot cancel or replace the copy.
      else if (delayMs > 0)
        writer.add(session.withWriter(record), `${DELAYED_COPY_ID_PREFIX}${keyHash}`, nowMs + delayMs, delayMs)
      else session.add(record, record.value, record.valueStart, record.valueEnd)
    }
    const gone = [...missing]
    const isNow = session.recordCount > 0
    if (!isNow) session.abandon()
    if (!isNow && delayed.count === 0) return { kind: 'copied', result: '', refused, gone }
    const outcome = await runSingleRequestTransaction(transactions, {
      sessions: isNow ? [session] : [],
      transaction,
      offsets: null,
      timeoutMs: COPY_TIMEOUT_MS,
      request: { keyHash, digest: DIGEST },
      resultOf: request.resultOf ?? (() => ''),
      additionalStep: () => this.#schedule(session.topic.id, delayed),
    })
    if (outcome.kind === 'committed') return { kind: 'copied', result: outcome.result, refused, gone }
    if (outcome.refusal.kind !== 'request-lost') return RETRY_LATER
    return this.#write({ ...request, key: `${request.key}>${outcome.refusal.lossEpoch}` }, await this.#read(request))
  }

  /** Lists the topics that the copies will name. The copy of a job's result is a result too. */
  #listSources({ topicId }: RecordCopyRequest, batches: readonly Uint8Array[]): [CopyKind, string[]][] {
    const { codec, fetchPath } = this.#context
    const records = [fetchPath.route(topicId)?.topic.name ?? UNKNOWN_SOURCE]
    const results: string[] = []
    for (const [record] of recordsIn(batches, codec)) {
      records.push(...listCopyOrigins(record).map(({ topic }) => topic))
      results.push(...listResultLinks(record).map(({ topic, keyHash }) => (keyHash === null ? UNKNOWN_SOURCE : topic)))
    }
    return [
      ['records', records],
      ['results', results],
    ]
  }

  /** Reads batches that contain only the requested records. Returns null if they are currently unreadable. */
  async #read({ topicId, partition, offsets, isKept }: RecordCopyRequest): Promise<Uint8Array[] | null> {
    const { fetchPath } = this.#context
    const batches: Uint8Array[] = []
    const route = fetchPath.route(topicId)
    const bounds = { recordsMax: offsets.length, bytesMax: limits.BATCH_BYTES_MAX, takesExpired: isKept }
    for (let left = offsets; left.length > 0;) {
      const slicer =
        route?.has(partition) === true ? await readRecordsAtOffsets(fetchPath, route, partition, left, bounds) : null
      if (slicer === null) return null
      batches.push(...slicer.batches)
      left = left.filter((offset) => offset >= slicer.nextOffset)
    }
    return batches
  }

  /** Opens a produce session. Returns an error if the topic is unusable, or null if the caller should retry. */
  async #open(topic: string, transaction: DeferredTransactionHandle): Promise<ProduceSession | ProduceRefusal | null> {
    const { producePath, createTopic } = this.#context
    const session = await producePath.open({
      topic,
      partition: null,
      acks: 'all',
      timeoutMs: COPY_TIMEOUT_MS,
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
    if (session.kind === 'indexed-transaction') return session
    if (session.kind === 'unknown-topic' || session.kind === 'may-not-create') await createTopic(topic)
    return null
  }

  /**
   * Schedules the delayed copies. Returns null on success. It also returns null if an earlier attempt scheduled the
   * copies and they have already been delivered.
   */
  async #schedule(topicId: TopicId, delayed: ScheduledRecordBuffer): Promise<ScheduleServiceRefusal | null> {
    if (delayed.count === 0) return null
    const scheduled = await this.#context.schedules.schedule(topicId, delayed)
    return scheduled.kind === 'kept-scheduled' || scheduled.kind === 'scheduled-ended' ? null : scheduled
  }
}

/**
 * Yields the records of the batches with their append times and epochs, reusing one object. Each record gets the TTL that
 * remains at `copiedAtMs`. If `copiedAtMs` is null, the records have no TTL.
 */
function* recordsIn(
  batches: readonly Uint8Array[],
  codec: Codec,
  copiedAtMs: number | null = null,
): Iterable<[record: RecordFieldSpans, appendedAt: number, epoch: number]> {
  const reader = new RecordReader()
  for (const batch of batches) {
    reader.open(batch, 0, codec)
    const ttlMs = copiedAtMs === null ? 0 : remainingTtlMs(batch, copiedAtMs)
    for (let record = reader.next(); record !== null; record = reader.next()) {
      record.tags = reader.tags?.tagsOf(reader.ordinal) ?? []
      record.ttlMs = ttlMs
      yield [record, appendedAtOf(batch, 0), leaderEpochOf(batch, 0)]
    }
  }
}

/** Returns the remaining TTL of a batch at `atMs`, or 0 if it has no TTL. */
function remainingTtlMs(batch: Uint8Array, atMs: number): number {
  const ttlMs = ttlMsOf(batch, 0)
  return ttlMs === 0 ? 0 : Math.max(1, appendedAtOf(batch, 0) + ttlMs - atMs)
}
