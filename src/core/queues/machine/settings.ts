// The settings of a queue. Changes apply to subsequent deliveries and failures.

import { limits } from '../../base/index.ts'
import type { PushSettings } from './push-settings.ts'

export type QueueOrder = 'none' | 'key'

export interface QueueSettings {
  /** Only records with one of these tags are delivered, or all records if the list is empty. */
  readonly tags: readonly string[]
  /** Default lease duration, used if the receiver does not specify one. */
  readonly leaseMs: number
  /** Number of failed deliveries after which a record becomes dead. A value of 0 means unlimited. */
  readonly attemptsMax: number
  /**
   * The retry delays after the first failed delivery, the second failed delivery, and so on. The last entry applies to
   * all further failures.
   */
  readonly backoffMs: readonly number[]
  /**
   * The delivery order, which cannot be changed. With `key`, only one record per key is leased at a time. The key's
   * next record is delivered once the previous one is acknowledged or dead.
   */
  readonly order: QueueOrder
  /**
   * Whether records are deleted from the topic once all its queues have acknowledged them. All queues of a topic must
   * use the same value.
   */
  readonly deleteDone: boolean
  /** The topic that receives a copy of each dead record, or null for none. */
  readonly deadLetter: string | null
  /** Whether an unacknowledged record becomes dead when its TTL expires. If false, the record is skipped. */
  readonly deadLetterExpired: boolean
  /** Whether delivery is stopped. Leased records can still be settled. */
  readonly paused: boolean
  /** Maximum number of deliveries per second across all receivers, or null for no limit. */
  readonly ratePerS: number | null
  /** Maximum number of leased records across all receivers, or null for no limit. */
  readonly inFlightMax: number | null
  /** The endpoint to which the broker sends the records, or null if the queue does not push. */
  readonly push: PushSettings | null
}

export const DEFAULT_QUEUE_SETTINGS: QueueSettings = {
  tags: [],
  leaseMs: limits.QUEUE_LEASE_MS_DEFAULT,
  attemptsMax: 5,
  backoffMs: [1_000, 5_000, 30_000, 120_000],
  order: 'none',
  deleteDone: false,
  deadLetter: null,
  deadLetterExpired: false,
  paused: false,
  ratePerS: null,
  inFlightMax: null,
  push: null,
}

/**
 * Maximum number of dead records that each partition retains for a redrive. Dead records beyond this limit exist only
 * in the dead-letter topic.
 */
export const DEAD_RECORDS_RETAINED_MAX = limits.QUEUE_HELD_MAX / 2

/** Returns the retry delay after the given number of failed deliveries. */
export function redeliveryBackoffMs({ backoffMs }: QueueSettings, attempts: number): number {
  return backoffMs[Math.min(attempts, backoffMs.length) - 1] ?? 0
}
