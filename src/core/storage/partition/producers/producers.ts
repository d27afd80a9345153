// Tracks the epoch and the last few batches of each idempotent producer in a partition. The state depends only on the
// appended batches, so leaders, followers and log recovery produce identical state.
//
// Within an epoch, sequences are contiguous, count records and wrap at 2^32. A new epoch starts at 0. A producer is
// removed if it is idle for longer than the expiry, or if it is the least recently active one when the limit is
// exceeded. Its later batches are rejected as unknown unless it restarts at sequence 0.
//
// A Kafka producer's sequences wrap at 2^31. Most Kafka clients cannot recover from being removed, so an unknown one may
// continue at any sequence, but only if it can have been removed. Otherwise its first batch is merely late, and
// accepting a later one would lose it.

import { isKafkaProducerId, KAFKA_SEQUENCES, limits, lowestKafkaProducerIdAt } from '../../../foundation/base/index.ts'

export interface ProducerBatch {
  readonly baseSequence: number
  readonly count: number
  readonly baseOffset: number
  readonly appendedAt: number
}

/** The state of one producer. It is immutable, so a snapshot only needs to keep references. */
export interface ProducerStateEntry {
  readonly producerId: number
  readonly epoch: number
  /** The most recent batches, oldest first. There are at most `PRODUCER_BATCHES_KEPT` or `KAFKA_PARTS_KEPT`. */
  readonly batches: readonly ProducerBatch[]
}

/** What the leader knows about a Kafka batch beyond its header. It affects only whether the batch is accepted. */
export interface KafkaSequenceRule {
  /** True if the producer's earlier batches are lost for good, so that its sequence may skip ahead. */
  readonly maySkip: boolean
  /** The epoch of the first transaction of the producer's session. Sequences continue across its transactions. */
  readonly firstEpoch?: number | undefined
}

export type SequenceCheckResult =
  | { kind: 'next' }
  | { kind: 'duplicate'; first: ProducerBatch }
  | { kind: 'producer-fenced'; currentEpoch: number }
  | { kind: 'sequence-gap'; expectedSequence: number; isAhead: boolean }
  | { kind: 'producer-unknown' }

/** Enough stored batches to recognize each request that a Kafka producer can have in flight. */
export const KAFKA_PARTS_KEPT = limits.KAFKA_PRODUCES_IN_FLIGHT_MAX * limits.KAFKA_BATCH_PARTS_MAX
const SEQUENCES = 0x1_0000_0000
const NEXT: SequenceCheckResult = { kind: 'next' }
const UNKNOWN: SequenceCheckResult = { kind: 'producer-unknown' }
const NO_BATCH: ProducerBatch = { baseSequence: 0, count: 0, baseOffset: 0, appendedAt: 0 }

/** Whether a captured entry only carries the highest id of a removed Kafka producer. */
export function isRemovalMark({ producerId, batches }: ProducerStateEntry): boolean {
  return isKafkaProducerId(producerId) && batches[0].count === 0
}

/** A node in the list of producers, which is ordered from least to most recently active. */
interface LruNode {
  producer: ProducerStateEntry
  before: LruNode | null
  after: LruNode | null
}

export class ProducerTable {
  readonly #byId = new Map<number, LruNode>()
  #leastRecent: LruNode | null = null
  #latest: LruNode | null = null
  readonly #producersMax: number
  /** Batches appended before this time have expired, even if their producer is still active. */
  #sinceMs = Number.NEGATIVE_INFINITY
  /** The highest id of a Kafka producer that has been removed. A replay of a trimmed log can find a lower one. */
  #removedKafkaId = -1

  constructor(producersMax: number = limits.PRODUCERS_PER_PARTITION_MAX) {
    this.#producersMax = producersMax
  }

  get count(): number {
    return this.#byId.size
  }

