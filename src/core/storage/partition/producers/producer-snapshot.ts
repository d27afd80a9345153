// The snapshot format for a partition's producers, idempotency keys and transactions, which avoids a full log scan at
// startup. It is derived data: a missing or corrupt snapshot costs a longer scan. The file is `<20-digit next
// offset>.producers`, little-endian:
//
//    0 u32 'NRPS'        24 u32 producer count
//    4 u32 version       28 u32 range count
//    8 u64 next offset   32 producers, least recently active first:
//   16 i64 latest epoch         u64 id · u32 epoch · u32 batch count
//          below it             { u32 baseSequence · u32 count · u64 baseOffset · i64 appendedAt }… oldest first
//                          ranges, oldest first: the 12 stored words of range-ring.ts
//                          version 2: transactions, as in transaction-rows.ts
//                          u32 CRC of all preceding bytes
//
// Version 2 is written if the partition has had a transaction. Otherwise version 1 is written, which older executables
// can read.
//
// The epoch ties a snapshot to its log. Offsets are reused only under a later epoch, so if a later epoch starts below
// the snapshot's next offset, the snapshot belongs to a different history.

import { limits, readI64, readU32, readU64, writeU32, writeU64 } from '../../../foundation/base/index.ts'
import type { Codec } from '../../../foundation/ports/index.ts'
import type { IdempotencyKeyBudget } from '../idempotency-keys.ts'
import {
  restoreTransactions,
  TRANSACTION_STATE_BYTES_MAX,
  encodedTransactionStateBytes,
  encodeTransactionState,
  transactionsBelowOffset,
  transactionStateEnd,
} from '../transactions/transaction-rows.ts'
import type { PartitionTransactionsSnapshot } from '../transactions/transactions.ts'
import { ProducerState } from './producer-state.ts'
import { isRemovalMark, KAFKA_PARTS_KEPT, type ProducerStateEntry, type ProducerBatch } from './producers.ts'
import {
  locateIdempotencyRangeInSnapshot,
  countRangesBelowOffset,
  type IdempotencyRangeSnapshot,
  SNAPSHOT_WORDS_PER_IDEMPOTENCY_RANGE,
} from '../range-ring.ts'

const MAGIC = 0x5350_524e
const HEADER_BYTES = 32
const PRODUCER_BYTES = 16
const PRODUCER_BATCH_BYTES = 24
const RANGE_BYTES = SNAPSHOT_WORDS_PER_IDEMPOTENCY_RANGE * 4
const CRC_BYTES = 4
const CHUNK_BYTES = 64 * 1024
/**
 * Number of idempotency entries restored per step. A step takes tens of microseconds, or about a millisecond if a hash
 * table grows.
 */
const RANGES_PER_STEP = 100

export interface ProducerStateSnapshot {
  nextOffset: number
  epoch: number
  producers: readonly ProducerStateEntry[]
  ranges: IdempotencyRangeSnapshot
  /** Null if the partition has never had a transaction. */
  transactions: PartitionTransactionsSnapshot | null
}

/** Captures the current state. Later changes do not affect the capture. */
export function captureProducerState(state: ProducerState, epoch: number): ProducerStateSnapshot {
  const producers = state.producers.capture()
  const transactions = state.transactions.capture()
  return { nextOffset: state.nextOffset, epoch, producers, ranges: state.keys.capture(), transactions }
}

/**
 * Derives the producer state at `offset` from a later state. The result is for a replica whose log starts at `offset`.
 * It lacks the entries that have since expired. This is safe, because the replica would expire them anyway as it
 * replays the log.
 */
export function captureProducerStateBelow(state: ProducerState, offset: number, epoch: number): ProducerStateSnapshot {
  const producers: ProducerStateEntry[] = []
  for (const producer of state.producers.capture()) {
    const batches = producer.batches.filter(({ baseOffset }) => baseOffset < offset)
    if (batches.length > 0) producers.push({ ...producer, batches })
  }
  producers.sort((a, b) => a.batches.at(-1)!.baseOffset - b.batches.at(-1)!.baseOffset)
  const ranges = state.keys.capture()
  const transactions = transactionsBelowOffset(state.transactions.capture(), offset)
  return {
    nextOffset: offset,
    epoch,
    producers,
    ranges: { ...ranges, count: countRangesBelowOffset(ranges, offset) },
    transactions,
  }
}

