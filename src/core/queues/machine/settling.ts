// Decides what happens to delivered records. A record can be acknowledged, retried, marked as dead, released or
// postponed, or its lease can be extended. A receipt names a lease and is valid while that lease holds the record. Both a
// `nack` and an expired lease count as a failed attempt. After the lease has expired, the receipt can still acknowledge
// the record until it is redelivered or marked as dead.

import { isBugInjected } from '../../base/index.ts'
import type {
  DeadLetterCopiedCommand,
  DeliveryReceipt,
  FailedDeliveries,
  FailedDelivery,
  SettleReceiptsCommand,
  SettleDeadRecordsCommand,
  QueueSettlement,
} from './commands.ts'
import { type QueueDecision, rejectQueueCommand } from './decision.ts'
import {
  isUnexplainedFailure,
  LEASE_ENDED_REASON,
  LEASE_EXPIRED_REASON,
  truncateReason,
  TTL_EXPIRED_REASON,
} from './failure-reasons.ts'
import { UnacknowledgedRecordChangeSet } from './unacknowledged-record-change-set.ts'
import { isLeaseForPartition } from './lease-name.ts'
import { isAwaitingDeadLetterCopy, deadLetterGroupLeaseId, type QueueState } from './queue.ts'
import type { UnacknowledgedRecord } from './records.ts'
import { redeliveryBackoffMs, retainedDeadRecordsMax, type QueueSettings } from './settings.ts'

/** The circumstances under which a delivery fails. */
export interface FailureContext {
  readonly now: number
  /** Whether the cluster's feature level allows storing a record's `dueAt` and `unexplainedCount`. */
  readonly canStoreDetails: boolean
}

export function decideSettleReceipts(
  queue: QueueState,
  { receipts, settlement, timer, isInHistory, areResultsStored }: SettleReceiptsCommand,
  context: FailureContext,
): QueueDecision<'settle'> {
  const { settings } = queue.record!
  if (settlement.kind === 'ack' && areResultsStored !== true) {
    if (settings.results !== null) return { records: [], reply: { kind: 'results-due', topic: settings.results } }
    if (settlement.values !== undefined) return rejectQueueCommand({ kind: 'results-off', queue: queue.name.queue })
  }
  const draft = new UnacknowledgedRecordChangeSet(queue)
  const lost: number[] = []
  const { kind } = settlement
  const isFailure = kind === 'nack' || (kind === 'set-visibility' && settlement.leaseMs === 0)
  const failures: FailedDelivery[] = []
  let leasableCount = settlement.kind === 'set-visibility' ? queue.leasableCount : 0
  let settled = 0
  let count = 0
  for (; count < receipts.length && !draft.isFull; count++) {
    const { partition, offset, lease } = receipts[count]
    const unacknowledged = draft.get(partition, offset)
    const isTaken = NARU_INJECT_BUGS && isBugInjected('ack-lapsed-lease') && settlement.kind === 'ack'
    const isHeld = unacknowledged !== null && isHeldUnder(unacknowledged, lease)
    if (isHeld && settlement.kind === 'set-visibility' && unacknowledged.state !== 'leased') {
      if (settlement.leaseMs === 0) continue
      // In a key-ordered queue, another record of the key may have been leased since this lease expired.
      if (settings.order === 'key' || leasableCount-- <= 0) lost.push(count)
      else draft.set(partition, offset, leasedAgain(unacknowledged, timer, settlement.leaseMs))
      continue
    }
    const isLateAck = isHeld && settlement.kind === 'ack'
    if (isLateAck || (unacknowledged?.state === 'leased' && (unacknowledged.lease === lease || isTaken))) {
      settled++
      const next = applySettlement(unacknowledged, settlement, settings, timer, context)
      draft.set(partition, offset, next)
      if (isFailure && !isInHistory) failures.push(describeFailure(queue, partition, offset, unacknowledged, next!))
    } else if (unacknowledged !== null || settlement.kind !== 'ack' || !wasDelivered(queue, receipts[count])) {
      lost.push(count)
    }
  }
  const counts = { completed: kind === 'ack' ? settled : 0, failed: isFailure ? settled : 0 }
  const reply = { kind: 'settled', count, lost, ...failedField(queue, failures) } as const
  return { records: draft.records(), reply, isLazy: kind === 'extend', counts }
}

