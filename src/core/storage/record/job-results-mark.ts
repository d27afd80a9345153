// Marks the batches in which a queue has stored job results, so that they can be told from an application's records.

import type { Codec } from '../../foundation/ports/index.ts'
import { withMetaEntry } from './batch-record-filter.ts'
import { BATCH_HEADER_BYTES, metaBytesOf } from './batch/batch.ts'
import { findMetaEntry, MetaEntryType } from './meta/meta.ts'

/** Returns a copy of the batch with the mark. */
export function markAsJobResults(batch: Uint8Array, codec: Codec): Uint8Array {
  return withMetaEntry(batch, MetaEntryType.jobResults, new Uint8Array(0), codec)
}

export function holdsJobResults(bytes: Uint8Array, at: number): boolean {
  const metaAt = at + BATCH_HEADER_BYTES
  return findMetaEntry(bytes, metaAt, metaAt + metaBytesOf(bytes, at), MetaEntryType.jobResults) >= 0
}
