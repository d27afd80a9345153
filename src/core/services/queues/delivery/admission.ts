// Decides whether a delivery round may lease jobs, and how many.

import type { QueueState } from '../machine/state/queue.ts'
import { ALL_KEYS_HASH } from '../machine/decisions/served-times.ts'
import type { ResultsMonitor } from '../results/results-monitor.ts'
import type { DeliveryHold } from '../limits/causes.ts'
import type { RateLimiter } from '../scheduling/rate-limiter.ts'
import { classLackingKeys } from './key-reading.ts'

/** Retry interval for ready records that could not be read. */
export const READ_RETRY_INTERVAL_MS = 1_000

/** The result of reading the keys that a queue lacked at the start of a round. `complete` means that it lacked none. */
export type KeyProgress = 'complete' | 'advanced' | 'failed'

type Admission =
  /** The round leases at most `allowance` jobs, which is at least 1. */
  | { readonly kind: 'serve'; readonly allowance: number }
  /** The next round starts at once, and reads more keys. */
  | { readonly kind: 'repeat' }
  | { readonly kind: 'wait'; readonly untilMs: number; readonly hold?: DeliveryHold }

export function decideAdmission(
  queue: QueueState,
  keys: KeyProgress,
  results: Pick<ResultsMonitor, 'holdsDeliveries'>,
  rate: RateLimiter,
  nowMs: number,
): Admission {
  const retry = { kind: 'wait', untilMs: nowMs + READ_RETRY_INTERVAL_MS } as const
  // A lease whose key is unknown would not count toward the limit of that key.
  if (keys !== 'complete' && queue.partitions.values().some((at) => classLackingKeys(queue, at) === 'leasedUnkeyed'))
    return keys === 'advanced' ? { kind: 'repeat' } : retry
  if (results.holdsDeliveries(queue)) return retry
  const tokens = rate.available(ALL_KEYS_HASH, nowMs)
  if (tokens === 0) return { kind: 'wait', untilMs: rate.nextTokenAtMs(ALL_KEYS_HASH, nowMs), hold: 'rate' }
  const allowance = Math.min(queue.leasableCount, tokens)
  return allowance > 0 ? { kind: 'serve', allowance } : { kind: 'wait', untilMs: Infinity, hold: 'in-flight' }
}
