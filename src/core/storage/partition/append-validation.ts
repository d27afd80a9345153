// Validates a batch on the leader and classifies it as new, duplicate or refused. It changes no state: the partition
// stamps and appends accepted batches.
//
// Duplicates are detected before the expected offset is compared, so a conditional append that is retried after a lost
// response returns its original result instead of a mismatch. The same applies to a retry in a transaction that has
// since ended.

import {
  baseSequenceOf,
  isTransactionMarker,
  hasProducerSequence,
  isTransactional,
  lastOffsetDeltaOf,
  producerEpochOf,
  producerIdOf,
  readIdempotencyEntry,
  isControlBatch,
  needsAsyncInflate,
  RecordAttribute,
  RecordReader,
} from '../record/index.ts'
import type { AppendSuccess, AppendRefusal } from './append-outcome.ts'
import { findIdempotencyEntry, type ProducerState } from './producers/producer-state.ts'
import type { KafkaSequenceRule } from './producers/producers.ts'
import type { Codec } from '../../foundation/ports/index.ts'

export interface AppendCheckContext {
  /** The base offset and timestamp that the batch would receive. */
  baseOffset: number
  appendedAt: number
  expectOffset: number | null
  expiryMs: number
  sequenceRule?: KafkaSequenceRule | undefined
}

/**
 * Returns null if the batch should be appended, and otherwise the duplicate result or the refusal. `batch` must be one
 * complete, admitted batch.
 */
export function validateAppend(
  state: ProducerState,
  batch: Uint8Array,
  offer: AppendCheckContext,
): AppendSuccess | AppendRefusal | null {
  const { transactions } = state
  const { appendedAt } = offer
  if (isTransactionMarker(batch, 0)) return transactions.validateMarker(batch, 0, appendedAt)
  const result = checkProducerSequence(state, batch, offer) ?? checkIdempotencyKey(state, batch)
  if (isTransactional(batch, 0) && result?.kind !== 'duplicate') {
    const refusal = transactions.validateBatch(producerIdOf(batch, 0), producerEpochOf(batch, 0), appendedAt)
    if (refusal !== null) return refusal
  }
  return result ?? checkExpectedOffset(state, offer)
}

function checkProducerSequence(
  state: ProducerState,
  batch: Uint8Array,
  offer: AppendCheckContext,
): AppendSuccess | AppendRefusal | null {
  if (!hasProducerSequence(batch, 0)) return null
  const result = state.producers.check(
    producerIdOf(batch, 0),
    producerEpochOf(batch, 0),
    baseSequenceOf(batch, 0),
    lastOffsetDeltaOf(batch, 0) + 1,
    offer.appendedAt,
    offer.expiryMs,
    offer.sequenceRule,
  )
  if (result.kind === 'next') return null
  if (result.kind !== 'duplicate') return result
  const { baseOffset, count, appendedAt } = result.first
  return { kind: 'duplicate', baseOffset, lastOffset: baseOffset + count - 1, count, appendedAt }
}

function checkIdempotencyKey(state: ProducerState, batch: Uint8Array): AppendSuccess | AppendRefusal | null {
  const at = findIdempotencyEntry(batch, 0)
  if (at < 0) return null
  const result = state.keys.check(readIdempotencyEntry(batch, at), lastOffsetDeltaOf(batch, 0) + 1)
  if (result.kind === 'next') return null
  if (result.kind !== 'duplicate') return result
  const { baseOffset, lastOffset, count, appendedAt } = result.range
  return { kind: 'duplicate', baseOffset, lastOffset, count, appendedAt }
}

/**
 * Validates the expected offset of a conditional append against the offset after the last record that consumers can
 * see. That offset can be below the log end, because transaction markers and aborted records are hidden.
 */
function checkExpectedOffset(
  { transactions }: ProducerState,
  { expectOffset, baseOffset }: AppendCheckContext,
): AppendRefusal | null {
  if (expectOffset === null || expectOffset === baseOffset) return null
  const seenEnd = transactions.openCount > 0 ? baseOffset : transactions.visibleEnd(baseOffset)
  if (expectOffset >= seenEnd && expectOffset < baseOffset) return null
  return { kind: 'offset-mismatch', nextOffset: baseOffset }
}

/** Whether a batch is a marker, or is small and consists of tombstones. */
export function addsNoData(batch: Uint8Array, codec: Codec): boolean {
  if (isControlBatch(batch, 0)) return true
  const reader = new RecordReader()
  if (needsAsyncInflate(batch, 0) || !reader.open(batch, 0, codec)) return false
  for (let record = reader.next(); record !== null; record = reader.next())
    if ((record.attributes & RecordAttribute.tombstone) === 0) return false
  return true
}
