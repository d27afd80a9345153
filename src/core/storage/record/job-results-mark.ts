// Marks the batches in which a queue has stored job results, so that they can be told from an application's records.

import { writeU32 } from '../../foundation/base/index.ts'
import type { Codec } from '../../foundation/ports/index.ts'
import { recomputeBatchChecksums } from './batch-record-filter.ts'
import { BATCH_HEADER_BYTES, metaBytesOf } from './batch/batch.ts'
import { findMetaEntry, META_ENTRY_HEADER_BYTES, MetaEntryType } from './meta/meta.ts'

/** Returns a copy of the batch with the mark. Requires feature level 8. */
export function markAsJobResults(batch: Uint8Array, codec: Codec): Uint8Array {
  const metaEnd = BATCH_HEADER_BYTES + metaBytesOf(batch, 0)
  const marked = new Uint8Array(batch.length + META_ENTRY_HEADER_BYTES)
  codec.copy(marked, 0, batch, 0, metaEnd)
  marked[metaEnd] = MetaEntryType.jobResults
  codec.copy(marked, metaEnd + META_ENTRY_HEADER_BYTES, batch, metaEnd, batch.length)
  writeU32(marked, 28, marked.length)
  writeU32(marked, 76, metaBytesOf(batch, 0) + META_ENTRY_HEADER_BYTES)
  recomputeBatchChecksums(marked, codec)
  return marked
}

export function holdsJobResults(bytes: Uint8Array, at: number): boolean {
  const metaAt = at + BATCH_HEADER_BYTES
  return findMetaEntry(bytes, metaAt, metaAt + metaBytesOf(bytes, at), MetaEntryType.jobResults) >= 0
}