/** The maximum size of a producer snapshot. */
export const PRODUCER_SNAPSHOT_BYTES_MAX =
  HEADER_BYTES +
  (limits.PRODUCERS_PER_PARTITION_MAX + 1) * (PRODUCER_BYTES + KAFKA_PARTS_KEPT * PRODUCER_BATCH_BYTES) +
  limits.IDEMPOTENCY_RANGES_PER_PARTITION_MAX * RANGE_BYTES +
  TRANSACTION_STATE_BYTES_MAX +
  CRC_BYTES

export function producerSnapshotSizeBytes(capture: ProducerStateSnapshot): number {
  let bytes = HEADER_BYTES + capture.ranges.count * RANGE_BYTES + CRC_BYTES
  if (capture.transactions !== null) bytes += encodedTransactionStateBytes(capture.transactions)
  for (const { batches } of capture.producers) bytes += PRODUCER_BYTES + batches.length * PRODUCER_BATCH_BYTES
  return bytes
}

/** Yields the encoded snapshot in chunks. Each chunk is valid only until the next is requested. */
export function* encodeSnapshot(capture: ProducerStateSnapshot, codec: Codec): Iterable<Uint8Array> {
  const chunk = new Uint8Array(CHUNK_BYTES)
  let at = writeHeader(chunk, capture)
  let crc = 0
  for (const producer of capture.producers) {
    if (at + PRODUCER_BYTES + producer.batches.length * PRODUCER_BATCH_BYTES > CHUNK_BYTES) {
      crc = codec.crc32(chunk.subarray(0, at), crc)
      yield chunk.subarray(0, at)
      at = 0
    }
    at = writeProducer(chunk, at, producer)
  }
  for (let i = 0; i < capture.ranges.count; i++) {
    if (at + RANGE_BYTES > CHUNK_BYTES) {
      crc = codec.crc32(chunk.subarray(0, at), crc)
      yield chunk.subarray(0, at)
      at = 0
    }
    const range = locateIdempotencyRangeInSnapshot(capture.ranges, i)
    for (let word = 0; word < SNAPSHOT_WORDS_PER_IDEMPOTENCY_RANGE; word++)
      writeU32(chunk, at + word * 4, range.page[range.at + word])
    at += RANGE_BYTES
  }
  for (const row of capture.transactions === null ? [] : encodeTransactionState(capture.transactions)) {
    if (at + row.length > CHUNK_BYTES) {
      crc = codec.crc32(chunk.subarray(0, at), crc)
      yield chunk.subarray(0, at)
      at = 0
    }
    chunk.set(row, at)
    at += row.length
  }
  crc = codec.crc32(chunk.subarray(0, at), crc)
  yield chunk.subarray(0, at)
  writeU32(chunk, 0, crc)
  yield chunk.subarray(0, CRC_BYTES)
}

/**
 * Returns the trailing CRC of the encoded state, for comparing replicas. (A CRC over the entire file, including that
 * trailer, would be constant.) State that depends on local trimming and compaction is excluded, because replicas run
 * those at different times.
 */
export function producerSnapshotChecksum(state: ProducerStateSnapshot, codec: Codec): number {
  let sum = 0
  const { open = [], ended = [] } = state.transactions ?? {}
  const isKnown = open.length > 0 || ended.length > 0
  const producers = state.producers.filter((producer) => !isRemovalMark(producer))
  const capture = {
    ...state,
    producers,
    transactions: isKnown ? { end: 0, visibleEnd: 0, open, ended, aborted: [] } : null,
  }
  for (const chunk of encodeSnapshot(capture, codec)) sum = chunk.length === CRC_BYTES ? readU32(chunk, 0) : sum
  return sum
}

export interface SnapshotHeader {
  readonly nextOffset: number
  readonly epoch: number
}

