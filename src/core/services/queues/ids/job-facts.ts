// Derives the answer about a job from what the broker has under its id.

import type { TopicImage } from '../../../cluster/metadata/index.ts'
import type { DelayedJob, ScheduleIdState } from '../../schedules/index.ts'
import type { JobEnding } from '../explanations.ts'
import type { Job } from '../job.ts'
import type { DelayedOrigin } from '../job-identity.ts'
import type { JobState } from '../machine/commands.ts'
import type { RecordLocation } from '../requests.ts'
import { attemptsOfResult, type StoredJobResult } from '../results/job-result-record.ts'

/** A record in the queue's topic. */
export interface PlacedJob extends RecordLocation {
  /** For a job that was cancelled before it was due, the time at which it was sent. */
  readonly appendedAt: number
  readonly keyHash: number | null
  /** The leader epoch of the record. It is undefined if the record has been deleted. */
  readonly epoch: number | undefined
  /** See `ADDED_BY_HEADER`. */
  readonly addedBy: string | null
  /** Set for a job that was delayed, unless its record has been deleted. */
  readonly origin?: DelayedOrigin | undefined
}

export interface QueuedJob extends PlacedJob {
  readonly state: JobState
  readonly attempts: number
  readonly reason: string | undefined
  /** Whether it waits behind an open transaction. */
  readonly isHidden: boolean
  /** For a final job, the number of jobs in its batch. */
  readonly batchCount: number | undefined
}

export interface EndedJob extends PlacedJob {
  readonly cause: JobEnding['cause']
  /** See `inferAttempts`. */
  readonly attempts?: number | undefined
}

/** What the broker has under one id. Each list starts with the newest, and only producing can give it several entries. */
export interface JobFacts {
  readonly id: string
  readonly delayed: readonly DelayedJob[]
  readonly queued: readonly QueuedJob[]
  readonly result: StoredJobResult | null
  /** The latest finished job that is remembered. */
  readonly ended: EndedJob | null
  /** The state of the delayed record that adding the job has stored. */
  readonly scheduled: ScheduleIdState | null
}

/** Whether a result is that of a record. A result outlives its topic, and a new topic has the same positions. */
export function isResultOf({ run, storedAt }: StoredJobResult, job: RecordLocation, topicCreatedAt: number): boolean {
  return run?.partition === job.partition && run.offset === job.offset && storedAt >= topicCreatedAt
}

/** What tells the results of a queue's jobs from those of other jobs with their ids. */
export interface ResultScope {
  readonly topicCreatedAt: number
  /** Set if the topic was restored. */
  readonly recreatedAt: number | undefined
  readonly hasOneName: boolean
}

export function resultScopeOf({ name, createdAt, recreatedAt }: TopicImage, queue: string): ResultScope {
  return { topicCreatedAt: createdAt, recreatedAt, hasOneName: queue === name }
}

/** Whether a result ends a job. A success or a cancellation is stored before the job leaves its queue. */
export function isFinalResultOf(
  result: StoredJobResult,
  job: RecordLocation & Pick<QueuedJob, 'appendedAt' | 'origin'>,
  scope: ResultScope,
): boolean {
  const { recreatedAt = 0 } = scope
  // A restored topic gives the positions of its lost records to other jobs.
  const isLater = result.storedAt <= recreatedAt && job.appendedAt > recreatedAt
  if (!isLater && isFinal(result) && isResultOf(result, job, scope.topicCreatedAt)) return true
  return hasEndedBeforeRestore(result, job.origin, scope)
}

function isFinal({ isFailure, cancellation }: StoredJobResult): boolean {
  return !isFailure || cancellation !== null
}

/**
 * A restored delayed job arrives at a new position, so that does not link it to its result. In a queue with one name, its
 * id was its own from the time at which it was sent. With two names, jobs can share an id, so the result must have its
 * fingerprint, or be the cancellation of all delayed jobs with that id.
 */
function hasEndedBeforeRestore(
  result: StoredJobResult | null,
  origin: (Partial<DelayedOrigin> & Pick<DelayedOrigin, 'scheduledAt'>) | undefined,
  { recreatedAt = 0, hasOneName }: ResultScope,
): boolean {
  if (result === null || origin === undefined || !isFinal(result)) return false
  const isOwn = hasOneName || result.fingerprint === origin.fingerprint || (result.isFailure && result.run === null)
  return isOwn && origin.scheduledAt < result.storedAt && result.storedAt <= recreatedAt
}

/** Returns null if the id is free. The first case that applies wins, and no state depends on the text of an error. */
export function decideJob(facts: JobFacts, scope: ResultScope): Job | null {
  const { id, delayed, queued, result, ended, scheduled } = facts
  const { topicCreatedAt } = scope
  const unfinished = queued.find((job) => result === null || !isFinalResultOf(result, job, scope))
  if (unfinished !== undefined)
    return { id, state: unfinished.state, attempts: unfinished.attempts, reason: unfinished.reason }
  // A job can finish before its delivery has been recorded.
  const pending = delayed.find(
    (job) => !job.isCancelled && job.deliverAt > (result?.storedAt ?? 0) && !hasEndedBeforeRestore(result, job, scope),
  )
  if (pending !== undefined) return { id, state: 'delayed', attempts: 0, deliverAt: pending.deliverAt }
  // The first success stays the result, however a job has ended that was produced with the same id afterwards.
  const isLatest =
    result !== null &&
    (delayed.at(0)?.scheduledAt ?? 0) <= result.storedAt &&
    (ended === null ||
      hasEndedBeforeRestore(result, ended.origin, scope) ||
      isResultOf(result, ended, topicCreatedAt) ||
      (result.run === null && ended.appendedAt <= result.storedAt))
  const cancelled = { id, state: 'cancelled', reason: 'cancelled' } as const
  if (isLatest) {
    const attempts = attemptsOfResult(result)
    if (!result.isFailure) return { id, state: 'completed', attempts }
    if (result.cancellation !== null) return { ...cancelled, attempts, wasRunning: result.cancellation === 'running' }
    const cause = ended?.cause ?? 'unknown'
    return { id, state: 'removed', attempts, reason: cause === 'completed' ? 'unknown' : cause }
  }
  const cancelledSince = delayed.at(0)?.scheduledAt ?? (scheduled?.state === 'cancelled' ? Infinity : -1)
  const neverRun = { ...cancelled, attempts: 0, wasRunning: false }
  if (cancelledSince >= (ended?.appendedAt ?? 0)) return neverRun
  if (ended === null) return null
  const { attempts } = ended
  if (ended.cause === 'completed' || ended.cause === 'merged') return { id, state: 'completed', attempts }
  if (ended.cause === 'cancelled' || ended.cause === 'erased') return attempts === 0 ? neverRun : cancelled
  return { id, state: 'removed', attempts, reason: ended.cause }
}

/** Returns the record of the job that has the id. A job that has never been due has none, and `ended` is then an earlier job. */
export function recordOfJob({ queued, ended, scheduled }: JobFacts, job: Job | null): PlacedJob | null {
  const wasNeverDue = job?.state === 'delayed' || (scheduled?.state === 'cancelled' && scheduled.offset === null)
  return queued.at(0) ?? (wasNeverDue && job?.state !== 'completed' ? null : ended)
}
