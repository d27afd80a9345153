// The running totals of a queue, which are stored with each decision that changes them.

import { type Infer, schema } from '../../base/index.ts'

const { isCount, nullable, oneOf, optional } = schema

export const QUEUE_TOTALS_SCHEMA = {
  /** Number of acknowledged records. */
  completed: isCount,
  /** Number of failed deliveries. */
  failed: isCount,
  /** Number of offsets that were deleted from the topic before the queue processed them. */
  lost: isCount,
  /** The time at which `lost` last increased. */
  lostAt: nullable(isCount),
  /** Set if an accepted data loss caused that increase. Requires feature level 7. */
  lostBy: optional(oneOf('recovery')),
}

/** The running totals of a queue. */
export type QueueTotals = Infer<typeof QUEUE_TOTALS_SCHEMA>

export const ZERO_QUEUE_TOTALS: QueueTotals = { completed: 0, failed: 0, lost: 0, lostAt: null }
