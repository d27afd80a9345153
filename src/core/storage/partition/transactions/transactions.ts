// The transaction state of a partition, derived from its batches. A producer id and epoch identify one transaction
// permanently.
//
//   first batch ── open ── marker ── ended (committed or aborted)
//
// Open transactions block readers: the last stable offset is the first offset of the oldest transaction that is open or
// whose marker is uncommitted. Each producer's latest ended transaction is retained for the maximum transaction
// duration, so that late batches are rejected. Aborted transactions are retained while their records may be in the log.
// At a size limit, new transactions are rejected instead of evicting required state.

import { Deque, isBugInjected, limits } from '../../../foundation/base/index.ts'
import {
  appendedAtOf,
  baseOffsetOf,
  isCommitMarker,
  isControlBatch,
  isTransactionMarker,
  isTransactional,
  lastOffsetOf,
  producerEpochOf,
  producerIdOf,
  recordCountOf,
} from '../../record/index.ts'
import type { AppendSuccess, AppendRefusal } from '../append-outcome.ts'
import { type AbortedTransactionsSnapshot, AbortedTransactions } from './aborted.ts'

export interface OpenTransaction {
  readonly producerId: number
  readonly producerEpoch: number
  readonly firstOffset: number
  /** The offset after the transaction's latest record. */
  endOffset: number
}

/** A producer's most recently ended transaction in this partition. */
export interface EndedTransaction {
  readonly producerId: number
  readonly producerEpoch: number
  readonly isCommitted: boolean
  /** The offset of the marker. `appendedAt` is its timestamp. */
  readonly offset: number
  readonly appendedAt: number
}

export class PartitionTransactions {
  /** The offset after the latest transactional batch or marker, or 0 if there has never been one. */
  end = 0
  /**
   * The offset after the last record that would be visible to readers if all open transactions aborted. It is tracked
   * from the first transaction in the partition onwards.
   */
  #visibleEnd = 0
  readonly #open = new Map<string, OpenTransaction>()
  /** Ended transactions by producer id, in marker order. */
  readonly #ended = new Map<number, EndedTransaction>()
  readonly #aborted = new AbortedTransactions()
  /**
   * The transactions that block readers, ordered by first offset. A transaction blocks readers from its first batch
   * until its marker is committed.
   */
  readonly #blockingReaders = new Set<OpenTransaction>()
  readonly #ending = new Deque<{ readonly transaction: OpenTransaction; readonly markerOffset: number }>()
  readonly #max: number

  constructor(max: number = limits.TRANSACTIONS_PER_PARTITION_MAX) {
    this.#max = max
  }

  get openCount(): number {
    return this.#open.size
  }

  get open(): Iterable<OpenTransaction> {
    return this.#open.values()
  }

  /** The number of open and recently ended transactions. */
  get trackedCount(): number {
    return this.#open.size + this.#ended.size
  }

  get abortedCount(): number {
    return this.#aborted.count
  }

  // --- reads ---------------------------------------------------------------------------------------------------------

