// The format of a partition's transaction state, which is the last section of its producer snapshot:
//
//   u64 end · u64 visible end · u32 row count
//   rows of 32 bytes: u64 producer id · u32 producer epoch · u32 kind · u64 offset · u64 other
//
//   kind                       offset          other                 order
//   0 open                     first offset    end offset            by first offset
//   1 aborted, 2 committed     marker offset   marker timestamp      each producer's latest, by offset
//   3 aborted, may be in log   marker offset   0

import { limits, readI64, readU32, readU64, writeU32, writeU64 } from '../../../foundation/base/index.ts'
import type { PartitionTransactions, PartitionTransactionsSnapshot } from './transactions.ts'

const HEAD_BYTES = 20
const ROW_BYTES = 32
/** Number of transaction entries restored per step. A step takes tens of microseconds. */
const ROWS_PER_STEP = 500

const Kind = { open: 0, aborted: 1, committed: 2, inLog: 3 } as const

export const TRANSACTION_STATE_BYTES_MAX =
  HEAD_BYTES + (limits.TRANSACTIONS_PER_PARTITION_MAX + limits.ABORTED_PER_PARTITION_MAX) * ROW_BYTES

function rowCount({ open, ended, aborted }: PartitionTransactionsSnapshot): number {
  return aborted.reduce((count, { epochs }) => count + epochs.length, open.length + ended.length)
}

export function encodedTransactionStateBytes(capture: PartitionTransactionsSnapshot): number {
  return HEAD_BYTES + rowCount(capture) * ROW_BYTES
}

/** Yields the encoded header and then the rows. Each is valid only until the next is requested. */
export function* encodeTransactionState(capture: PartitionTransactionsSnapshot): Iterable<Uint8Array> {
  const head = new Uint8Array(HEAD_BYTES)
  writeU64(head, 0, capture.end)
  writeU64(head, 8, capture.visibleEnd)
  writeU32(head, 16, rowCount(capture))
  yield head
  const row = new Uint8Array(ROW_BYTES)
  const filled = (producerId: number, epoch: number, kind: number, offset: number, other: number): Uint8Array => {
    writeU64(row, 0, producerId)
    writeU32(row, 8, epoch)
    writeU32(row, 12, kind)
    writeU64(row, 16, offset)
    writeU64(row, 24, other)
    return row
  }
  for (const { producerId, producerEpoch, firstOffset, endOffset } of capture.open) {
    yield filled(producerId, producerEpoch, Kind.open, firstOffset, endOffset)
  }
  for (const { producerId, producerEpoch, isCommitted, offset, appendedAt } of capture.ended) {
    yield filled(producerId, producerEpoch, isCommitted ? Kind.committed : Kind.aborted, offset, appendedAt)
  }
  for (const { producerId, epochs, markers } of capture.aborted) {
    for (let i = 0; i < epochs.length; i++) yield filled(producerId, epochs[i], Kind.inLog, markers[i], 0)
  }
}

/** Restores the transactions of a verified snapshot in steps. */
export function* restoreTransactions(
  bytes: Uint8Array,
  at: number,
  into: PartitionTransactions,
): Generator<void, void> {
  into.restore(readU64(bytes, at), readU64(bytes, at + 8))
  const count = readU32(bytes, at + 16)
  at += HEAD_BYTES
  for (let i = 1; i <= count; i++, at += ROW_BYTES) {
    const named = { producerId: readU64(bytes, at), producerEpoch: readU32(bytes, at + 8) }
    const kind = readU32(bytes, at + 12)
    const offset = readU64(bytes, at + 16)
    if (kind === Kind.open) into.restoreOpen({ ...named, firstOffset: offset, endOffset: readU64(bytes, at + 24) })
    else if (kind === Kind.inLog) into.restoreAborted(named.producerId, named.producerEpoch, offset)
    else {
      const isCommitted = kind === Kind.committed
      into.restoreEnded({ ...named, isCommitted, offset, appendedAt: readI64(bytes, at + 24) })
    }
    if (i % ROWS_PER_STEP === 0) yield
  }
}

/**
 * Returns the transaction state as of `offset`, for a log that starts at that offset. The result omits any state that a
 * replay of the log from `offset` will rebuild.
 */
export function transactionsBelowOffset(
  capture: PartitionTransactionsSnapshot | null,
  offset: number,
): PartitionTransactionsSnapshot | null {
  if (capture === null) return null
  const open = capture.open.filter(({ firstOffset }) => firstOffset < offset)
  return {
    end: Math.min(capture.end, offset),
    visibleEnd: Math.min(capture.visibleEnd, offset),
    open: open.map((one) => ({ ...one, endOffset: Math.min(one.endOffset, offset) })),
    ended: capture.ended.filter((one) => one.offset < offset),
    aborted: [],
  }
}

/** Returns the position after the encoded transaction state that starts at `at`. */
export function transactionStateEnd(bytes: Uint8Array, at: number): number {
  return at + HEAD_BYTES + readU32(bytes, at + 16) * ROW_BYTES
}
