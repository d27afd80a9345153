// Truncates or resets a log. The operation depends only on the recovery checkpoint, so the same code completes it after
// a crash.

import type { DiskFile } from '../../../foundation/ports/index.ts'
import type { GroupCommit } from '../../volume/index.ts'
import type { RecoveryCheckpoint, RecoveryCheckpointFields } from '../recovery-checkpoint.ts'
import type { LeaderEpochCache } from '../epochs.ts'
import { moveLogEndToNewSegment } from '../log-point.ts'
import type { SegmentSet } from '../segment-set.ts'

/**
 * Performs the truncation that `fields` describes. `fields` is a recovery checkpoint in the `truncating` state. The
 * function syncs the checkpoint, deletes all data outside the checkpoint's offset range, and then clears the
 * `truncating` state.
 */
export async function finishTruncation(
  segments: SegmentSet,
  mark: RecoveryCheckpoint,
  fields: RecoveryCheckpointFields,
  epochs: LeaderEpochCache,
  folder: string,
  commits: GroupCommit,
): Promise<SegmentSet> {
  await commits.syncNow([mark.writeBothSlots(fields)], [])
  const isEmpty = fields.durableEnd === fields.startOffset
  const removed = new Set(isEmpty ? segments.list : segments.from(fields.durableEnd))
  const files: DiskFile[] = []
  for (const segment of removed) segment.remove()
  const rest = segments.without(removed)
  const last = rest.last
  if (last !== null && last.base === fields.segmentBase && last.bytes >= fields.segmentBytes) {
    // Truncate even if the size already matches, because an earlier process may have been killed before the sync.
    last.file().truncate(fields.segmentBytes)
    last.bytes = fields.segmentBytes
    last.clearCache()
    last.dropRecordIndexes()
    last.warmTo = Math.min(last.warmTo, last.bytes)
    last.index.truncateTo(last.bytes)
    last.lastAppendedAt = Number.NaN
    files.push(last.file())
  }
  if (fields.latestEpoch < 0) epochs.clear()
  else epochs.truncateFrom(fields.durableEnd)
  files.push(epochs.writeUnlessDiskFull())
  await commits.syncNow(files, [folder])
  // Clear the `truncating` state. This change must be durable before the next append. If recovery found that state, it
  // would delete all batches after the checkpoint.
  fields.state = 'unsettled'
  moveLogEndToNewSegment(fields, fields.durableEnd)
  await commits.syncNow([mark.writeBothSlots(fields)], [])
  return rest
}