  /** Returns the last stable offset. All lower offsets are committed, and so are the markers of their transactions. */
  stableEnd(highWatermark: number): number {
    if (this.#blockingReaders.size === 0) return highWatermark
    for (let next = this.#ending.first(); next !== undefined && next.markerOffset < highWatermark;) {
      this.#blockingReaders.delete(next.transaction)
      this.#ending.shift()
      next = this.#ending.first()
    }
    for (const { firstOffset } of this.#blockingReaders) {
      const isLate = NARU_INJECT_BUGS && isBugInjected('serve-first-open')
      return Math.min(highWatermark, isLate ? firstOffset + 1 : firstOffset)
    }
    return highWatermark
  }

  /** Returns the offset after the last visible record below `stableEnd`, or `stableEnd` if that is unknown. */
  visibleEnd(stableEnd: number): number {
    return this.end === 0 ? stableEnd : Math.min(stableEnd, this.#visibleEnd)
  }

  /** Whether a batch below the last stable offset belongs to an aborted transaction. */
  readonly isAborted = (bytes: Uint8Array, at: number): boolean =>
    isTransactional(bytes, at) && this.#aborted.has(producerIdOf(bytes, at), producerEpochOf(bytes, at))

  // --- appends -------------------------------------------------------------------------------------------------------

  /**
   * Validates a transactional batch. Returns null if the batch belongs to an open transaction or may start a new one.
   */
  validateBatch(producerId: number, producerEpoch: number, appendedAt: number): AppendRefusal | null {
    if (this.#open.has(keyOf(producerId, producerEpoch))) return null
    const ended = this.#ended.get(producerId)
    if (ended !== undefined && ended.producerEpoch >= producerEpoch) return refusalOf(ended, producerEpoch)
    const isFull = this.#aborted.count + this.#open.size >= limits.ABORTED_PER_PARTITION_MAX
    return isFull || !this.#hasCapacity(appendedAt) ? { kind: 'too-many-transactions' } : null
  }

  /**
   * Validates a transaction marker. The marker is accepted even if the transaction has no batches in this partition,
   * because they may still be in flight. A repeated marker is a duplicate, and a marker with the opposite outcome is
   * rejected.
   */
  validateMarker(bytes: Uint8Array, at: number, appendedAt: number): AppendSuccess | AppendRefusal | null {
    const producerId = producerIdOf(bytes, at)
    const producerEpoch = producerEpochOf(bytes, at)
    if (this.#open.has(keyOf(producerId, producerEpoch))) return null
    const ended = this.#ended.get(producerId)
    if (ended === undefined || ended.producerEpoch < producerEpoch) {
      return this.#hasCapacity(appendedAt) ? null : { kind: 'too-many-transactions' }
    }
    const isRepeat = ended.producerEpoch === producerEpoch && ended.isCommitted === isCommitMarker(bytes, at)
    if (!isRepeat) return refusalOf(ended, producerEpoch)
    const { offset } = ended
    return { kind: 'duplicate', baseOffset: offset, lastOffset: offset, count: 1, appendedAt: ended.appendedAt }
  }

  /**
   * Returns true if the partition can track one more transaction. At the limit, the oldest ended transaction may be
   * evicted. Eviction requires that the maximum transaction duration has passed since that transaction ended.
   */
  #hasCapacity(appendedAt: number): boolean {
    if (this.#open.size + this.#ended.size < this.#max) return true
    for (const ended of this.#ended.values()) return ended.appendedAt < appendedAt - limits.TRANSACTION_MS_MAX
    return false
  }

  /** Applies a batch. Each batch of the log must be applied once, in order. */
  apply(bytes: Uint8Array, at: number): void {
    if (!isTransactional(bytes, at)) {
      if (this.end > 0 && !isControlBatch(bytes, at) && recordCountOf(bytes, at) > 0) {
        this.#visibleEnd = lastOffsetOf(bytes, at) + 1
      }
      return
    }
    if (this.end === 0) this.#visibleEnd = baseOffsetOf(bytes, at)
    this.end = lastOffsetOf(bytes, at) + 1
    if (isTransactionMarker(bytes, at)) this.#applyMarker(bytes, at)
    else this.#applyDataBatch(bytes, at)
  }

  #applyDataBatch(bytes: Uint8Array, at: number): void {
    const producerId = producerIdOf(bytes, at)
    const producerEpoch = producerEpochOf(bytes, at)
    const known = this.#open.get(keyOf(producerId, producerEpoch))
    if (known !== undefined) {
      known.endOffset = this.end
      return
    }
    this.#evictIfFull(appendedAtOf(bytes, at))
    this.restoreOpen({ producerId, producerEpoch, firstOffset: baseOffsetOf(bytes, at), endOffset: this.end })
  }

  #applyMarker(bytes: Uint8Array, at: number): void {
    const producerId = producerIdOf(bytes, at)
    const producerEpoch = producerEpochOf(bytes, at)
    const isCommitted = isCommitMarker(bytes, at)
    const offset = baseOffsetOf(bytes, at)
    const appendedAt = appendedAtOf(bytes, at)
    const key = keyOf(producerId, producerEpoch)
    const transaction = this.#open.get(key)
    if (transaction === undefined) {
      this.#evictIfFull(appendedAt)
    } else {
      this.#open.delete(key)
      this.#ending.push({ transaction, markerOffset: offset })
      if (isCommitted) this.#visibleEnd = Math.max(this.#visibleEnd, transaction.endOffset)
      else this.#aborted.add(producerId, producerEpoch, offset)
    }
    const latest = this.#ended.get(producerId)
    if (latest !== undefined && latest.producerEpoch > producerEpoch) return
    this.#ended.delete(producerId)
    this.#ended.set(producerId, { producerId, producerEpoch, isCommitted, offset, appendedAt })
  }

  #evictIfFull(appendedAt: number): void {
    if (this.#open.size + this.#ended.size < this.#max) return
    for (const { producerId, appendedAt: endedAt } of this.#ended.values()) {
      if (endedAt < appendedAt - limits.TRANSACTION_MS_MAX) this.#ended.delete(producerId)
      return
    }
  }

  /** Removes the ended transactions whose marker was appended before `beforeMs`. */
  expire(beforeMs: number): void {
    for (const { producerId, appendedAt } of this.#ended.values()) {
      if (appendedAt >= beforeMs) return
      this.#ended.delete(producerId)
    }
  }

  /** Removes the aborted transactions below `offset`. The log must contain no aborted records below it. */
  forgetAborted(offset: number): void {
    if (this.#aborted.count > 0) this.#aborted.forgetBelow(offset)
  }

  // --- snapshots -----------------------------------------------------------------------------------------------------

  /** Captures the current state, or returns null if the partition has never had a transaction. */
  capture(): PartitionTransactionsSnapshot | null {
    if (this.end === 0) return null
    return {
      end: this.end,
      visibleEnd: this.#visibleEnd,
      open: Array.from(this.#open.values(), (one) => ({ ...one })),
      ended: [...this.#ended.values()],
      aborted: this.#aborted.capture(),
    }
  }

  /** Restores the offsets from a snapshot. Call it before restoring the transactions in snapshot order. */
  restore(end: number, visibleEnd: number): void {
    this.end = end
    this.#visibleEnd = visibleEnd
  }

  restoreOpen(transaction: OpenTransaction): void {
    this.#open.set(keyOf(transaction.producerId, transaction.producerEpoch), transaction)
    this.#blockingReaders.add(transaction)
  }

  restoreEnded(transaction: EndedTransaction): void {
    this.#ended.set(transaction.producerId, transaction)
  }

  restoreAborted(producerId: number, producerEpoch: number, markerOffset: number): void {
    this.#aborted.add(producerId, producerEpoch, markerOffset)
  }
}

/** A point-in-time copy of the transaction state. Later appends do not change it. */
export interface PartitionTransactionsSnapshot {
  readonly end: number
  readonly visibleEnd: number
  readonly open: readonly OpenTransaction[]
  readonly ended: readonly EndedTransaction[]
  readonly aborted: readonly AbortedTransactionsSnapshot[]
}

const keyOf = (producerId: number, producerEpoch: number): string => `${producerId} ${producerEpoch}`

/**
 * Builds the refusal for a write to an ended transaction. Only the outcome of a producer's latest transaction is known,
 * so older epochs are fenced.
 */
function refusalOf({ producerEpoch: currentEpoch, isCommitted }: EndedTransaction, epoch: number): AppendRefusal {
  if (epoch < currentEpoch) return { kind: 'producer-fenced', currentEpoch }
  return { kind: 'transaction-ended', isCommitted, by: null }
}
