// Copies the tags of one record to another, without rebuilding its batch.

import { concatBytes, readU32, writeU32 } from '../../foundation/base/index.ts'
import type { Codec } from '../../foundation/ports/index.ts'
import { recomputeBatchChecksums } from './batch-record-filter.ts'
import { BATCH_HEADER_BYTES, metaBytesOf } from './batch/batch.ts'
import { findMetaEntry, META_ENTRY_HEADER_BYTES, MetaEntryType } from './meta/meta.ts'

/** Returns `batch`, which has no tags, with the tags of `source`. Both must hold exactly one record. */
export function withTagsOf(batch: Uint8Array, source: Uint8Array, codec: Codec): Uint8Array {
  const at = findMetaEntry(source, BATCH_HEADER_BYTES, BATCH_HEADER_BYTES + metaBytesOf(source, 0), MetaEntryType.tags)
  if (at < 0) return batch
  const entry = source.subarray(at - META_ENTRY_HEADER_BYTES, at + readU32(source, at - 4))
  const tagged = concatBytes([batch.subarray(0, BATCH_HEADER_BYTES), entry, batch.subarray(BATCH_HEADER_BYTES)])
  writeU32(tagged, 28, tagged.length)
  writeU32(tagged, 76, metaBytesOf(batch, 0) + entry.length)
  recomputeBatchChecksums(tagged, codec)
  return tagged
}
