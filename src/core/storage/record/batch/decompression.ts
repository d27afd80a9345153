// Decompresses the records of a batch with protection against decompression bombs. The declared size is validated
// first, and decompression stops at that size.

import { limits } from '../../../foundation/base/index.ts'
import type { Codec } from '../../../foundation/ports/index.ts'
import { type BatchValidationError, batchStructureError } from './batch-error.ts'
import {
  BATCH_HEADER_BYTES,
  batchBytesOf,
  CompressionCodecId,
  compressionCodecIdOf,
  metaBytesOf,
  recordsBytesOf,
} from './batch.ts'

/**
 * Maximum size of the data that is decompressed on the event loop. Decompressing this much takes about a millisecond,
 * which is similar to the overhead of using another thread.
 */
const SYNC_INFLATE_BYTES_MAX = 1024 * 1024

/**
 * Returns true if the uncompressed size and the compression ratio are within the limits. The ratio limit is ten times
 * higher for small batches, because their records are often repetitive.
 */
export function isWithinInflationLimits(recordsBytes: number, compressedBytes: number): boolean {
  if (recordsBytes > limits.BATCH_INFLATED_BYTES_MAX) return false
  const isFree = recordsBytes <= limits.INFLATE_RATIO_FREE_BYTES
  return recordsBytes <= compressedBytes * limits.INFLATE_RATIO_MAX * (isFree ? 10 : 1)
}

/** Decompresses the records into a new buffer, or returns an error. The batch header must have been validated. */
export function inflateRecords(
  bytes: Uint8Array,
  at: number,
  codec: Pick<Codec, 'inflate'>,
): Uint8Array | BatchValidationError {
  const stored = storedRecords(bytes, at)
  if ('kind' in stored) return stored
  return checkInflatedSize(stored, codec.inflate(stored.name, stored.bytes, stored.recordsBytes))
}

/** Like `inflateRecords`, but runs off the event loop. `bytes` must not change until the promise resolves. */
export async function inflateRecordsAsync(
  bytes: Uint8Array,
  at: number,
  codec: Codec,
): Promise<Uint8Array | BatchValidationError> {
  const stored = storedRecords(bytes, at)
  if ('kind' in stored) return stored
  return checkInflatedSize(stored, await codec.inflateAsync(stored.name, stored.bytes, stored.recordsBytes))
}

/** Returns true if decompressing the batch would block the event loop, so that `inflateRecordsAsync` should be used. */
export function needsAsyncInflate(bytes: Uint8Array, at: number): boolean {
  return (
    compressionCodecIdOf(bytes, at) !== CompressionCodecId.none && recordsBytesOf(bytes, at) > SYNC_INFLATE_BYTES_MAX
  )
}

interface StoredRecords {
  readonly name: 'gzip' | 'zstd'
  readonly bytes: Uint8Array
  readonly recordsBytes: number
}

function storedRecords(bytes: Uint8Array, at: number): StoredRecords | BatchValidationError {
  const start = at + BATCH_HEADER_BYTES + metaBytesOf(bytes, at)
  const end = at + batchBytesOf(bytes, at)
  const recordsBytes = recordsBytesOf(bytes, at)
  if (!isWithinInflationLimits(recordsBytes, end - start)) {
    return batchStructureError(
      `the compression ratio is too high: ${end - start} bytes would expand to ${recordsBytes}`,
    )
  }
  const name = compressionCodecIdOf(bytes, at) === CompressionCodecId.gzip ? 'gzip' : 'zstd'
  return { name, bytes: bytes.subarray(start, end), recordsBytes }
}

function checkInflatedSize(
  { name, recordsBytes }: StoredRecords,
  records: Uint8Array | null,
): Uint8Array | BatchValidationError {
  if (records !== null && records.length === recordsBytes) return records
  return batchStructureError(`the records do not decompress with ${name} to the declared ${recordsBytes} bytes`)
}
