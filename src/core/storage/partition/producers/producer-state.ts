// The state that a partition derives from its batches: producers, idempotency keys and transactions. Every replica
// derives the same state from the same batches through `apply`.

import { assert, limits } from '../../../foundation/base/index.ts'
import {
  appendedAtOf,
  baseOffsetOf,
  baseSequenceOf,
  BATCH_HEADER_BYTES,
  findMetaEntry,
  hasProducerSequence,
  lastOffsetDeltaOf,
  metaBytesOf,
  MetaEntryType,
  producerEpochOf,
  producerIdOf,
  readIdempotencyEntry,
  readRecordKeys,
} from '../../record/index.ts'
import { IdempotencyKeys, type IdempotencyKeyBudget } from '../idempotency-keys.ts'
import { PartitionTransactions } from '../transactions/transactions.ts'
import { ProducerTable } from './producers.ts'

export class ProducerState {
  readonly producers: ProducerTable
  readonly keys: IdempotencyKeys
  readonly transactions = new PartitionTransactions()
  /** All batches below this offset have been applied. */
  nextOffset: number

  constructor(nextOffset: number, budget: IdempotencyKeyBudget, producers = new ProducerTable()) {
    this.nextOffset = nextOffset
    this.producers = producers
    this.keys = new IdempotencyKeys(budget)
  }

  /** Whether there is no state that a snapshot would need to preserve. */
  get isEmpty(): boolean {
    return this.producers.count === 0 && this.keys.count === 0 && this.transactions.end === 0
  }

  /** The number of entries that determine the size of a snapshot. */
  get entryCount(): number {
    return this.producers.count + this.keys.count + this.transactions.abortedCount
  }

  /** Applies a stamped batch. Each batch of the log must be applied once, in order. Offset gaps are allowed. */
  apply(bytes: Uint8Array, at: number, expiryMs: number): void {
    const baseOffset = baseOffsetOf(bytes, at)
    assert(baseOffset >= this.nextOffset, 'batches come in order')
    const count = lastOffsetDeltaOf(bytes, at) + 1
    this.nextOffset = baseOffset + count
    const appendedAt = appendedAtOf(bytes, at)
    // Expire old entries on every batch. Otherwise a snapshot could retain a producer's state after compaction has
    // removed that producer's batches because of their age.
    this.expire(appendedAt - expiryMs)
    this.transactions.expire(appendedAt - Math.max(expiryMs, limits.TRANSACTION_MS_MAX))
    this.transactions.apply(bytes, at)
    const recordKeys = readRecordKeys(bytes, at)
    if (recordKeys !== null) return this.keys.applyRecordKeys(recordKeys, baseOffset, appendedAt)
    const hasSequence = hasProducerSequence(bytes, at)
    const keyAt = findIdempotencyEntry(bytes, at)
    if (!hasSequence && keyAt < 0) return
    if (hasSequence) {
      const batch = { baseSequence: baseSequenceOf(bytes, at), count, baseOffset, appendedAt }
      this.producers.apply(producerIdOf(bytes, at), producerEpochOf(bytes, at), batch, expiryMs)
    }
    if (keyAt >= 0) this.keys.apply(readIdempotencyEntry(bytes, keyAt), count, baseOffset, appendedAt, expiryMs)
  }

  expire(beforeMs: number): void {
    this.producers.expire(beforeMs)
    this.keys.expire(beforeMs)
  }
}

/** Returns the byte position of the batch's idempotency entry, or -1 if it has none. */
export function findIdempotencyEntry(bytes: Uint8Array, at: number): number {
  const metaBytes = metaBytesOf(bytes, at)
  if (metaBytes === 0) return -1
  const start = at + BATCH_HEADER_BYTES
  return findMetaEntry(bytes, start, start + metaBytes, MetaEntryType.idempotency)
}
