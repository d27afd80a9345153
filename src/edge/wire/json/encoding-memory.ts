// Estimates the memory that encoding needs apart from its output, so that a reader can reserve it first.

import type { FetchPosition } from '../../../core/data/contracts/index.ts'
import { recordCountOf, recordsBytesOf } from '../../../core/storage/record/index.ts'
import { freeBuffer } from '../free-buffer.ts'
import type { InflatedBatch } from './records-json-writer.ts'

/** A record can be in memory as a copy of its batch, as decompressed or escaped text, and as output. */
const RECORD_COPIES = 3
/** The fields around a record, and the start and the end of a message. */
const FRAMING_BYTES = 1024
/** A smaller record is cheap to read again, so its reader learns its size from the read. */
const ESTIMATED_BYTES_MIN = 256 * 1024

/** The memory for encoding one record of the first batch. */
export function recordMemoryBytes(batches: Uint8Array): number {
  const count = recordCountOf(batches, 0)
  return count === 0 ? 0 : RECORD_COPIES * Math.ceil(recordsBytesOf(batches, 0) / count) + FRAMING_BYTES
}

/** Guesses `recordMemoryBytes` without a read. An average can hide a large record among small ones. */
export function estimateRecordMemoryBytes({ reader, offset, announcedBytes = 0 }: FetchPosition): number {
  const bytes = Math.max(announcedBytes, reader.bytesBetween(offset, offset + 1))
  return bytes < ESTIMATED_BYTES_MIN ? 0 : RECORD_COPIES * bytes + FRAMING_BYTES
}

/** The memory of a `largeBatch` from the writer, together with the result of `inflate`. */
export function preparedMemoryBytes(batch: Uint8Array | null | undefined): number {
  return batch ? batch.length + recordsBytesOf(batch, 0) : 0
}

/** Frees a `largeBatch` from the writer that has been prepared, and its text. */
export function freePrepared(prepared: InflatedBatch | null | undefined): void {
  freeBuffer(prepared?.batch)
  freeBuffer(prepared?.text)
}
