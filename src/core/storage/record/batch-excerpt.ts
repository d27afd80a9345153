// Copies a few records of a stored batch into a batch of their own, without visiting the others. As after compaction,
// the excerpt keeps the offset range and the other header fields.

import { readVarint, varintEnd, writeU16, writeU32 } from '../../foundation/base/index.ts'
import type { Codec } from '../../foundation/ports/index.ts'
import { recomputeBatchChecksums } from './batch-record-filter.ts'
import { BATCH_HEADER_BYTES, CompressionCodecId, metaBytesOf, recordCountOf } from './batch/batch.ts'
import { filterMetaSection } from './meta/meta.ts'

/** A batch whose records have been read once without an error. */
export interface LocatedBatch {
  readonly bytes: Uint8Array
  /** The decompressed records, or null if the batch is not compressed. */
  readonly records: Uint8Array | null
  /** The byte position of each record, as `RecordReader.nextAt` reported it. */
  readonly recordStarts: readonly number[]
}

/** Returns an uncompressed batch of the records with these ascending ordinals. `allocate` supplies its memory. */
export function excerptBatch(
  { bytes, records, recordStarts }: LocatedBatch,
  ordinals: readonly number[],
  codec: Codec,
  allocate: (bytes: number) => Uint8Array,
): Uint8Array {
  const source = records ?? bytes
  const meta = metaBytesOf(bytes, 0) === 0 ? null : excerptMeta(bytes, ordinals)
  const metaBytes = meta?.length ?? 0
  let recordsBytes = 0
  for (const ordinal of ordinals) recordsBytes += recordEnd(source, recordStarts[ordinal]) - recordStarts[ordinal]
  const excerpt = allocate(BATCH_HEADER_BYTES + metaBytes + recordsBytes)
  codec.copy(excerpt, 0, bytes, 0, BATCH_HEADER_BYTES)
  if (meta !== null) excerpt.set(meta, BATCH_HEADER_BYTES)
  let at = BATCH_HEADER_BYTES + metaBytes
  for (const ordinal of ordinals) {
    const end = recordEnd(source, recordStarts[ordinal])
    codec.copy(excerpt, at, source, recordStarts[ordinal], end)
    at += end - recordStarts[ordinal]
  }
  writeU32(excerpt, 28, excerpt.length)
  excerpt[33] = CompressionCodecId.none
  writeU16(excerpt, 36, ordinals.length)
  writeU32(excerpt, 72, recordsBytes)
  writeU32(excerpt, 76, metaBytes)
  recomputeBatchChecksums(excerpt, codec)
  return excerpt
}

function recordEnd(records: Uint8Array, at: number): number {
  const bodyBytes = readVarint(records, at, records.length)
  return varintEnd + bodyBytes
}

function excerptMeta(batch: Uint8Array, ordinals: readonly number[]): Uint8Array {
  const isRetained = new Uint8Array(recordCountOf(batch, 0))
  for (const ordinal of ordinals) isRetained[ordinal] = 1
  const metaEnd = BATCH_HEADER_BYTES + metaBytesOf(batch, 0)
  return filterMetaSection(batch, BATCH_HEADER_BYTES, metaEnd, isRetained, ordinals.length, null)
}
