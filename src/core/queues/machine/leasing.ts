// Leases records to a receiver, first redeliveries and then the next records of a partition. In a cluster, the lease is
// replicated before delivery, so that after a failover no other receiver gets the records until it expires. A
// standalone broker writes the lease slightly later, and often not at all because the acknowledgement arrives first. A
// crash loses these recent leases, and their records become ready as if they had not been delivered.
//
// A key-ordered queue tracks a limited number of records per key. It defers a key with a longer backlog: it passes over
// the key's further records and stores only the offset from which to read them again.

import { isBugInjected, limits } from '../../base/index.ts'
import type { NextDeliverableRecords, LeaseRecordsCommand, LeasedRecord, ResumeKeyCommand } from './commands.ts'
import type { QueueDecision } from './decision.ts'
import { isUnexplainedFailure, TTL_EXPIRED_REASON } from './failure-reasons.ts'
import { UnacknowledgedRecordChangeSet } from './unacknowledged-record-change-set.ts'
import { deadLetterGroupLeaseId, isAwaitingDeadLetterCopy, type QueueState } from './queue.ts'
import { type DeferredKey, queuePositionRecord, type UnacknowledgedRecord } from './records.ts'
import { retainedDeadRecordsMax } from './settings.ts'

const MOVED: QueueDecision<'take' | 'resume-key'> = { records: [], reply: { kind: 'moved' } }

/** Decides a `take` command. `mayDefer` is false if the cluster's feature level does not allow deferred keys. */
export function decideLeaseRecords(
  queue: QueueState,
  take: LeaseRecordsCommand,
  mayDefer: boolean,
): QueueDecision<'take'> {
  const known = queue.partitions.get(take.partition)
  const from = known?.nextOffset ?? 0
  if ((take.next !== null && take.next.from !== from) || queue.record!.isPurging === true) return MOVED
  if (take.isDone && queue.record!.settings.results !== null) return MOVED
  const recordsMax = Math.min(take.recordsMax, queue.leasableCount)
  if (recordsMax === 0 && take.recordsMax > 0) return MOVED
  const taking = new LeaseBuilder(queue, { ...take, recordsMax }, mayDefer)
  taking.leaseRedeliveries()
  const capacity = limits.QUEUE_HELD_MAX - (known?.unacknowledgedCount ?? 0)
  const nextOffset = take.next === null ? from : taking.leaseUnread(take.next, capacity)
  const records = taking.draft.records()
  let lostCount = taking.lostCount
  if (nextOffset !== from) {
    records.push(queuePositionRecord(queue.name, take.partition, nextOffset, [...taking.deferred.values()]))
    // A queue that was created without counters (`totals`) did not store its start offset either. Records below the log
    // start offset may have been deleted before that queue was created, so they do not count as lost.
    const isStartKnown = (known?.nextOffset ?? null) !== null || queue.totals !== null
    const firstFound = take.next?.offsets[0] ?? nextOffset
    if (isStartKnown) lostCount += Math.max(0, Math.min(take.logStartOffset, firstFound) - from)
  }
  return {
    records,
    reply: { kind: 'taken', records: taking.taken, nextOffset, lostCount },
    // With at-most-once delivery, the acknowledgement must be durable before the records are sent.
    isLazy: !take.isDone,
    counts: { completed: take.isDone ? taking.taken.length : 0, lost: lostCount },
  }
}

/**
 * Marks the next records of a deferred key as ready for delivery. A key is deferred when its backlog is too long to
 * track. The deferral ends once the key's records have been read up to the queue's position.
 */
export function decideResumeKey(queue: QueueState, resume: ResumeKeyCommand): QueueDecision<'resume-key'> {
  const { partition, keyHash, from, nextOffset, offsets, logStartOffset } = resume
  const known = queue.partitions.get(partition)
  const key = known?.deferred.find((one) => one.keyHash === keyHash)
  if (known === undefined || key?.offset !== from) return MOVED
  const position = known.nextOffset ?? 0
  const draft = new UnacknowledgedRecordChangeSet(queue)
  const state = readyState(keyHash)
  for (const offset of offsets) draft.set(partition, offset, state)
  const left = Math.max(0, key.count - offsets.length)
  const lostCount = Math.min(left, Math.max(0, Math.min(logStartOffset, nextOffset) - from))
  const deferred = known.deferred.filter((one) => one !== key)
  if (nextOffset < position) deferred.push({ keyHash, offset: nextOffset, count: left - lostCount })
  return {
    records: [...draft.records(), queuePositionRecord(queue.name, partition, position, deferred)],
    reply: { kind: 'taken', records: [], nextOffset: position, lostCount },
    isLazy: true,
    counts: { lost: lostCount },
  }
}

