// The session timeout of a broker, and the leader lease that derives from it.
//
// A broker requests its timeout in each heartbeat, and the controller commits the value before it responds. Every later
// controller therefore waits longer than the lease of that broker, whatever its own setting is. Each registration starts
// with the default, which is also the minimum, so a timeout never shrinks while a process holds a lease.

import { schema } from '../../foundation/base/index.ts'

/**
 * The default session timeout, and therefore the failover time for an unresponsive broker. It is longer than a garbage
 * collection pause or a slow disk write, and shorter than a client's timeout.
 */
export const BROKER_SESSION_TIMEOUT_MS = 3_000
export const BROKER_SESSION_TIMEOUT_MS_MAX = 60_000

export const isSessionTimeout = schema.integerBetween(BROKER_SESSION_TIMEOUT_MS, BROKER_SESSION_TIMEOUT_MS_MAX)

/** Returns how long a broker may lead after it sent a heartbeat that the controller acknowledged. */
export function leaderLeaseMs(sessionTimeoutMs: number = BROKER_SESSION_TIMEOUT_MS): number {
  return Math.floor((2 * sessionTimeoutMs) / 3)
}
