// Produces batches that are already in the storage format to one partition. All batches are validated before the first
// is appended. They are appended in order until one is rejected, and each is acknowledged by its own commit.

import { limits } from '../base/index.ts'
import type { CommitFate, CommitWaiter } from '../partition/index.ts'
import {
  admitBatchLater,
  batchBytesOf,
  NO_PRODUCER,
  producerIdOf,
  recordCountOf,
  RecordReader,
  recordsBytesOf,
  type TransactionName,
  ttlMsOf,
} from '../record/index.ts'
import type { TopicImage } from '../cluster/index.ts'
import {
  type AppendPlace,
  type Offered,
  joinResults,
  type PartitionResult,
  type ProduceRefusal,
  produceRefusalOf,
} from '../contracts/index.ts'
import type { TopicRoute } from '../replicas/index.ts'
import { ttlRefusal } from './record-refusal.ts'
import type { ProduceHost, ProduceOutcome, ProduceRequest } from './request.ts'

/**
 * Bytes of records to validate before yielding to the event loop, which takes a few milliseconds. A single batch may be
 * larger.
 */
const TURN_BYTES_MAX = 2 * 1024 * 1024

/**
 * Validates all batches, and returns null if they are valid. It yields to the event loop, so `bytes` must not change
 * until it resolves.
 */
export async function admitBatches(
  bytes: Uint8Array,
  { codec, featureLevel }: Pick<ProduceHost, 'codec' | 'featureLevel'>,
  { topic, config }: TopicRoute,
  transaction: TransactionName | null,
  turn: () => Promise<void>,
): Promise<ProduceRefusal | null> {
  const reader = config.cleanup === 'delete' ? null : new RecordReader()
  let batch = 0
  let numbered = 0
  let recordCount = 0
  let turnBytes = 0
  for (let at = 0; at < bytes.length; batch++) {
    const { fault, records } = await admitBatchLater(bytes, at, bytes.length, codec, config.recordBytesMax, transaction)
    if (fault !== null) return { kind: 'bad-batch', fault, batch }
    const refusal = ttlMsOf(bytes, at) > 0 ? ttlRefusal(topic.name, config.cleanup, recordCount, featureLevel) : null
    if (refusal !== null) return refusal
    if (reader?.open(bytes, at, codec, records) === true) {
      for (let record = reader.next(); record !== null; record = reader.next()) {
        if (record.keyStart < 0)
          return { kind: 'key-required', topic: topic.name, record: recordCount + reader.ordinal }
      }
    }
    recordCount += recordCountOf(bytes, at)
    if (producerIdOf(bytes, at) !== NO_PRODUCER) numbered++
    turnBytes += recordsBytesOf(bytes, at)
    at += batchBytesOf(bytes, at)
    if (turnBytes < TURN_BYTES_MAX || at >= bytes.length) continue
    turnBytes = 0
    await turn()
  }
  const batchesMax = limits.PRODUCER_BATCHES_KEPT
  if (numbered > batchesMax) return { kind: 'too-many-batches', batches: numbered, batchesMax }
  return batch > 0 ? null : { kind: 'bad-batch', fault: { kind: 'cut', detail: 'the body is empty' }, batch: 0 }
}

interface Append {
  result: PartitionResult
  firstRecord: number
  fate: 'late' | CommitFate
}

export async function appendBatches(
  host: ProduceHost,
  route: TopicRoute,
  place: AppendPlace,
  request: ProduceRequest,
  bytes: Uint8Array,
): Promise<ProduceOutcome> {
  const appends: Append[] = []
  const waiting = new Waiting(place, request.acks)
  let refused: ProduceRefusal | null = null
  let expectOffset = request.expectOffset
  let recordCount = 0
  for (let at = 0; at < bytes.length && refused === null;) {
    const batch = bytes.subarray(at, at + batchBytesOf(bytes, at))
    at += batch.length
    const appended = await appendPatiently(host, place, batch, expectOffset)
    if (appended.kind !== 'appended' && appended.kind !== 'duplicate' && appended.kind !== 'kept') {
      refused = refusalOfOffer(appended, route.topic, place.partition)
      // The error reveals log state, which must be durable before the error is returned.
      await place.settled()
      continue
    }
    const { baseOffset, lastOffset, count, appendedAt } = appended
    if (expectOffset !== null) expectOffset = lastOffset + 1
    const result = { partition: place.partition, baseOffset, lastOffset, count, appendedAt }
    const append: Append = { result, firstRecord: recordCount, fate: 'late' }
    appends.push(append)
    recordCount += recordCountOf(batch, 0)
    if (appended.kind === 'kept' || place.isAcknowledged(lastOffset, request.acks)) append.fate = 'committed'
    else waiting.add(append, lastOffset)
  }
  if (request.acks !== '0') await waiting.settledOrLate(host, request.timeoutMs)
  waiting.forget()
  place.end()
  return outcomeOf(route, place, request, appends, { refused, recordCount })
}

