// What one schedule machine knows of one topic: when its records are due, those that their senders have named, and how far each partition
// has got what was handed over to it.

import type { TopicId } from '../../base/index.ts'
import { DueWheel } from './due-wheel.ts'
import { NamedPlaces } from './named-places.ts'
import type { TargetChanged } from './records.ts'

export class TopicSchedule {
  readonly topicId: TopicId
  /** Also of records that do not wait any more: see `ScheduleMachine.isWaiting`. */
  readonly due: DueWheel
  /** Also of those that ended and may be asked for. */
  readonly ids = new NamedPlaces()
  /** Entries of `due` whose records were cancelled or replaced, about. */
  staleCount = 0
  /** By partition. */
  readonly targets = new Map<number, TargetChanged>()

  constructor(topicId: TopicId, nowMs: number, isWanted: (place: number) => boolean) {
    this.topicId = topicId
    this.due = new DueWheel(nowMs, isWanted)
  }
}