function readyState(keyHash: number | undefined): UnacknowledgedRecord {
  const unacknowledged: UnacknowledgedRecord = {
    state: 'ready',
    attempts: 0,
    lease: null,
    timer: null,
    timerMs: 0,
    reason: null,
  }
  return keyHash === undefined ? unacknowledged : { ...unacknowledged, keyHash }
}

class LeaseBuilder {
  readonly draft: UnacknowledgedRecordChangeSet
  readonly taken: LeasedRecord[] = []
  /** The partition's deferred keys after this decision, by key hash. */
  readonly deferred = new Map<number, DeferredKey>()
  /** Number of ready or waiting records that this decision removes because they are below the log start offset. */
  lostCount = 0
  readonly #mayDefer: boolean
  readonly #queue: QueueState
  readonly #take: LeaseRecordsCommand
  /**
   * The state objects for leased records, by their previous state or null if they are new. Adjacent records share one
   * object, so that they are stored as one offset range. In a key-ordered queue, a record with a key gets its own copy.
   */
  readonly #leased = new Map<UnacknowledgedRecord | null, UnacknowledgedRecord>()
  /**
   * The number of records that this decision leases or marks as ready, by key hash. Later records with these keys must
   * wait.
   */
  readonly #keys = new Map<number, number>()
  /** The number of records that this decision delivers, by key hash. */
  readonly #deliveredKeys = new Map<number, number>()
  readonly #expired: ReadonlySet<number> | null
  /**
   * Number of additional expired records that the partition may keep as dead records. There is no limit if the queue
   * has a dead-letter topic or a results topic.
   */
  #expiredMax = Infinity

  constructor(queue: QueueState, take: LeaseRecordsCommand, mayDefer: boolean) {
    this.#mayDefer = mayDefer
    for (const key of queue.partitions.get(take.partition)?.deferred ?? []) this.deferred.set(key.keyHash, key)
    this.#expired = take.expired.length === 0 ? null : new Set(take.expired)
    this.draft = new UnacknowledgedRecordChangeSet(queue)
    this.#queue = queue
    this.#take = take
    const dead = queue.partitions.get(take.partition)?.unacknowledgedCounts.dead ?? 0
    const { deadLetter, results } = queue.record!.settings
    if (deadLetter === null && results === null) this.#expiredMax = retainedDeadRecordsMax() - dead
  }

