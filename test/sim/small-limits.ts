// Lowers the broker's limits for one seed, so that a short simulation reaches them.

import { mock } from 'bun:test'
import { limits, MEMORY_BUDGETS } from '../../src/core/foundation/base/index.ts'
import { SimRandom } from './random.ts'

type LimitValues = { [Name in keyof typeof limits]?: number }

const REAL_LIMITS = { ...limits }
const LIMITS_MODULE = Bun.resolveSync('../../src/core/foundation/base/limits.ts', import.meta.dir)

/** The broker must read these limits where it uses them. A copy that is made at import time keeps the real value. */
const SMALL_VALUES = {
  QUEUE_HELD_MAX: [8, 30, 100],
  QUEUE_RECORDS_PER_KEY_MAX: [2, 5, 20],
  QUEUE_DEFERRED_KEYS_MAX: [1, 2, 4],
  QUEUE_AHEAD_BYTES_MAX: [500, 10_000],
  QUEUE_RECEIVERS_MAX: [1, 3],
  QUEUE_ENDINGS_MAX: [2, 8],
}

/** Byte budgets that an ordinary record exceeds, as a record of 10 MiB exceeds the real ones. */
const SMALL_BYTE_BUDGETS = {
  PLACE_BATCH_BYTES_MAX: [100, 200, 1_000],
  PLACE_CACHE_BYTES_MAX: [1_000, 20_000],
  PLACE_CREDIT_BYTES_MAX: [1_000],
  PLACE_APPEND_BYTES_MAX: [100, 2_000],
  PLACE_READ_BYTES_MAX: [100, 5_000],
  PLACE_SEND_BYTES_MAX: [100, 5_000],
  PLACE_SERVED_BYTES_MAX: [100, 5_000],
  // The results of one acknowledgement must fit, as they do in the real budget. They are stored and retried together.
  PLACE_KEY_BYTES_MAX: [12_000],
  COMMANDS_SERVED_BYTES_MAX: [5_000],
  KAFKA_RESPONSE_BYTES_MAX: [100, 5_000],
  KAFKA_EXPANSION_BYTES_MAX: [100],
  KAFKA_SHARED_BYTES_MAX: [100],
  KAFKA_FETCH_SESSIONS_BYTES_MAX: [1_000, 5_000],
  DISK_READ_BYTES_MAX: [100],
  TRANSFER_ALLOWANCE_BYTES: [0],
  RECENT_BYTES_MAX: [100],
  BATCH_MAP_BYTES_MAX: [2_000, 20_000],
  QUEUE_PUSH_BYTES_MAX: [100],
  BROKER_PUSH_BYTES_MAX: [100],
  DISPATCH_BACKLOG_BYTES_MAX: [100],
  DISPATCH_CACHE_BYTES_MAX: [100],
}

/** Draws a small value or the real value for each limit. */
export function drawLimits(seed: number, hasLargeRecords = false): LimitValues {
  return Object.fromEntries(
    Object.entries({ ...SMALL_VALUES, ...(hasLargeRecords && SMALL_BYTE_BUDGETS) }).map(([name, values]) => [
      name,
      new SimRandom(seed, name).pick([...values, REAL_LIMITS[name as keyof typeof SMALL_VALUES]]),
    ]),
  )
}

/** Draws a size of a few records for every budget of the table, except those that reject a request when they are full. */
export function drawWaitingBudgets(seed: number): LimitValues {
  const names = Object.values(MEMORY_BUDGETS).flatMap(({ limit, whenFull }) =>
    whenFull.includes('503') ? [] : [limit],
  )
  const sizes = names.map((name) => [name, new SimRandom(seed, name).pick([2_000, 10_000, 50_000])])
  return { ...Object.fromEntries(sizes), TRANSFER_ALLOWANCE_BYTES: 0 }
}

/** Calls `run` with `values` in force for every broker in this process. */
export function withLimits<T>(values: LimitValues, run: () => T): T {
  void mock.module(LIMITS_MODULE, () => ({ ...REAL_LIMITS, ...values }))
  try {
    return run()
  } finally {
    void mock.module(LIMITS_MODULE, () => REAL_LIMITS)
  }
}
