// The limits and totals that all key indexes of a broker share.

import { limits } from '../../../foundation/base/index.ts'
import type { Clock, Random } from '../../../foundation/ports/index.ts'
import { needsAsyncInflate } from '../../record/index.ts'
import { exceedsIndexStep, indexWorkOf } from './index-work.ts'

/** Less work than this carries over to the next step, which saves a callback in most steps. */
const CARRIED_WORK_MAX = 1_000

export class KeyIndexBudget {
  /** The number of keys in all local replicas. */
  keys = 0
  /** The memory of their tables. */
  bytes = 0
  /** The number of records that were read from logs to build or update an index in the background. */
  scannedRecords = 0
  /** The work for replicated batches in this event-loop step. */
  #stepWork = 0

  /** `random` provides the secrets of the hash functions. */
  constructor(
    readonly random: Pick<Random, 'fill'>,
    readonly keysMax: number = limits.INDEXED_KEYS_MAX,
    readonly partitionKeysMax: number = limits.INDEXED_KEYS_PER_PARTITION_MAX,
    /** The number of keys that fit in memory. Job results give way at this limit, but no key is rejected. */
    readonly softKeysMax: number = keysMax,
  ) {}

  /** Reserves time in this event-loop step for a batch that cannot be delayed. Returns false if there is too little. */
  tryReserveStep(bytes: Uint8Array, at: number, clock: Pick<Clock, 'yieldToEventLoop'>): boolean {
    const before = this.#stepWork
    if (needsAsyncInflate(bytes, at) || (before > CARRIED_WORK_MAX && exceedsIndexStep(before, bytes, at))) return false
    this.#stepWork += indexWorkOf(bytes, at)
    if (before <= CARRIED_WORK_MAX && this.#stepWork > CARRIED_WORK_MAX)
      clock.yieldToEventLoop(() => (this.#stepWork = 0))
    return true
  }
}
