// The group protocol of a consumer, on every transport: when to commit, how to release revoked partitions, how to show
// progress and how to leave. A transport provides a `MemberChannel`, which only sends the messages.
//
// One commit is in flight at a time, and each covers all records processed since the previous one.
//
// A membership outlasts its connection. Without one, the member is suspended: it keeps its partitions and its progress,
// but processes no further record until a broker has confirmed that it is still in the group.

import { limits } from '../../core/foundation/base/index.ts'
import { sleep } from '../backoff.ts'
import { errorMessageOf } from '../brokers.ts'
import { NaruError } from '../naru-error.ts'
import { StopController, type StopSignal } from '../stop.ts'
import type { ClientWarnings } from '../warnings.ts'
import { type CommitFields, commitFieldsOf, type PendingCommit } from './commit-cursor.ts'
import type { GroupPartition, Membership } from './membership.ts'
import type { PrefetchBuffer } from './prefetch-buffer.ts'

/** Sends a member's messages over one connection. Pending calls reject when the connection ends. */
export interface MemberChannel {
  /** How long to collect processed records before a commit. */
  readonly commitDelayMs: number
  /** Resolves when the broker has stored the offsets. */
  commit(fields: CommitFields): Promise<void>
  /** Tells the broker that the member is active although it has nothing to commit. */
  signalProgress(): void
  /** Resolves when the member has left the group. */
  leave(): Promise<void>
}

/** Interval between progress signals, and between attempts to commit after a failure. */
const TICK_MS = 1_000
/** If no timer has run for this long, the application is processing records without yielding to the event loop. */
const BLOCKED_MS = 2 * TICK_MS
/** How long such an application is held up, so that a commit can reach the broker. */
const CATCH_UP_MS = 250
/** How long a closing consumer tries to commit. That covers a planned restart, but not an outage. */
const FINAL_COMMIT_MS = 5_000
const FINAL_COMMIT_RETRY_MS = 50
/** Maximum number of records between two readings of the clock. */
const CLOCK_STRIDE_MAX = 16

export class GroupMember {
  readonly membership: Membership
  readonly #inbox: PrefetchBuffer
  readonly #warnings: ClientWarnings
  readonly #closing: StopSignal
  #channel: MemberChannel | null = null
  /** Set while the member is suspended. Calling it lets the consumer loop continue. */
  #endSuspension: (() => void) | null = null
  /** The positions of a failed commit. They are sent with the next one. */
  #unsent: PendingCommit | null = null
  /** Whether `#unsent` was carried by a request that the broker has probably executed. */
  #isUnsentInDoubt = false
  /** Settles with the commit in flight, and never rejects. */
  #inFlight: Promise<void> | null = null
  #commitTimer: ReturnType<typeof setTimeout> | null = null
  #ticker: ReturnType<typeof setInterval> | undefined
  #tickedAtMs = 0
  #hasProgressed = false
  #isRejectionReported = false
  #isLossReported = false
  #clockStride = 1
  #recordsUntilClock = 1
  #clockMs = 0

  constructor(membership: Membership, inbox: PrefetchBuffer, warnings: ClientWarnings, closing: StopSignal) {
    this.membership = membership
    this.#inbox = inbox
    this.#warnings = warnings
    this.#closing = closing
    membership.onProcessed = () => this.#onProcessed()
  }

  get isAttached(): boolean {
    return this.#channel !== null
  }

  get isSuspended(): boolean {
    return this.#endSuspension !== null
  }

  /** Whether the member may still own its partitions, with or without a connection. */
  get hasSession(): boolean {
    return this.isAttached || this.isSuspended
  }

  // --- called by the transport ---

