// The rules of `keep: queues`: when a replica needs a release, what it may then delete, and how much its queues hold.

import { isBugInjected, limits } from '../../../foundation/base/index.ts'
import { isArchived, isKeyed, type TopicConfig } from '../../../cluster/metadata/index.ts'
import type { CleanupRelease, HeldWork, Partition } from '../../../storage/partition/index.ts'
import type { PartitionProgress } from '../../coordinator/index.ts'
import type { ReplicaProgress } from './release-rules.ts'

export type ReadEnds = Omit<ReplicaProgress, 'dueEnd'>

export function awaitsQueueRelease({ config, release, heldWork, wantsRelease }: Partition): boolean {
  if (config.keep !== 'queues') return false
  if (config.archive === 'copy' && config.cleanup === 'delete') return config.archiveRetentionMs! >= 0
  return wantsRelease || heldWork !== null || (release === null && config.cleanup !== 'delete')
}

/**
 * Releases only the records below `agedEnd`, because a queue may be created before the next release. `done` is the
 * progress of all queues and groups, if all queues have `deleteDone`.
 */
export function decideQueueRelease(
  config: TopicConfig,
  { readEnd, finishedEnd }: ReadEnds,
  agedEnd: number,
  done: ReadEnds | undefined,
): Omit<CleanupRelease, 'findUnfinished'> {
  const dueEnd = isArchived(config) ? Infinity : Math.max(agedEnd, done?.finishedEnd ?? 0)
  const isIgnored = NARU_INJECT_BUGS && isBugInjected('expire-held-jobs')
  // Retention deletes whole segments, which is cheaper, unless an unfinished job stops it.
  const blockedEnd = finishedEnd < agedEnd && !isIgnored ? Math.min(readEnd, agedEnd) : 0
  const cleanableEnd = Math.max(blockedEnd, isKeyed(config) ? 0 : (done?.readEnd ?? 0))
  return {
    readEnd,
    passedEnd: finishedEnd,
    finishedEnd: Math.min(isIgnored ? agedEnd : finishedEnd, dueEnd),
    cleanableEnd: NARU_INJECT_BUGS && isBugInjected('skip-cleaning') ? 0 : cleanableEnd,
    mayHaveUnclaimed: false,
  }
}

/**
 * Returns null unless a job has outlived its retention. Finished records that await their cleanup do not count, so a
 * few dead jobs never stop the producers.
 */
export async function measureHeldJobs(
  live: Partition,
  config: TopicConfig,
  { holder, slowest = holder }: PartitionProgress,
  { readEnd, finishedEnd }: ReadEnds,
  agedEnd: number,
): Promise<HeldWork | null> {
  const offset = Math.max(finishedEnd, live.startOffset)
  if (isArchived(config) || offset >= Math.min(agedEnd, live.visibleEnd)) return null
  const agingEnd = await live.offsetAtAge((config.retentionMs * limits.RETENTION_NOTICE_PERCENT) / 100)
  const bytesBetween = (from: number, end: number): number => {
    const start = Math.max(from, live.startOffset)
    return end > start ? live.bytesBetween(start, Math.min(end, live.endOffset)) : 0
  }
  // The values of keys stay in any case. A compacted log also has up to as much again that awaits compaction.
  const cleanEnd = config.cleanup === 'compact' || config.cleanup === 'keys' ? live.compactedEnd : 0
  const unreadUntil = (end: number): number =>
    Math.max(0, bytesBetween(Math.max(readEnd, cleanEnd), end) - bytesBetween(0, cleanEnd))
  const cleanedBytes = isKeyed(config) ? 0 : bytesBetween(offset, Math.min(live.compactedEnd, readEnd, agedEnd))
  return {
    holder: unreadUntil(agingEnd) > cleanedBytes ? slowest : holder,
    offset,
    bytes: bytesBetween(offset, live.endOffset),
    overdueBytes: cleanedBytes + unreadUntil(agedEnd),
    agingBytes: cleanedBytes + unreadUntil(agingEnd),
  }
}
