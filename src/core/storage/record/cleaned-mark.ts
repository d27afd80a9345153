// Marks the batches from which sparse cleaning has removed records. Other gaps, such as those of aborted transactions,
// hide nothing that a reader should have seen. The mark travels with its batch to other brokers and into backups.

import type { Codec } from '../../foundation/ports/index.ts'
import { withMetaEntry } from './batch-record-filter.ts'
import { BATCH_HEADER_BYTES, baseOffsetOf, lastOffsetDeltaOf, metaBytesOf, recordCountOf } from './batch/batch.ts'
import { MetaEntryType, readMetaEntry } from './meta/meta.ts'

/** Returns a copy of an unmarked batch with the mark. `remaining` has the ascending offsets of its records. */
export function markAsCleaned(batch: Uint8Array, remaining: readonly number[], codec: Codec): Uint8Array {
  const base = baseOffsetOf(batch, 0)
  const bits = new Uint8Array(remaining.length === 0 ? 0 : ((remaining.at(-1)! - base) >> 3) + 1)
  for (const offset of remaining) bits[(offset - base) >> 3] |= 1 << ((offset - base) & 7)
  return withMetaEntry(batch, MetaEntryType.cleaned, bits, codec)
}

/** Returns the ascending ranges of offsets that cleaning has removed from a batch, or null if it has no mark. */
export function cleanedRangesOf(bytes: Uint8Array, at: number): [from: number, until: number][] | null {
  const span = lastOffsetDeltaOf(bytes, at) + 1
  if (recordCountOf(bytes, at) === span) return null
  const metaAt = at + BATCH_HEADER_BYTES
  const bits = readMetaEntry(bytes, metaAt, metaAt + metaBytesOf(bytes, at), MetaEntryType.cleaned)
  if (bits === null) return null
  const base = baseOffsetOf(bytes, at)
  const ranges: [number, number][] = []
  let from = 0
  for (let i = 0; i < Math.min(span, 8 * bits.length); i++) {
    if ((bits[i >> 3] & (1 << (i & 7))) === 0) continue
    if (from < i) ranges.push([base + from, base + i])
    from = i + 1
  }
  if (from < span) ranges.push([base + from, base + span])
  return ranges
}
