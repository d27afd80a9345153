// Converts stored batches to the form in which a backup contains them. That form has no transactions: the batches of
// committed transactions become ordinary batches, and empty batches replace markers and all other transactional
// batches. Offsets, timestamps and leader epochs do not change.

import { concatBytes } from '../../foundation/base/index.ts'
import type { Codec } from '../../foundation/ports/index.ts'
import {
  appendedAtOf,
  baseOffsetOf,
  batchBytesOf,
  clearTransactionalFlag,
  createEmptyBatch,
  isControlBatch,
  isTransactional,
  lastOffsetOf,
  leaderEpochOf,
  recomputeBatchChecksums,
  recordCountOf,
} from '../../storage/record/index.ts'

/**
 * Returns a converted copy of the batches that start below `to`. Empty batches are clipped to the range [from, to).
 * Their boundaries could otherwise differ from one read to the next, because reads and compaction merge adjacent empty
 * batches.
 */
export function toBackupBatches(
  bytes: Uint8Array,
  from: number,
  to: number,
  isUncommitted: (bytes: Uint8Array, at: number) => boolean,
  codec: Codec,
): Uint8Array {
  const parts: Uint8Array[] = []
  /** The start position of the unchanged batches that have not been added to `parts` yet. */
  let unchangedAt = 0
  let at = 0
  const replaceWith = (batch: Uint8Array): void => {
    parts.push(bytes.subarray(unchangedAt, at), batch)
    unchangedAt = at + batchBytesOf(bytes, at)
  }
  for (; at < bytes.length && baseOffsetOf(bytes, at) < to; at += batchBytesOf(bytes, at)) {
    const isInTransaction = isTransactional(bytes, at)
    const exceedsRange = baseOffsetOf(bytes, at) < from || lastOffsetOf(bytes, at) >= to
    const isHidden = isControlBatch(bytes, at) || (isInTransaction && isUncommitted(bytes, at))
    if (isHidden || (exceedsRange && recordCountOf(bytes, at) === 0)) {
      const base = Math.max(from, baseOffsetOf(bytes, at))
      const last = Math.min(to - 1, lastOffsetOf(bytes, at))
      replaceWith(
        createEmptyBatch(base, last - base, appendedAtOf(bytes, at), leaderEpochOf(bytes, at), codec, isHidden),
      )
    } else if (isInTransaction) {
      const batch = new Uint8Array(bytes.subarray(at, at + batchBytesOf(bytes, at)))
      clearTransactionalFlag(batch)
      recomputeBatchChecksums(batch, codec)
      replaceWith(batch)
    }
  }
  const rest = bytes.subarray(unchangedAt, at)
  return parts.length === 0 ? new Uint8Array(rest) : concatBytes([...parts, rest])
}
