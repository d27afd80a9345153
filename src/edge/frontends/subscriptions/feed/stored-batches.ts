// Copies stored batches into a chunk without decoding them, for subscribers that negotiated `naru.v1.batches`. A batch
// qualifies only if the subscriber receives all its records and needs no decompressor. Other batches are sent as JSON.

import type { FetchPosition } from '../../../../core/data/contracts/index.ts'
import {
  baseOffsetOf,
  batchBytesOf,
  CompressionCodecId,
  compressionCodecIdOf,
  FRAME_SECTION_HEADER_BYTES,
  isControlBatch,
  lastOffsetOf,
  recordCountOf,
  writeFrameSectionHeader,
} from '../../../../core/storage/record/index.ts'
import type { ByteWriter } from '../../../wire/index.ts'

export interface StoredBatchCopyResult {
  /** Number of input bytes that were copied or skipped. The caller encodes the remaining batches as JSON. */
  readonly consumedBytes: number
  readonly recordCount: number
  readonly nextOffset: number
}

/**
 * Appends one section, which holds stored batches of one partition, to `out`. It copies the leading batches that can be
 * sent without decoding and that fit in `bytesMax`. Control batches and empty batches are skipped. `recordsBefore` is
 * the number of JSON records that the chunk already contains.
 */
export function appendStoredBatches(
  out: ByteWriter,
  batches: Uint8Array,
  { offset, untilOffset, reader }: FetchPosition,
  { recordsBefore, bytesMax }: { recordsBefore: number; bytesMax: number },
): StoredBatchCopyResult {
  const sectionAt = out.length
  out.reserve(FRAME_SECTION_HEADER_BYTES)
  out.length += FRAME_SECTION_HEADER_BYTES
  let nextOffset = offset
  let recordCount = 0
  let copyFrom = 0
  let at = 0
  while (at < batches.length) {
    const end = at + batchBytesOf(batches, at)
    const isComplete = baseOffsetOf(batches, at) >= nextOffset && lastOffsetOf(batches, at) < untilOffset
    if (
      !isComplete ||
      compressionCodecIdOf(batches, at) !== CompressionCodecId.none ||
      FRAME_SECTION_HEADER_BYTES + end > bytesMax
    )
      break
    if (isControlBatch(batches, at) || recordCountOf(batches, at) === 0) {
      out.copy(batches, copyFrom, at)
      copyFrom = end
    } else {
      recordCount += recordCountOf(batches, at)
    }
    nextOffset = lastOffsetOf(batches, at) + 1
    at = end
  }
  out.copy(batches, copyFrom, at)
  const length = out.length - sectionAt - FRAME_SECTION_HEADER_BYTES
  if (length === 0) out.length = sectionAt
  else writeFrameSectionHeader(out.bytes, sectionAt, { partition: reader.partition, recordsBefore, length })
  return { consumedBytes: at, recordCount, nextOffset }
}