/** Whether a receipt with this lease can acknowledge the record. */
export function isHeldUnder(record: UnacknowledgedRecord | undefined, lease: string): boolean {
  return record?.lease === lease && record.state !== 'dead'
}

function describeFailure(
  queue: QueueState,
  partition: number,
  offset: number,
  { lease, attempts }: UnacknowledgedRecord,
  next: UnacknowledgedRecord,
): FailedDelivery {
  const { lossEpoch } = queue.partitions.get(partition)!
  return { partition, offset, lease: lease!, lossEpoch, attempt: attempts, isDead: next.state === 'dead' }
}

function failedField(queue: QueueState, deliveries: readonly FailedDelivery[]): { failed: FailedDeliveries } | null {
  return deliveries.length === 0 ? null : { failed: { queueCreatedAt: queue.record!.createdAt, deliveries } }
}

/**
 * Whether the receipt refers to a record that this queue delivered. Acknowledging it again is allowed, because the
 * first response may have been lost.
 */
export function wasDelivered(queue: QueueState, { partition, offset, lease }: DeliveryReceipt): boolean {
  return offset < (queue.partitions.get(partition)?.nextOffset ?? 0) && isLeaseForPartition(queue, partition, lease)
}

/** Returns the state of a record after a settlement, or null if it is acknowledged. */
function applySettlement(
  unacknowledged: UnacknowledgedRecord,
  settlement: QueueSettlement,
  settings: QueueSettings,
  timer: string,
  context: FailureContext,
): UnacknowledgedRecord | null {
  switch (settlement.kind) {
    case 'ack':
      return null
    case 'nack': {
      const { delayMs, isDead } = settlement
      const reason = truncateReason(settlement.reason)
      return isDead
        ? markDeadInGroup(unacknowledged, reason, timer)
        : failDelivery(unacknowledged, settings, { ...context, delayMs, reason, timer, death: timer })
    }
    case 'set-visibility': {
      if (settlement.leaseMs > 0) return leasedAgain(unacknowledged, timer, settlement.leaseMs)
      const failure = { ...context, delayMs: null, reason: LEASE_ENDED_REASON, timer, death: timer }
      return keepLeaseName(failDelivery(unacknowledged, settings, failure), unacknowledged)
    }
    case 'release':
      return ready(unacknowledged, unacknowledged.attempts - 1, unacknowledged.reason)
    case 'postpone': {
      const released = ready(unacknowledged, unacknowledged.attempts - 1, unacknowledged.reason)
      const { delayMs: timerMs } = settlement
      if (timerMs === 0) return released
      return {
        ...released,
        state: 'waiting',
        timer: `${timer}.${timerMs}`,
        timerMs,
        dueAt: Math.ceil(context.now) + timerMs,
      }
    }
    case 'extend':
      if (settlement.leaseMs !== null) return { ...unacknowledged, timer, timerMs: settlement.leaseMs }
      // The records may have leases of different durations, and each duration needs its own timer.
      return { ...unacknowledged, timer: `${timer}-${unacknowledged.timerMs}` }
  }
}

function leasedAgain(before: UnacknowledgedRecord, timer: string, timerMs: number): UnacknowledgedRecord {
  const { dueAt: _, ...unacknowledged } = before
  return { ...unacknowledged, state: 'leased', timer, timerMs }
}

/** Keeps the name of an expired lease, so that its receipt is still recognized. */
function keepLeaseName(next: UnacknowledgedRecord, { lease }: UnacknowledgedRecord): UnacknowledgedRecord {
  return next.state === 'dead' ? next : { ...next, lease }
}

