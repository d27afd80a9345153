// The reasons that a queue stores for failed deliveries. The constants are stored and compared, so their values must
// not change.

import { limits } from '../../base/index.ts'
import type { UnacknowledgedRecord } from './records.ts'

export const LEASE_EXPIRED_REASON = 'the lease expired'
export const CONNECTION_LOST_REASON = 'the connection of the receiver ended'

/**
 * Whether the last delivery of a record failed without a response from its receiver. The record may have crashed that
 * receiver. It is therefore redelivered without any other record, so that another crash does not count as a failed
 * attempt for other records.
 */
export function hasUnexplainedFailure({ reason }: UnacknowledgedRecord): boolean {
  return reason === LEASE_EXPIRED_REASON || reason === CONNECTION_LOST_REASON
}

/** Truncates the failure reason that a receiver sent to the maximum stored length. Never splits a surrogate pair. */
export function truncateReason(reason: string | null): string | null {
  if (reason === null || reason.length <= limits.QUEUE_REASON_CHARS_MAX) return reason
  return `${reason.slice(0, limits.QUEUE_REASON_CHARS_MAX - 1).replace(/[\ud800-\udbff]$/, '')}…`
}
