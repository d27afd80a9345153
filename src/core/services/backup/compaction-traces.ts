// Finds the batches that compaction has changed, on this replica or on the one from which it copied them.

import {
  baseOffsetOf,
  BATCH_HEADER_BYTES,
  batchBytesOf,
  lastOffsetOf,
  metaBytesOf,
  readDeleteHorizon,
  recordCountOf,
} from '../../storage/record/index.ts'
import type { Replica } from '../../data/replicas/index.ts'

/**
 * Returns the offset after the last batch in `served` that compaction may have changed, or 0 if there is none. `served`
 * are the batches that a backup has read from the offset `from`.
 */
export async function endOfCompactedBatches(replica: Replica, served: Uint8Array, from: number): Promise<number> {
  let suspectEnd = 0
  for (let at = 0; at < served.length; at += batchBytesOf(served, at)) {
    if (looksCompacted(served, at)) suspectEnd = lastOffsetOf(served, at) + 1
  }
  // The archive is never compacted.
  const isArchived = from < replica.localStartOffset && from < replica.sealedEnd
  if (suspectEnd === 0 || isArchived) return 0
  // A backup also receives empty batches in place of markers and uncommitted records, so check the stored batches.
  let end = 0
  let nextOffset = from
  await replica.scan(from, suspectEnd, (bytes, at) => {
    const wasSkipped = baseOffsetOf(bytes, at) > nextOffset
    nextOffset = lastOffsetOf(bytes, at) + 1
    if (wasSkipped || looksCompacted(bytes, at)) end = nextOffset
  })
  return nextOffset < suspectEnd ? suspectEnd : Math.min(end, suspectEnd)
}

/** Whether a batch has fewer records than offsets, or has a delete horizon. */
function looksCompacted(bytes: Uint8Array, at: number): boolean {
  if (recordCountOf(bytes, at) <= lastOffsetOf(bytes, at) - baseOffsetOf(bytes, at)) return true
  const metaAt = at + BATCH_HEADER_BYTES
  return readDeleteHorizon(bytes, metaAt, metaAt + metaBytesOf(bytes, at)) !== null
}
