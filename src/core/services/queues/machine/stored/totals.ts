// The running totals of a queue, which are stored with each decision that changes them.

import { type Infer, schema } from '../../../../foundation/base/index.ts'

const { isCount, isString, listOf, nullable, oneOf, optional, strictObject } = schema

const BULK_OPERATION_SCHEMA = {
  id: isString,
  action: oneOf('redrive', 'discard-dead', 'retry'),
  /** Selects the records whose last failure had this reason. The empty string selects those without one. */
  reason: optional(isString),
  limit: optional(isCount),
  /** Number of records that the operation has changed so far. */
  count: isCount,
  /** What the operation needs before its next step: free memory, copies in the dead-letter topic, or an available topic. */
  waitingFor: optional(oneOf('memory', 'copies', 'topic', 'results')),
  /** The offsets that remain to be searched. The operation has ended if there are none. */
  ranges: listOf(strictObject({ partition: isCount, from: isCount, until: isCount })),
}

/** An operation that redrives or discards dead records, or ends the backoff of waiting ones. */
export type BulkOperation = Infer<typeof BULK_OPERATION_SCHEMA>

export const QUEUE_TOTALS_SCHEMA = {
  /** Set once a fair queue has read a job with a key, after which it always reads ahead. Stored from feature level 10. */
  hadKeys: optional(schema.oneOf(true)),
  /** Number of acknowledged records. */
  completed: isCount,
  /** Number of the completed jobs that another run has covered. Stored from feature level 14. */
  merged: optional(isCount),
  /** Number of failed deliveries. */
  failed: isCount,
  /** Number of failed pushes that did not count as deliveries, as in an outage. Stored from feature level 13. */
  uncountedFailures: optional(isCount),
  /** The time at which the present outage of the push endpoint began. Stored from feature level 13. */
  downSince: optional(isCount),
  /** Number of offsets that were deleted from the topic before the queue processed them. */
  lost: isCount,
  /** The other outcomes (see outcomes.ts). Stored from feature level 9. */
  cancelled: optional(isCount),
  expired: optional(isCount),
  deadMoved: optional(isCount),
  deadLost: optional(isCount),
  /** The time at which `lost` last increased for another cause than compaction. */
  lostAt: nullable(isCount),
  /** Set if an accepted data loss caused that increase. */
  lostBy: optional(oneOf('recovery')),
  /** The time of the latest removal of a partition that `lost` includes. */
  lastRemovalAt: optional(isCount),
  /** The latest bulk operations that took more than one step. */
  operations: optional(listOf(strictObject(BULK_OPERATION_SCHEMA))),
  /** The redriven jobs whose failures and progress have yet to be deleted. */
  staleFailures: optional(listOf(strictObject({ partition: isCount, offsets: listOf(isCount) }))),
  /**
   * The offsets from the first to the last final job that an operation has redriven in a partition, oldest operation first.
   * The deadlines of the final jobs in that span count from `at`.
   */
  redrivenFinals: optional(
    listOf(strictObject({ operation: isString, partition: isCount, from: isCount, until: isCount, at: isCount })),
  ),
}

/** The running totals of a queue. */
export type QueueTotals = Infer<typeof QUEUE_TOTALS_SCHEMA>

export const ZERO_QUEUE_TOTALS: QueueTotals = { completed: 0, failed: 0, lost: 0, lostAt: null }
