// The pure decisions of the cleanup planner: which of the records that the readers have passed a replica may delete.

import { assert, isBugInjected, limits } from '../../../foundation/base/index.ts'
import type { TopicConfig, TopicImage } from '../../../cluster/metadata/index.ts'
import type { CleanupRelease } from '../../../storage/partition/index.ts'
import type { ReaderProgress } from '../../coordinator/index.ts'
import { allClaimedSince, awaitsMoreReaders } from './unclaimed-records.ts'

/** How far the readers have come in one replica. */
export interface ReplicaProgress {
  /** Every reader has read the records below this offset. */
  readonly readEnd: number
  /** Every reader has finished or skipped the records below this offset. It is at most `readEnd`. */
  readonly finishedEnd: number
  /** The finished records below this offset are due for deletion. Infinity if their age does not matter. */
  readonly dueEnd: number
}

/** Whether the topic has queues, and all of them have `deleteDone`. */
export function allDeleteDone({
  queueCount,
  deletingCount,
}: Pick<ReaderProgress, 'queueCount' | 'deletingCount'>): boolean {
  return queueCount > 0 && deletingCount === queueCount
}

/** Whether a topic without queues is so new, or so newly restored, that its workers may not have started yet. */
export function awaitsFirstQueue(topic: TopicImage, { queueCount }: ReaderProgress, now: number): boolean {
  if (queueCount > 0 || (NARU_INJECT_BUGS && isBugInjected('release-before-queue'))) return false
  const { createdAt, restoredAt = -Infinity } = topic
  return now < Math.max(createdAt + limits.FIRST_QUEUE_WAIT_MS, restoredAt + limits.RESTORED_QUEUE_WAIT_MS)
}

/** The records from `reservedFrom` on are held for a queue that does not exist yet. */
export function decideRelease(
  { keep }: TopicConfig,
  { claims }: ReaderProgress,
  { readEnd, finishedEnd, dueEnd }: ReplicaProgress,
  reservedFrom: number,
  now: number,
): Omit<CleanupRelease, 'findUnfinished'> {
  assert(finishedEnd <= readEnd, 'a finished record has been read')
  const passedEnd = Math.min(finishedEnd, reservedFrom)
  // While more readers may follow, only records that a reader has processed are deleted.
  const isEarly = keep !== 'recent' && awaitsMoreReaders(claims, now)
  return {
    passedEnd,
    finishedEnd: isEarly ? 0 : passedEnd,
    cleanableEnd: NARU_INJECT_BUGS && isBugInjected('skip-cleaning') ? 0 : Math.min(readEnd, dueEnd, reservedFrom),
    mayHaveUnclaimed: keep !== 'recent' && allClaimedSince(claims) > 0,
  }
}
