// Lowers the limits on long-lived state so that they fit the memory of the broker's host or container. Brokers can
// differ, so a budget may reject or evict state, but must not prevent stored state from loading.

import * as limits from './limits.ts'

/** Memory for the runtime, the metadata and the caches, which no budget can use. */
export const RESERVED_MEMORY_BYTES = 128 << 20
const SCALE_MIN = 1 / 16

/**
 * The budgets, by their names in `GET /v1/limits`. A budget has up to `max` units of `unitBytes` each, and takes at most
 * `share` of the unreserved memory.
 */
export const STATE_BUDGETS = {
  // Programs rely on these two limits, so each is lowered only if its state alone would exhaust the memory.
  indexedKeysSoftMax: { max: limits.INDEXED_KEYS_SOFT_MAX, unitBytes: 48, share: 1 },
  idempotencyRangesMax: { max: limits.IDEMPOTENCY_RANGES_MAX, unitBytes: 80, share: 1 },
  // The limit applies to each of the 16 partitions, and one broker may lead them all.
  attemptHistoryBytesMax: { max: limits.ATTEMPT_HISTORY_BYTES_MAX, unitBytes: 16, share: 1 / 16 },
  queueStateBytesMax: { max: limits.QUEUE_STATE_BYTES_MAX, unitBytes: 1, share: 1 / 6 },
  jobIdBytesMax: { max: limits.JOB_ID_BYTES_MAX, unitBytes: 1, share: 1 / 16 },
  skipIndexBytesMax: { max: limits.SKIP_INDEX_BYTES_MAX, unitBytes: 1, share: 1 / 16 },
} as const

export type StateBudgets = Readonly<Record<keyof typeof STATE_BUDGETS, number>>

/** Returns a share of the unreserved memory, but at most `max` and at least a sixteenth of it. */
export function fitToMemory(memoryBytes: number, share: number, max: number): number {
  return Math.min(max, Math.max(max * SCALE_MIN, (memoryBytes - RESERVED_MEMORY_BYTES) * share))
}

export function stateBudgetsFor(memoryBytes: number): StateBudgets {
  const budgets = Object.entries(STATE_BUDGETS).map(([name, { max, unitBytes, share }]) => {
    return [name, Math.floor(fitToMemory(memoryBytes, share / unitBytes, max))]
  })
  return Object.fromEntries(budgets) as StateBudgets
}
