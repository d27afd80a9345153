// How a queue treats its records. Settings can be changed at any time, and hold for what happens from then on.

import { limits } from '../../base/index.ts'

export type QueueOrder = 'none' | 'key'

export interface QueueSettings {
  /** Only records that have one of these are handed out; none: all records. */
  readonly tags: readonly string[]
  /** How long a receiver has for a record, where it does not say. */
  readonly leaseMs: number
  /** A record whose delivery fails for this many times is dead; 0: never. */
  readonly attemptsMax: number
  /** How long a record waits after its first failed delivery, its second, and so on. The last one holds for all further ones. */
  readonly backoffMs: readonly number[]
  /** `key`: of the records of one key one is in hand at a time, and the next is handed out when it is done or dead. Never changed. */
  readonly order: QueueOrder
  /** The topic lets go of what all its queues have done. All of them have it, or none has. */
  readonly deleteDone: boolean
  /** The topic that gets a copy of each dead record; null: none does. */
  readonly deadLetter: string | null
  /** A record whose time is over before it is done is dead. Otherwise the queue passes over it. */
  readonly deadLetterExpired: boolean
}

export const DEFAULT_SETTINGS: QueueSettings = {
  tags: [],
  leaseMs: limits.QUEUE_LEASE_MS_DEFAULT,
  attemptsMax: 5,
  backoffMs: [1_000, 5_000, 30_000, 120_000],
  order: 'none',
  deleteDone: false,
  deadLetter: null,
  deadLetterExpired: false,
}

/** A queue keeps so many dead records of a partition to be redriven. Those beyond are in the dead-letter topic only. */
export const DEAD_KEPT_MAX = limits.QUEUE_HELD_MAX / 2

/** After that many failed deliveries. */
export function backoffOf({ backoffMs }: QueueSettings, attempts: number): number {
  return backoffMs[Math.min(attempts, backoffMs.length) - 1] ?? 0
}
