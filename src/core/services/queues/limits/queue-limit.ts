// Decides what keeps a queue from delivering its waiting jobs faster.

import {
  type DeliveryHold,
  IDLE_CAUSES,
  type IdleCause,
  QUEUE_LIMITS,
  type QueueLimit,
  SILENT_MS_MAX,
} from './causes.ts'
import { type Hoard, isHoarding } from './hoarding.ts'
import { countHeldJobs } from '../machine/decisions/holding.ts'
import type { QueueState } from '../machine/state/queue.ts'

/** What the turns of a queue reveal about its limits. */
interface TurnSigns {
  readonly heldUntilMs: Readonly<Record<DeliveryHold, number>>
  readonly wakeAtMs: number
  readonly rateUse: { readonly isLow: boolean }
  readonly levels: { isStarved(partition: number, nowMs: number): boolean }
  readonly keyRates: { available(keyHash: number, nowMs: number): number }
}

/** What the receivers of a queue reveal about its limits. */
interface ReceiverSigns {
  readonly active: readonly unknown[]
  readonly silentMs: number
  readonly holdersSilentMs?: number | undefined
  readonly runMs?: number | undefined
  readonly hoard?: Hoard | undefined
  readonly failing?: object | undefined
  readonly isPostponing?: boolean | undefined
}

/** What the coordinator knows about a queue's deliveries. */
export interface DeliveryConditions {
  readonly queue: QueueState
  readonly turns: TurnSigns
  readonly areResultsBlocked: boolean
  readonly isEndpointHeld: boolean
  readonly nowMs: number
}

interface Backlog {
  readonly partition: number
  /** Null if the partition is unavailable. */
  readonly backlog: number | null
  readonly isFull: boolean
  readonly hiddenCount?: number
  readonly held: { readonly ready: number; readonly waiting: number }
}

/** Tokens and free leases come and go, so a limit still counts for this long after it has made a receiver wait. */
const HOLD_MEMORY_MS = 3_000

/** Returns the main limit, and the other causes that hold back more jobs than are waiting. */
export function findQueueLimits(
  conditions: DeliveryConditions,
  places: readonly Backlog[],
  receivers: ReceiverSigns,
): { readonly limitedBy: QueueLimit | null; readonly otherLimits: readonly QueueLimit[] } {
  const batch = countHeldJobs(conditions.queue)
  const counts: Record<IdleCause, number> = {
    backoff: places.reduce((sum, { held }) => sum + held.waiting, 0) - batch,
    transaction: places.reduce((sum, { hiddenCount = 0 }) => sum + hiddenCount, 0),
    batch,
  }
  const idle = IDLE_CAUSES.filter((one) => counts[one] > 0).sort((a, b) => counts[b] - counts[a])
  const first = findFirstLimit(conditions, places, receivers, counts)
  const limitedBy = idle.some((one) => one === first) ? idle[0] : first
  // More workers would only postpone the jobs sooner.
  if (limitedBy === 'workers' && receivers.isPostponing === true)
    return { limitedBy: 'backoff', otherLimits: idle.filter((one) => one === 'transaction') }
  const waitingCount = places.reduce((sum, { backlog, held }) => sum + (backlog ?? 0) + held.ready, 0)
  // These limits already explain the retries.
  const explainsRetries = limitedBy === 'failing' || limitedBy === 'endpoint' || limitedBy === 'key-order'
  const isNotable = (one: IdleCause): boolean => counts[one] > waitingCount && !(one === 'backoff' && explainsRetries)
  return { limitedBy, otherLimits: idle.filter((one) => one !== limitedBy && isNotable(one)) }
}

function findFirstLimit(
  conditions: DeliveryConditions,
  places: readonly Backlog[],
  receivers: ReceiverSigns,
  counts: Record<IdleCause, number>,
): QueueLimit | null {
  const { queue, turns, nowMs } = conditions
  const { settings, isPurging = false, isReordering = false } = queue.record!
  const hasWaiting = places.some(({ backlog, held }) => (backlog ?? 0) + held.ready > 0)
  const hasRetries = counts.backoff > 0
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
    transaction: !hasWaiting && counts.transaction > 0,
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
    batch: !hasWaiting && counts.batch > 0 && !isRunning,
  }
  return QUEUE_LIMITS.find((one) => applies[one]) ?? null
}