  leaseRedeliveries(): void {
    const { partition, redeliveries, gone, recordsMax, perKeyMax = 1, logStartOffset } = this.#take
    for (const offset of gone) {
      if (this.draft.isFull) return
      const unacknowledged = this.draft.get(partition, offset)
      if (unacknowledged === null || unacknowledged.state === 'leased') continue
      if (isAwaitingDeadLetterCopy(unacknowledged, this.#queue.record!.settings)) continue
      this.draft.set(partition, offset, null)
      if (unacknowledged.state !== 'dead' && offset < logStartOffset) this.lostCount++
    }
    for (const offset of redeliveries) {
      if (this.draft.isFull || this.taken.length >= recordsMax) return
      const unacknowledged = this.draft.get(partition, offset)
      const isTwice = NARU_INJECT_BUGS && isBugInjected('lease-twice') && unacknowledged?.state === 'leased'
      if (unacknowledged === null || (unacknowledged.state !== 'ready' && !isTwice)) continue
      const { keyHash } = unacknowledged
      if (this.#expired?.has(offset) === true) {
        this.#expire(offset, unacknowledged)
        continue
      }
      const rank = keyHash === undefined ? 0 : (this.#deliveredKeys.get(keyHash) ?? 0)
      const isNext =
        keyHash === undefined ||
        (rank < perKeyMax && this.#queue.keyOrder?.isNext(keyHash, partition, offset, rank) !== false)
      if (isNext) this.#leaseRecord(offset, unacknowledged, keyHash)
    }
  }

  /**
   * Processes records that the queue has not read before, and returns the queue's new position. `capacity` is the
   * number of additional unacknowledged records that the partition may hold.
   */
  leaseUnread({ offsets, keyHashes, nextOffset }: NextDeliverableRecords, capacity: number): number {
    const { partition, recordsMax } = this.#take
    let left = capacity
    for (const [i, offset] of offsets.entries()) {
      const keyHash = keyHashes[i] ?? undefined
      if (keyHash !== undefined && this.#tryDefer(offset, keyHash)) continue
      if (this.draft.isFull || left-- <= 0) return offset
      if (this.#expired?.has(offset) === true) {
        this.#expire(offset, readyState(keyHash))
        continue
      }
      const isBlocked =
        !(NARU_INJECT_BUGS && isBugInjected('ignore-key-order')) &&
        keyHash !== undefined &&
        (!this.#mayJoinLease(keyHash) || this.#queue.keyOrder?.isBusy(keyHash, partition) === true)
      if (isBlocked || this.taken.length >= recordsMax) this.#markReady(offset, keyHash)
      else this.#leaseRecord(offset, null, keyHash)
    }
    return nextOffset
  }

  /** Whether an unread record may be leased, given the records with its key that this decision has processed. */
  #mayJoinLease(keyHash: number): boolean {
    const count = this.#keys.get(keyHash) ?? 0
    return count === 0 || (count === this.#deliveredKeys.get(keyHash) && count < (this.#take.perKeyMax ?? 1))
  }

  /**
   * Skips a record for now if its key is already deferred, or if the queue already tracks too many records with that
   * key. Returns true if the record was skipped.
   */
  #tryDefer(offset: number, keyHash: number): boolean {
    const key = this.deferred.get(keyHash)
    if (key === undefined) {
      if (!this.#mayDefer || this.deferred.size >= limits.QUEUE_DEFERRED_KEYS_MAX) return false
      const tracked = this.#queue.keyOrder?.countIn(keyHash, this.#take.partition) ?? 0
      if (tracked + (this.#keys.get(keyHash) ?? 0) < limits.QUEUE_RECORDS_PER_KEY_MAX) return false
    }
    this.deferred.set(keyHash, { keyHash, offset: key?.offset ?? offset, count: (key?.count ?? 0) + 1 })
    return true
  }

  #countKey(keyHash: number | undefined): void {
    if (keyHash !== undefined) this.#keys.set(keyHash, (this.#keys.get(keyHash) ?? 0) + 1)
  }

  /** Marks a record as ready without leasing it, so that a later receiver can take it. */
  #markReady(offset: number, keyHash: number | undefined): void {
    this.draft.set(this.#take.partition, offset, readyState(keyHash))
    this.#countKey(keyHash)
  }

  #expire(offset: number, unacknowledged: UnacknowledgedRecord): void {
    const { partition } = this.#take
    const lease = deadLetterGroupLeaseId(this.#take.lease)
    const isRetained = this.#expiredMax-- > 0
    this.draft.set(
      partition,
      offset,
      isRetained ? { ...unacknowledged, state: 'dead', lease, reason: TTL_EXPIRED_REASON } : null,
    )
  }

  #leaseRecord(offset: number, before: UnacknowledgedRecord | null, keyHash: number | undefined): void {
    const { partition, isDone } = this.#take
    const attempt = (before?.attempts ?? 0) + 1
    this.taken.push({ offset, attempt })
    if (keyHash !== undefined) this.#deliveredKeys.set(keyHash, (this.#deliveredKeys.get(keyHash) ?? 0) + 1)
    const isSkipped = NARU_INJECT_BUGS && isBugInjected('pass-leased') && offset % 4 === 0
    if (isDone || isSkipped) return this.draft.set(partition, offset, null)
    let leased = this.#leased.get(before)
    if (leased === undefined) this.#leased.set(before, (leased = this.#leasedAfter(before, attempt)))
    this.draft.set(partition, offset, keyHash === undefined ? leased : { ...leased, keyHash })
    this.#countKey(keyHash)
  }

  /** The leased state remembers unexplained failures, so that a released record is still isolated. */
  #leasedAfter(before: UnacknowledgedRecord | null, attempts: number): UnacknowledgedRecord {
    const { lease, leaseMs: timerMs } = this.#take
    const leased: UnacknowledgedRecord = { state: 'leased', attempts, lease, timer: lease, timerMs, reason: null }
    if (before === null) return leased
    const { reason, unexplainedCount } = before
    return {
      ...leased,
      reason: isUnexplainedFailure(reason) ? reason : null,
      ...(unexplainedCount === undefined ? null : { unexplainedCount }),
    }
  }
}