interface Failure extends FailureContext {
  /** The retry delay, or null to use the queue's backoff. */
  readonly delayMs: number | null
  readonly reason: string | null
  /** A unique name. It is combined with the delay to form the name of the backoff timer. */
  readonly timer: string
  /** A name for the group of records that this decision marks as dead. It must be unique to the decision. */
  readonly death: string
}

function failDelivery(
  unacknowledged: UnacknowledgedRecord,
  settings: QueueSettings,
  { delayMs, reason, timer, death, now, canStoreDetails }: Failure,
): UnacknowledgedRecord {
  const attempts = unacknowledged.attempts + (NARU_INJECT_BUGS && isBugInjected('count-failure-twice') ? 1 : 0)
  const { attemptsMax } = settings
  if (attemptsMax > 0 && attempts >= attemptsMax) return markDeadInGroup(unacknowledged, reason, death)
  const timerMs = delayMs ?? redeliveryBackoffMs(settings, attempts)
  const failed =
    canStoreDetails && isUnexplainedFailure(reason)
      ? { ...unacknowledged, unexplainedCount: (unacknowledged.unexplainedCount ?? 0) + 1 }
      : unacknowledged
  if (timerMs === 0) return ready(failed, attempts, reason)
  const backoff = {
    timer: `${timer}.${timerMs}`,
    timerMs,
    ...(canStoreDetails ? { dueAt: Math.ceil(now) + timerMs } : null),
  }
  return { ...failed, state: 'waiting', attempts, lease: null, ...backoff, reason }
}

/**
 * Marks a record as dead. If one decision marks several records of the same lease as dead, they are copied to the
 * dead-letter topic together.
 */
function markDeadInGroup(
  unacknowledged: UnacknowledgedRecord,
  reason: string | null,
  death: string,
): UnacknowledgedRecord {
  return { ...dead(unacknowledged, reason), lease: deadLetterGroupLeaseId(`${unacknowledged.lease}.${death}`) }
}

/**
 * Returns a copy of the record in the `dead` state. The lease name is kept, because it identifies the record until it
 * is copied to the dead-letter topic.
 */
function dead(unacknowledged: UnacknowledgedRecord, reason: string | null): UnacknowledgedRecord {
  return { ...unacknowledged, state: 'dead', timer: null, timerMs: 0, reason }
}

function ready(before: UnacknowledgedRecord, attempts: number, reason: string | null): UnacknowledgedRecord {
  const { dueAt: _, ...unacknowledged } = before
  return { ...unacknowledged, state: 'ready', attempts, lease: null, timer: null, timerMs: 0, reason }
}

function redriven(before: UnacknowledgedRecord): UnacknowledgedRecord {
  const { unexplainedCount: _, ...unacknowledged } = before
  return ready(unacknowledged, 0, null)
}

/**
 * Handles an expired timer. If it is a lease timer, the leased records count as failed deliveries. If it is a backoff
 * timer, the waiting records become ready.
 */
export function decideQueueTimerExpiry(
  queue: QueueState,
  timer: string,
  context: FailureContext,
): QueueDecision<'time-up'> {
  const { settings } = queue.record!
  const draft = new UnacknowledgedRecordChangeSet(queue)
  const failures: FailedDelivery[] = []
  const decision = (): QueueDecision<'time-up'> => ({
    records: draft.records(),
    reply: { kind: 'time-taken', ...failedField(queue, failures) },
    counts: { failed: failures.length },
  })
  for (const { partition, block, runs } of queue.timers.get(timer) ?? []) {
    if (draft.isFull) return { ...decision(), timers: [queue.refireTimer(timer)] }
    // Include the block number in the name of the group of dead records. This keeps the name unique if a later decision
    // handles the remaining blocks of this timer.
    const failure = { ...context, delayMs: null, reason: LEASE_EXPIRED_REASON, timer, death: `${timer}.${block}` }
    for (const run of runs) {
      if (run.timer !== timer) continue
      const next = run.state === 'leased' ? failDelivery(run, settings, failure) : ready(run, run.attempts, run.reason)
      const unacknowledged = keepLeaseName(next, run)
      for (let offset = run.offset; offset < run.offset + run.count; offset++) {
        draft.set(partition, offset, unacknowledged)
        if (run.state === 'leased') failures.push(describeFailure(queue, partition, offset, run, next))
      }
    }
  }
  return decision()
}

