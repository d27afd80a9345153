// Measures the committed records that are not in the archive yet, including those in the active segment. These are the
// records that a restore would lose if every broker were lost now.

import { TimeSlicer } from '../../foundation/base/index.ts'
import { isArchived } from '../../cluster/metadata/index.ts'
import type { Clock } from '../../foundation/ports/index.ts'
import { appendedAtOf } from '../../storage/record/index.ts'
import type { Replica } from '../../data/replicas/index.ts'
import type { ArchiveEnabledReplica } from './archive-retention.ts'

export interface UnarchivedBacklog {
  /**
   * Number of unarchived records. It is computed from offsets, so it includes transaction markers and aborted records.
   */
  readonly records: number
  /** Age of the oldest unarchived record, or 0 if there is none. */
  readonly oldestMs: number
}

/** Caches the append time of each leader's first unarchived batch, so that repeated calls do not read the disk. */
const firstBatches = new WeakMap<Replica, { readonly offset: number; readonly appendedAt: number }>()

export async function measureUnarchivedBacklog(
  leaders: Iterable<ArchiveEnabledReplica>,
  clock: Clock,
): Promise<UnarchivedBacklog> {
  const slices = new TimeSlicer(clock)
  let records = 0
  let oldestMs = 0
  for (const { replica, config } of leaders) {
    await slices.pause()
    const offset = Math.max(replica.archive?.endOffset ?? 0, replica.localStartOffset)
    if (!isArchived(config) || replica.hasEnded || replica.highWatermark <= offset) continue
    records += replica.highWatermark - offset
    if (firstBatches.get(replica)?.offset !== offset) {
      await replica.readBorrowedFromLocalLog(offset, 1, (bytes): undefined => {
        firstBatches.set(replica, { offset, appendedAt: appendedAtOf(bytes, 0) })
      })
    }
    const first = firstBatches.get(replica)
    if (first !== undefined) oldestMs = Math.max(oldestMs, clock.now() - replica.wallMsOf(first.appendedAt))
  }
  return { records, oldestMs }
}