/** The batches of one request that are waiting for their commit. */
class Waiting {
  readonly #place: AppendPlace
  readonly #acks: ProduceRequest['acks']
  readonly #waiters = new Set<CommitWaiter>()
  #onSettled: (() => void) | null = null

  constructor(place: AppendPlace, acks: ProduceRequest['acks']) {
    this.#place = place
    this.#acks = acks
  }

  add(append: Append, lastOffset: number): void {
    const waiter: CommitWaiter = {
      lastOffset,
      settle: (fate) => {
        append.fate = fate
        this.#waiters.delete(waiter)
        if (this.#waiters.size === 0) this.#onSettled?.()
      },
    }
    this.#waiters.add(waiter)
    this.#place.tellAcknowledged(waiter, this.#acks)
  }

  /** Resolves when all batches have an outcome, or after `timeoutMs`. */
  async settledOrLate(host: ProduceHost, timeoutMs: number | null): Promise<void> {
    if (this.#waiters.size === 0) return
    const settled = new Promise<void>((resolve) => (this.#onSettled = resolve))
    if (timeoutMs === null) await settled
    else await host.expired(settled, timeoutMs)
  }

  forget(): void {
    for (const waiter of this.#waiters) this.#place.forget(waiter, this.#acks)
  }
}

function outcomeOf(
  route: TopicRoute,
  place: AppendPlace,
  { acks, timeoutMs }: ProduceRequest,
  appends: readonly Append[],
  { refused, recordCount }: { refused: ProduceRefusal | null; recordCount: number },
): ProduceOutcome {
  let result: PartitionResult | null = null
  let refusal = refused
  let firstUnaccepted = recordCount
  for (const append of appends.toReversed()) {
    if (append.fate === 'committed' || acks === '0') {
      result = result === null ? append.result : joinResults(append.result, result)
      continue
    }
    refusal = append.fate === 'late' ? { kind: 'ack-timeout', timeoutMs: timeoutMs! } : place.refusalOf(append.fate)
    firstUnaccepted = append.firstRecord
  }
  return {
    topic: route.topic,
    created: false,
    replayed: false,
    count: result?.count ?? 0,
    partitions: result === null ? [] : [result],
    refusal,
    firstUnaccepted: refusal === null ? null : firstUnaccepted,
  }
}

/**
 * Appends a batch. If it is ahead of the producer's sequence, waits briefly for its predecessor, because several
 * batches can be in flight.
 */
export async function appendPatiently(
  host: ProduceHost,
  place: AppendPlace,
  batch: Uint8Array,
  expectOffset: number | null,
): Promise<Offered> {
  const deadlineMs = host.monotonicMs() + limits.PRODUCER_GAP_WAIT_MS
  for (;;) {
    const offered = place.append(batch, expectOffset)
    // For a remote partition, the leader does the waiting.
    if (offered instanceof Promise) return offered
    if (offered.kind !== 'sequence-gap' || !offered.isAhead) return offered
    if (host.monotonicMs() >= deadlineMs) return offered
    // A commit wakes this wait, and by then the preceding batch has been appended.
    if ((await host.advanced(place, deadlineMs)) !== 'advanced') return place.append(batch, expectOffset)
  }
}

type NotTaken = Exclude<Offered, { kind: 'appended' | 'duplicate' | 'kept' }>

export function refusalOfOffer(offered: Offered, topic: TopicImage, partition: number): ProduceRefusal {
  return offered.kind === 'refused'
    ? offered.refusal
    : produceRefusalOf(offered as Exclude<NotTaken, { kind: 'refused' }>, topic, partition)
}
