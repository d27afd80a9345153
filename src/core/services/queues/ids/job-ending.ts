// Derives how a finished job has ended from its record and from what its queue stores. The answer is exact or unknown.

import { tagsOf } from '../../redelivery/index.ts'
import { appendedAtOf, RecordReader, ttlMsOf } from '../../../storage/record/index.ts'
import type { Codec } from '../../../foundation/ports/index.ts'
import { isExactCause, JOB_ONLY_CAUSES, type RangeCause } from '../machine/stored/ending-ranges.ts'
import { endingsOf, findEndingRange, mayBeDiscarded } from '../machine/decisions/endings.ts'
import { jobStateOf, skipReasonOf } from '../machine/state/job-state.ts'
import { isErasureTombstone } from '../erasure-tombstones.ts'
import type { JobEnding, JobFate } from '../explanations.ts'
import type { RecordLocation } from '../requests.ts'
import type { QueueState } from '../machine/state/queue.ts'
import type { JobRecord } from './job-finder.ts'

interface StoredJob {
  readonly partition: number
  readonly offset: number
  readonly keyHash: number | null
  readonly batch: Uint8Array
  readonly isExpired: boolean
  /** Whether the job was cancelled before it was due, or is the tombstone of an erasure. */
  readonly isCancelled: boolean
}

const OUTCOMES: Partial<Record<JobEnding['cause'], JobFate['outcome']>> = {
  completed: 'completed',
  merged: 'completed',
  cancelled: 'cancelled',
  discarded: 'cancelled',
  erased: 'cancelled',
  purged: 'cancelled',
  expired: 'expired',
}

/** `isCurrent` is false if the queue may have yet to notice that its partition has lost records. */
export function classifyJob(codec: Codec, queue: QueueState, job: StoredJob, isCurrent: boolean): JobFate {
  const state = job.isCancelled ? 'finished' : jobStateOf(queue, job, job.keyHash)
  if (state === 'finished') {
    const ending: JobEnding =
      isCurrent || job.isCancelled ? findEnding(codec, queue, job) : { cause: 'unknown', why: 'unavailable' }
    return { state, ending, outcome: ending.cause === 'unknown' ? skipReasonOf(queue, job) : OUTCOMES[ending.cause] }
  }
  if (state !== 'waiting') return { state }
  const isTracked = queue.partitions.get(job.partition)?.at(job.offset) !== undefined
  if (!isTracked && !isSelected(codec, queue, job)) return { state: 'finished', ending: { cause: 'filtered' } }
  const isDropped = job.isExpired && !queue.record!.settings.deadLetterExpired
  return isDropped ? { state: 'finished', ending: { cause: 'expired' }, outcome: 'expired' } : { state }
}

/** Returns how a job has ended whose record is gone. The caller must know that the record was a job of the queue. */
export function recallEnding(queue: QueueState, position: RecordLocation): JobEnding['cause'] {
  const [, , cause] = findEndingRange(queue, position.partition, position.offset) ?? []
  const isCancelled = queue.partitions.get(position.partition)?.cancelled.has(position.offset) === true
  if (isCancelled && !JOB_ONLY_CAUSES.has(cause)) return 'cancelled'
  if (cause === undefined) return jobStateOf(queue, position, null) === 'finished' ? 'completed' : 'unknown'
  return cause === 'purged-waiting' ? 'purged' : isExactCause(cause) ? cause : 'unknown'
}

/**
 * Returns the attempts of a finished job, provided that none has failed. Only the attempt history has the failed ones.
 * Returns undefined if the job's ending does not show whether it has run.
 */
export function inferAttempts(queue: QueueState, job: JobRecord, cause: JobEnding['cause']): number | undefined {
  const { partition, offset, terms } = job
  const isUnread = offset >= (queue.partitions.get(partition)?.nextOffset ?? 0)
  if (job.isCancelled || cause === 'expired' || cause === 'filtered') return 0
  if (cause === 'cancelled' && isUnread) return 0
  if (cause !== 'purged') return undefined
  const [, , stored, at] = findEndingRange(queue, partition, offset) ?? []
  // A merged range has no time, and can include jobs that were running.
  if (stored === 'purged-waiting') return at === 0 ? undefined : 0
  // With this setting, waiting jobs get the same ending as running ones. So does a final job that waits for its batch.
  return queue.record!.settings.deadLetterExpired || terms.waitsFor !== undefined ? undefined : 1
}

function findEnding(codec: Codec, queue: QueueState, job: StoredJob): JobEnding {
  const { partition, offset } = job
  const { retaggedUntil } = endingsOf(queue, partition)
  const [, , cause, at = 0] = findEndingRange(queue, partition, offset) ?? []
  const stored = cause === undefined ? null : describeRange(cause, at, job)
  if (job.isCancelled) return { cause: isErasure(codec, queue, job) ? 'erased' : 'cancelled' }
  if (JOB_ONLY_CAUSES.has(cause)) return stored!
  if (queue.partitions.get(partition)?.cancelled.has(offset) === true)
    return mayBeDiscarded(cause) ? stored! : { cause: 'cancelled' }
  // The tags at the time of such a range do not matter, or are not known.
  if (cause === 'skipped' || mayBeDiscarded(cause)) return stored!
  if (offset < retaggedUntil && !hasAnyTag(codec, job, queue.record!.constantTags ?? []))
    return { cause: 'unknown', why: 'tags-changed' }
  return isSelected(codec, queue, job) ? (stored ?? { cause: 'completed' }) : { cause: 'filtered' }
}

function describeRange(cause: RangeCause, at: number, job: StoredJob): JobEnding {
  const { isExpired, batch } = job
  if (!isExactCause(cause)) return { cause: 'unknown', why: cause }
  if (cause === 'purged-waiting') {
    if (isExpired && at === 0) return { cause: 'unknown', why: 'overflow' }
    const hadExpired = isExpired && appendedAtOf(batch, 0) + ttlMsOf(batch, 0) <= at
    return hadExpired ? { cause: 'expired' } : describeRange('purged', at, job)
  }
  // A queue takes a tracked job for expired if it cannot find its record.
  if (cause === 'expired' && !isExpired) return { cause: 'unknown', why: 'unreadable' }
  return at === 0 ? { cause } : { cause, at }
}

function isErasure(codec: Codec, { name }: QueueState, { batch, offset }: StoredJob): boolean {
  const reader = new RecordReader()
  let record = reader.open(batch, 0, codec) ? reader.next() : null
  while (record !== null && record.offset < offset) record = reader.next()
  return record !== null && isErasureTombstone(record, name.topicId)
}

/** Whether the queue's present tags select a record. */
function isSelected(codec: Codec, { record }: QueueState, job: StoredJob): boolean {
  return record!.settings.tags.length === 0 || hasAnyTag(codec, job, record!.settings.tags)
}

function hasAnyTag(codec: Codec, { batch, offset }: StoredJob, tags: readonly string[]): boolean {
  const tagged = tagsOf(batch, 0, new Set(tags))
  const reader = new RecordReader()
  if (tagged === null || !reader.open(batch, 0, codec)) return false
  let ordinal = 0
  while (reader.next()!.offset < offset) ordinal++
  return tagged.reader.matches(ordinal, tagged.mask)
}