  /** Returns the current producers, least recently active first, after the removal mark if there is one. */
  capture(): readonly ProducerStateEntry[] {
    const producers: ProducerStateEntry[] = []
    if (this.#removedKafkaId >= 0) producers.push({ producerId: this.#removedKafkaId, epoch: 0, batches: [NO_BATCH] })
    for (let node = this.#leastRecent; node !== null; node = node.after) {
      producers.push(withoutExpiredBatches(node.producer, this.#sinceMs))
    }
    return producers
  }

  /** Returns the producer's state, unless it is unknown or has been idle since before `sinceMs`. */
  find(producerId: number, sinceMs: number): ProducerStateEntry | null {
    const producer = this.#byId.get(producerId)?.producer
    return producer === undefined || lastAppendedAt(producer) < sinceMs ? null : producer
  }

  /** Validates the epoch and sequence of a batch to be appended at `appendedAt`, without changing the state. */
  check(
    producerId: number,
    epoch: number,
    baseSequence: number,
    count: number,
    appendedAt: number,
    expiryMs: number,
    rule?: KafkaSequenceRule,
  ): SequenceCheckResult {
    const producer = this.find(producerId, appendedAt - expiryMs)
    const isKafka = isKafkaProducerId(producerId)
    const mayStart = baseSequence === 0 || rule?.maySkip === true
    if (producer === null) {
      const mayBeRemoved =
        this.#byId.has(producerId) ||
        producerId <= Math.max(this.#removedKafkaId, lowestKafkaProducerIdAt(appendedAt - expiryMs))
      return mayStart || (isKafka && mayBeRemoved && rule?.firstEpoch === undefined) ? NEXT : UNKNOWN
    }
    if (epoch < producer.epoch) return { kind: 'producer-fenced', currentEpoch: producer.epoch }
    if ((rule?.firstEpoch ?? epoch) > producer.epoch) return mayStart ? NEXT : sequenceGap(baseSequence, 0)
    // A batch of an earlier transaction does not share this one's outcome, so it cannot stand in for the new batch.
    for (const first of epoch === producer.epoch
      ? withoutExpiredBatches(producer, appendedAt - expiryMs).batches
      : []) {
      if (first.baseSequence === baseSequence && first.count === count) return { kind: 'duplicate', first }
    }
    const last = producer.batches.at(-1)!
    const sequences = isKafka ? KAFKA_SEQUENCES : SEQUENCES
    const expectedSequence = (last.baseSequence + last.count) % sequences
    if (rule?.maySkip === true && baseSequence > expectedSequence) return NEXT
    return baseSequence % sequences === expectedSequence ? NEXT : sequenceGap(baseSequence, expectedSequence)
  }

  /** Records a batch that has been appended to the log. */
  apply(producerId: number, epoch: number, batch: ProducerBatch, expiryMs: number): void {
    // The clock has been set back by more than the expiry. A new batch must not count as expired.
    if (batch.appendedAt < this.#sinceMs) this.#sinceMs = batch.appendedAt - expiryMs
    this.expire(batch.appendedAt - expiryMs)
    const node = this.#byId.get(producerId)
    const known = node?.producer
    const batches = known !== undefined && known.epoch === epoch ? [...known.batches, batch] : [batch]
    if (batches.length > (isKafkaProducerId(producerId) ? KAFKA_PARTS_KEPT : limits.PRODUCER_BATCHES_KEPT))
      batches.shift()
    if (node !== undefined) this.#unlink(node)
    this.#append({ producerId, epoch, batches })
    if (this.#byId.size > this.#producersMax) this.#forget(this.#leastRecent!)
  }

  /** Removes the producers that have been idle since before `beforeMs`. */
  expire(beforeMs: number): void {
    this.#sinceMs = Math.max(this.#sinceMs, beforeMs)
    while (this.#leastRecent !== null && lastAppendedAt(this.#leastRecent.producer) < beforeMs) {
      this.#forget(this.#leastRecent)
    }
  }

  /** Restores one producer. Producers must be restored in snapshot order. */
  restore(producer: ProducerStateEntry): void {
    if (isRemovalMark(producer)) this.#removedKafkaId = producer.producerId
    else this.#append(producer)
  }

  #append(producer: ProducerStateEntry): void {
    const node: LruNode = { producer, before: this.#latest, after: null }
    if (this.#latest === null) this.#leastRecent = node
    else this.#latest.after = node
    this.#latest = node
    this.#byId.set(producer.producerId, node)
  }

  #forget(node: LruNode): void {
    this.#unlink(node)
    const { producerId } = node.producer
    this.#byId.delete(producerId)
    if (isKafkaProducerId(producerId)) this.#removedKafkaId = Math.max(this.#removedKafkaId, producerId)
  }

  #unlink({ before, after }: LruNode): void {
    if (before === null) this.#leastRecent = after
    else before.after = after
    if (after === null) this.#latest = before
    else after.before = before
  }
}

/**
 * Drops the batches that are older than `sinceMs`. They may have been deleted from the log, so a replica that replays
 * the log would not have them in its state either.
 */
function withoutExpiredBatches(producer: ProducerStateEntry, sinceMs: number): ProducerStateEntry {
  if (producer.batches[0].appendedAt >= sinceMs) return producer
  return { ...producer, batches: producer.batches.filter(({ appendedAt }) => appendedAt >= sinceMs) }
}

function lastAppendedAt(producer: ProducerStateEntry): number {
  return producer.batches.at(-1)!.appendedAt
}

/**
 * Sequence numbers wrap around, so the shorter modular distance decides whether the batch is ahead of the expected
 * sequence or before it.
 */
function sequenceGap(baseSequence: number, expectedSequence: number): SequenceCheckResult {
  const distance = (baseSequence - expectedSequence + SEQUENCES) % SEQUENCES
  return { kind: 'sequence-gap', expectedSequence, isAhead: distance < SEQUENCES / 2 }
}
