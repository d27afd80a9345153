// Stands in for the session of records for later where their topic is not there yet: it refuses what every topic would, and keeps nothing.

import { limits, type TopicId } from '../../../core/base/index.ts'
import type { Codec } from '../../../core/ports/index.ts'
import type { RecordSpans } from '../../../core/record/index.ts'
import { type NewScheduled, ScheduledWriter } from '../../../core/schedules/index.ts'
import { SizeCheck, type Problem } from '../../wire/index.ts'
import { problemOfSchedule } from './schedule-refusal.ts'

/** For stored forms that are only measured. */
export const NO_TOPIC_ID = '' as TopicId

export class TrialSession {
  readonly nowMs: number
  problem: Problem | null = null
  readonly #sizes = new SizeCheck()
  readonly #writer: ScheduledWriter

  constructor(codec: Codec, nowMs: number) {
    this.nowMs = nowMs
    this.#writer = new ScheduledWriter(codec, { scheduledAt: nowMs, topicId: NO_TOPIC_ID, partition: null })
  }

  get records(): NewScheduled {
    return this.#writer.written
  }

  add(record: RecordSpans, id: string | null, deliverAt: number): void {
    this.#sizes.add(record)
    this.problem ??= this.#sizes.problem
    if (this.problem !== null) return
    this.#writer.add(record, id, deliverAt)
    const { SCHEDULED_PER_REQUEST_MAX: recordsMax, SCHEDULED_BYTES_PER_REQUEST_MAX: bytesMax } = limits
    if (this.records.count <= recordsMax && this.records.bytes <= bytesMax) return
    this.problem = problemOfSchedule({ kind: 'too-many-at-once', recordsMax, bytesMax }, '')
  }
}