/** Returns the next offset and epoch of a snapshot, or null if it is corrupt or has an unknown version. */
export function readSnapshotHeader(bytes: Uint8Array, codec: Codec): SnapshotHeader | null {
  const end = bytes.length - CRC_BYTES
  if (end < HEADER_BYTES || readU32(bytes, 0) !== MAGIC) return null
  if (readU32(bytes, 4) < 1 || readU32(bytes, 4) > 2) return null
  if (readU32(bytes, end) !== codec.crc32(bytes.subarray(0, end))) return null
  return { nextOffset: readU64(bytes, 8), epoch: readI64(bytes, 16) }
}

/**
 * Returns true if the counts in a snapshot match its size. After a clock correction, versions before 0.4.0 could write
 * a producer without batches. Such a snapshot lacks state, so it passes only if the state cannot be rebuilt.
 */
export function isSnapshotRestorable(bytes: Uint8Array, canRebuild: boolean): boolean {
  const end = bytes.length - CRC_BYTES
  let at = HEADER_BYTES
  for (let i = readU32(bytes, 24); i > 0; i--) {
    if (at + PRODUCER_BYTES > end) return false
    const batchCount = readU32(bytes, at + 12)
    if (batchCount === 0 && canRebuild) return false
    at += PRODUCER_BYTES + batchCount * PRODUCER_BATCH_BYTES
  }
  at += readU32(bytes, 28) * RANGE_BYTES
  return (readU32(bytes, 4) > 1 ? transactionStateEnd(bytes, at) : at) === end
}

/** Restores a verified snapshot in steps and returns the resulting state. */
export function* restoreSnapshot(bytes: Uint8Array, budget: IdempotencyKeyBudget): Generator<void, ProducerState> {
  const state = new ProducerState(readU64(bytes, 8), budget)
  let at = HEADER_BYTES
  for (let i = readU32(bytes, 24); i > 0; i--) at = restoreProducer(bytes, at, state)
  yield
  const words: number[] = new Array<number>(SNAPSHOT_WORDS_PER_IDEMPOTENCY_RANGE).fill(0)
  for (let i = readU32(bytes, 28); i > 0; i--) {
    for (let word = 0; word < SNAPSHOT_WORDS_PER_IDEMPOTENCY_RANGE; word++) words[word] = readU32(bytes, at + word * 4)
    state.keys.restore(words)
    at += RANGE_BYTES
    if (i % RANGES_PER_STEP === 0) yield
  }
  if (readU32(bytes, 4) > 1) yield* restoreTransactions(bytes, at, state.transactions)
  return state
}

function writeHeader(chunk: Uint8Array, capture: ProducerStateSnapshot): number {
  writeU32(chunk, 0, MAGIC)
  writeU32(chunk, 4, capture.transactions === null ? 1 : 2)
  writeU64(chunk, 8, capture.nextOffset)
  writeU64(chunk, 16, capture.epoch)
  writeU32(chunk, 24, capture.producers.length)
  writeU32(chunk, 28, capture.ranges.count)
  return HEADER_BYTES
}

function writeProducer(chunk: Uint8Array, at: number, producer: ProducerStateEntry): number {
  writeU64(chunk, at, producer.producerId)
  writeU32(chunk, at + 8, producer.epoch)
  writeU32(chunk, at + 12, producer.batches.length)
  at += PRODUCER_BYTES
  for (const batch of producer.batches) {
    writeU32(chunk, at, batch.baseSequence)
    writeU32(chunk, at + 4, batch.count)
    writeU64(chunk, at + 8, batch.baseOffset)
    writeU64(chunk, at + 16, batch.appendedAt)
    at += PRODUCER_BATCH_BYTES
  }
  return at
}

function restoreProducer(bytes: Uint8Array, at: number, state: ProducerState): number {
  const producerId = readU64(bytes, at)
  const epoch = readU32(bytes, at + 8)
  const batches: ProducerBatch[] = []
  const count = readU32(bytes, at + 12)
  at += PRODUCER_BYTES
  for (let i = 0; i < count; i++) {
    batches.push({
      baseSequence: readU32(bytes, at),
      count: readU32(bytes, at + 4),
      baseOffset: readU64(bytes, at + 8),
      appendedAt: readI64(bytes, at + 16),
    })
    at += PRODUCER_BATCH_BYTES
  }
  if (count > 0) state.producers.restore({ producerId, epoch, batches })
  return at
}