  /** Called when the member has joined the group over a connection. */
  attach(channel: MemberChannel): void {
    this.membership.isJoined = true
    this.#channel = channel
    this.#isRejectionReported = this.#isLossReported = false
    this.#tickedAtMs = Date.now()
    this.#ticker = setInterval(() => this.#tick(), TICK_MS)
    if (this.#endSuspension === null) return
    this.#endSuspension()
    this.#scheduleCommit()
  }

  /** Calls `release` after the current record is processed and all processed records are committed. */
  async revoke(partitions: readonly GroupPartition[], release?: () => void): Promise<void> {
    const channel = this.#channel
    await this.membership.revoked(partitions)
    if (channel !== this.#channel) return
    await this.commitOrDiscard()
    release?.()
  }

  /** Calls `send` with the cursor to commit, if any, for a request that commits as well as doing other work. */
  async commitWith<Result>(send: (cursor: string | null) => Promise<Result>): Promise<Result> {
    while (this.#inFlight !== null) await this.#inFlight
    const commit = this.#takeCommit()
    if (commit === null || commit.offsets.length === 0) return this.#track(commit, true, send(commit?.cursor ?? null))
    this.#unsent = commit
    await this.commitOrDiscard()
    return send(null)
  }

  // --- called by the consumer ---

  /** Called when the connection has ended with `error`. The member is detached if it has no other within its session. */
  suspend(error: unknown): void {
    if (this.#channel === null) return
    this.#channel = null
    this.#cancelCommitTimer()
    clearInterval(this.#ticker)
    const { sessionMs = limits.GROUP_SESSION_MS_DEFAULT } = this.membership.settings
    const timer = setTimeout(() => this.detach(error), sessionMs)
    let wakeLoop = (): void => {}
    // A closing consumer delivers no further record, so its loop need not wait.
    const ended = sleep(Infinity, this.#closing, (wake) => (wakeLoop = wake))
    this.#endSuspension = (): void => {
      this.#endSuspension = null
      clearTimeout(timer)
      wakeLoop()
    }
    // At-most-once records are already committed, so no other member can get them.
    if (!this.membership.isAtMostOnce) this.#inbox.interrupt(() => ended)
  }

  /** Called when the membership has ended with `error`. The member loses its partitions and uncommitted progress. */
  detach(error: unknown): void {
    if (!this.hasSession) return
    this.#endSuspension?.()
    if (this.#isUnsentInDoubt) this.#unsent = null
    if (this.#takeCommit()?.hasRecords === true) this.#reportLoss(error)
    this.#channel = this.#inFlight = null
    this.#cancelCommitTimer()
    clearInterval(this.#ticker)
    this.membership.lost()
  }

  /**
   * Whether the application has kept the event loop busy for so long that `catchUp` must be called. Call it after each
   * record. It reads the clock less often while records are processed quickly.
   */
  isBlocked(): boolean {
    if (--this.#recordsUntilClock > 0) return false
    const nowMs = Date.now()
    this.#clockStride = nowMs - this.#clockMs <= 1 ? Math.min(this.#clockStride * 2, CLOCK_STRIDE_MAX) : 1
    this.#recordsUntilClock = this.#clockStride
    this.#clockMs = nowMs
    return nowMs - this.#tickedAtMs > BLOCKED_MS && this.#channel !== null
  }

  /** Lets timers run and commits the processed records, but waits only briefly for the broker. */
  async catchUp(): Promise<void> {
    const done = new StopController()
    await sleep(0, done)
    await Promise.race([this.#commit().catch(() => {}), sleep(CATCH_UP_MS, done)])
    done.abort(null)
    this.#tickedAtMs = Date.now()
  }

  /**
   * Commits all processed records of a closing consumer, also if it has to reconnect first.
   *
   * @throws {NaruError} `commit-failed`, which is also reported as a warning.
   */
  async commitBeforeClose(): Promise<void> {
    if (this.membership.isAtMostOnce || this.membership.isTransactional) return
    const deadlineMs = Date.now() + FINAL_COMMIT_MS
    for (;;) {
      try {
        return await this.#commit()
      } catch (error) {
        if (this.hasSession && this.#unsent?.hasRecords !== true && !this.membership.hasPendingRecords) return
        const isFenced = error instanceof NaruError && error.code === 'fenced'
        if (isFenced || isRejection(error) || !this.hasSession || Date.now() >= deadlineMs)
          throw this.#reportLoss(error)
      }
      await sleep(FINAL_COMMIT_RETRY_MS, new StopController())
    }
  }

  /** Leaves the group. If that fails, `isJoined` stays set. */
  async leave(): Promise<void> {
    if (this.#channel === null) return
    this.#cancelCommitTimer()
    clearInterval(this.#ticker)
    await this.#channel.leave().then(
      () => (this.membership.isJoined = false),
      () => {},
    )
  }

  // --- commits ---

  #onProcessed(): void {
    if (this.membership.isAtMostOnce) this.#hasProgressed = true
    else if (this.#inFlight === null && this.#commitTimer === null) this.#scheduleCommit()
  }

  /** Signals progress for a member that is paused, or whose records the broker commits before it sends them. */
  #tick(): void {
    this.#tickedAtMs = Date.now()
    if (this.#hasProgressed || this.#inbox.isPaused) this.#channel?.signalProgress()
    this.#hasProgressed = false
  }

  #scheduleCommit(delayMs = this.#channel?.commitDelayMs): void {
    if (delayMs === undefined || this.#commitTimer !== null) return
    if (delayMs === 0) return this.#commitInBackground()
    this.#commitTimer = setTimeout(() => {
      this.#commitTimer = null
      this.#commitInBackground()
    }, delayMs)
  }

  #cancelCommitTimer(): void {
    if (this.#commitTimer !== null) clearTimeout(this.#commitTimer)
    this.#commitTimer = null
  }

  #commitInBackground(): void {
    const channel = this.#channel
    if (channel === null || this.#inFlight !== null) return
    this.#commit().catch((error: unknown) => {
      if (channel !== this.#channel) return
      if (isRejection(error) && !this.#isRejectionReported) this.#warnings.warn(this.#commitError(error))
      this.#isRejectionReported ||= isRejection(error)
      this.#scheduleCommit(TICK_MS)
    })
  }

  /** Commits every record that has been processed so far. */
  async #commit(): Promise<void> {
    const channel = this.#channel
    while (this.#inFlight !== null) await this.#inFlight
    if (channel === null || channel !== this.#channel) throw new Error('the connection to the broker was lost')
    const isInDoubt = this.#isUnsentInDoubt
    const commit = this.#takeCommit()
    if (commit === null) return
    try {
      await this.#track(commit, isInDoubt, channel.commit(commitFieldsOf(commit)))
    } catch (error) {
      // The member has released the partition, so the broker did execute the request that first carried this commit.
      if (!(isInDoubt && error instanceof NaruError && error.code === 'not-held')) throw error
      this.#takeCommit()
    }
  }

  /** Commits all processed records, but continues without the commit if the broker will never accept it. */
  async commitOrDiscard(): Promise<void> {
    try {
      await this.#commit()
    } catch (error) {
      if (!isRejection(error)) throw error
      this.#takeCommit()
      this.#warnings.warn(this.#commitError(error))
    }
  }

  /** Registers the request in flight. If it fails, its commit is kept for the next request. */
  #track<Result>(commit: PendingCommit | null, isInDoubt: boolean, request: Promise<Result>): Promise<Result> {
    const inFlight: Promise<void> = request.then(
      () => {
        if (this.#inFlight !== inFlight) return
        this.#inFlight = null
        // A caller that is waiting for this request goes first.
        void inFlight.then(() => this.membership.hasPendingCommit && this.#scheduleCommit())
      },
      () => {
        if (this.#inFlight !== inFlight) return
        this.#inFlight = null
        this.#unsent = commit
        this.#isUnsentInDoubt = isInDoubt
      },
    )
    this.#inFlight = inFlight
    return request
  }

  #takeCommit(): PendingCommit | null {
    const earlier = this.#unsent
    const later = this.membership.takePendingCommit()
    this.#unsent = null
    this.#isUnsentInDoubt = false
    if (earlier === null || later === null) return later ?? earlier
    const hasRecords = earlier.hasRecords || later.hasRecords
    if (later.cursor !== null) return { ...later, hasRecords }
    const offsets = new Map([...earlier.offsets, ...later.offsets].map((one) => [`${one.topic}/${one.partition}`, one]))
    return { cursor: earlier.cursor, offsets: [...offsets.values()], hasRecords }
  }

  /** Warns, once per connection, that processed records will be delivered again. */
  #reportLoss(cause: unknown): NaruError {
    const error = this.#commitError(cause)
    if (!this.#isLossReported) this.#warnings.warn(error)
    this.#isLossReported = true
    return error
  }

  #commitError(cause: unknown): NaruError {
    const { member, group } = this.membership
    const message =
      `Member "${member}" of group "${group}" could not commit records that it has processed, so they may be ` +
      `delivered again. Cause: ${errorMessageOf(cause)}`
    const { outcome = 'unknown', problem = null } = cause instanceof NaruError ? cause : {}
    return new NaruError('commit-failed', message, { outcome, retryable: false, problem, cause })
  }
}

/** Whether the broker rejected a commit for a reason that neither a retry nor a new connection resolves. */
function isRejection(error: unknown): boolean {
  return error instanceof NaruError && !error.retryable && error.code !== 'fenced' && error.problem?.status !== 401
}
