// Decides what keeps a queue from delivering its waiting jobs faster.

import { QUEUE_LIMITS, type QueueLimit } from './causes.ts'
import { isHoarding } from './hoarding.ts'
import type { QueueState } from '../machine/state/queue.ts'
import { type QueueReceivers, SILENT_MS_MAX } from '../receiver-tracker.ts'
import type { DeliveryHold, QueueTurns } from '../scheduling/queue-turns.ts'

/** What the coordinator knows about a queue's deliveries. */
export interface DeliveryConditions {
  readonly queue: QueueState
  readonly turns: QueueTurns
  readonly areResultsBlocked: boolean
  readonly isEndpointHeld: boolean
  readonly nowMs: number
}

interface Backlog {
  readonly partition: number
  /** Null if the partition is unavailable. */
  readonly backlog: number | null
  readonly isFull: boolean
  readonly hasHidden?: boolean
  readonly held: { readonly ready: number; readonly waiting: number }
}

/** Tokens and free leases come and go, so a limit still counts for this long after it has made a receiver wait. */
const HOLD_MEMORY_MS = 3_000

export function findQueueLimit(
  conditions: DeliveryConditions,
  places: readonly Backlog[],
  receivers: QueueReceivers,
): QueueLimit | null {
  const { queue, turns, nowMs } = conditions
  const { settings, isPurging = false, isReordering = false } = queue.record!
  const hasWaiting = places.some(({ backlog, held }) => (backlog ?? 0) + held.ready > 0)
  const hasRetries = places.some(({ held }) => held.waiting > 0)
  const isRunning = queue.leasedCount > 0
  const wasHeld = (hold: DeliveryHold, ratePerS: number | null = null): boolean => {
    // Under a low rate, a worker that polls is refused only now and then, but at least once for each token.
    const memoryMs = Math.max(HOLD_MEMORY_MS, 1_000 / (ratePerS ?? Infinity))
    return hasWaiting && nowMs - turns.heldUntilMs[hold] < memoryMs
  }
  // Every delivery uses up a token. The other limits make a receiver wait only while a token is left, so they bind first.
  const isRateHeld =
    settings.ratePerS !== null &&
    wasHeld('rate', settings.ratePerS) &&
    !turns.rateUse.isLow &&
    !wasHeld('in-flight') &&
    !wasHeld('keys', settings.ratePerKeyPerS)
  const isHoarded = isHoarding(receivers.hoard, hasWaiting, receivers.runMs)
  const isFailing = (hasWaiting || hasRetries) && receivers.failing !== undefined
  const isSilent = receivers.active.length === 0 || receivers.silentMs > SILENT_MS_MAX
  // While a job runs, its key waits for that job. The rate still binds if the jobs end before their next token.
  const isKeyRateSlower =
    !hasRetries &&
    (receivers.runMs ?? Infinity) * (settings.ratePerKeyPerS ?? 0) < 1_000 * (settings.inFlightPerKeyMax ?? 1)
  const isKeyRateHeld =
    settings.ratePerKeyPerS !== null &&
    wasHeld('keys', settings.ratePerKeyPerS) &&
    (turns.wakeAtMs < Infinity || isKeyRateSlower || (settings.order !== 'key' && settings.inFlightPerKeyMax === null))
  const applies: Record<QueueLimit, boolean> = {
    paused: settings.paused,
    purging: isPurging,
    reordering: isReordering,
    partition: places.some(({ backlog }) => backlog === null),
    results: hasWaiting && conditions.areResultsBlocked,
    endpoint: (hasWaiting || hasRetries) && conditions.isEndpointHeld,
    backoff: !hasWaiting && hasRetries && !isFailing && !isHoarded,
    transaction: !hasWaiting && places.some(({ hasHidden }) => hasHidden === true),
    'no-receivers': hasWaiting && !isRunning && isSilent && settings.push === null,
    'silent-workers': receivers.holdersSilentMs !== undefined && (!hasWaiting || isSilent),
    failing: isFailing,
    hoarding: isHoarded,
    priority: places.some(
      ({ partition, backlog, held }) => (backlog ?? 0) + held.ready > 0 && turns.levels.isStarved(partition, nowMs),
    ),
    'in-flight':
      hasWaiting && settings.inFlightMax !== null && !isRateHeld && (queue.leasableCount === 0 || wasHeld('in-flight')),
    rate: isRateHeld,
    memory: places.some(({ isFull, backlog }) => isFull && backlog !== 0),
    'key-order': hasWaiting && settings.order === 'key' && !isKeyRateHeld && wasHeld('keys'),
    'key-rate': isKeyRateHeld,
    'key-in-flight': settings.inFlightPerKeyMax !== null && wasHeld('keys'),
    workers: hasWaiting && (isRunning || receivers.silentMs > 0),
  }
  const limit = QUEUE_LIMITS.find((one) => applies[one]) ?? null
  // More workers would only postpone the jobs sooner.
  return limit === 'workers' && receivers.isPostponing === true ? 'backoff' : limit
}
