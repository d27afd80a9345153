// The schedule state of one topic: the due times of its records, their client-assigned ids, and the delivery state of
// each partition.

import type { TopicId } from '../../../foundation/base/index.ts'
import { DueTimeWheel } from './due-wheel.ts'
import { ScheduledIdIndex } from './scheduled-id-index.ts'
import type { DeliveryPartitionRecord } from './records.ts'

export class TopicScheduledRecords {
  readonly topicId: TopicId
  /**
   * The due times of the records. May include stale entries for records that are no longer pending. See
   * `ScheduleMachine.isWaiting`.
   */
  readonly due: DueTimeWheel
  /**
   * Maps each client-assigned id to the log position of its record. Includes delivered and cancelled records while
   * their outcome is retained. Also maps each debounce id (`debounceIndexId`) to its latest pending record.
   */
  readonly ids = new ScheduledIdIndex()
  /** Approximate number of entries in `due` whose records were cancelled or replaced. */
  staleCount = 0
  /** The delivery state of each partition that receives scheduled records. */
  readonly targets = new Map<number, DeliveryPartitionRecord>()

  constructor(topicId: TopicId, nowMs: number, isWanted: (position: number) => boolean) {
    this.topicId = topicId
    this.due = new DueTimeWheel(nowMs, isWanted)
  }
}