export function decideDeadLetterCopied(
  queue: QueueState,
  { receipts, wereCopied }: DeadLetterCopiedCommand,
): QueueDecision<'dead-copied'> {
  const draft = new UnacknowledgedRecordChangeSet(queue)
  /** Number of dead records that remain in each partition. */
  const dead = new Map<number, number>()
  for (const { partition, offset, lease } of receipts) {
    const unacknowledged = draft.get(partition, offset)
    if (unacknowledged?.state !== 'dead' || unacknowledged.lease !== lease || draft.isFull) continue
    const left = dead.get(partition) ?? queue.partitions.get(partition)?.unacknowledgedCounts.dead ?? 0
    const { keepDead, deadLetter } = queue.record!.settings
    const hasRoom = left <= retainedDeadRecordsMax()
    // Without a dead-letter topic, a surplus expired record was kept only until its result was stored.
    const isSurplus = !hasRoom && deadLetter === null && unacknowledged.reason === TTL_EXPIRED_REASON
    const isRetained = wereCopied ? keepDead && hasRoom : !isSurplus
    if (!isRetained) dead.set(partition, left - 1)
    draft.set(partition, offset, isRetained ? { ...unacknowledged, lease: null } : null)
  }
  return { records: draft.records(), reply: { kind: 'copies-kept' } }
}

/**
 * Redrives or discards dead records. Redriven records restart at attempt 1. Records that are not yet copied to the
 * dead-letter topic stay dead.
 */
export function decideSettleDeadRecords(
  queue: QueueState,
  { kind, limit, from, until, only, gone }: SettleDeadRecordsCommand,
): QueueDecision<'redrive' | 'discard-dead'> {
  const draft = new UnacknowledgedRecordChangeSet(queue)
  const { settings } = queue.record!
  let count = 0
  let uncopied = 0
  let isMore = false
  for (const [partition, offsets] of gone) {
    for (const offset of offsets) {
      isMore = draft.isFull
      if (isMore) break
      const unacknowledged = draft.get(partition, offset)
      if (
        unacknowledged !== null &&
        unacknowledged.state !== 'leased' &&
        !isAwaitingDeadLetterCopy(unacknowledged, settings)
      )
        draft.set(partition, offset, null)
    }
  }
  for (const all of isMore ? [] : queue.partitions.values()) {
    const { partition } = all
    const [first, end] = [from.get(partition) ?? 0, until?.get(partition) ?? Infinity]
    const isMissing = (offset: number): boolean => gone.get(partition)?.has(offset) === true
    const isWanted = (offset: number, unacknowledged: UnacknowledgedRecord): boolean => {
      if (offset < first || offset >= end || isMissing(offset)) return false
      if (only !== undefined && only.get(partition)?.has(offset) !== true) return false
      if (!isAwaitingDeadLetterCopy(unacknowledged, settings)) return true
      uncopied++
      return false
    }
    for (const offset of all.offsetsIn('dead', limit - count + 1, isWanted)) {
      isMore = count === limit || draft.isFull
      if (isMore) break
      const unacknowledged = kind === 'redrive' ? draft.get(partition, offset) : null
      draft.set(partition, offset, unacknowledged === null ? null : redriven(unacknowledged))
      count++
    }
    if (isMore) break
  }
  return { records: draft.records(), reply: { kind: 'dead-settled', count, uncopied, isMore } }
}
