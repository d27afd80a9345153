// A dry-run replacement for `DelayedProduceSession`, used if the topic does not exist yet. It applies the checks that are
// common to all topics and stores nothing.

import { limits, type TopicId } from '../../../core/foundation/base/index.ts'
import type { Codec } from '../../../core/foundation/ports/index.ts'
import type { RecordFieldSpans } from '../../../core/storage/record/index.ts'
import {
  type Debounce,
  type ScheduledRecordBuffer,
  ScheduledRecordWriter,
} from '../../../core/services/schedules/index.ts'
import { RecordSizeCheckSink, type Problem, scheduleRefusalToProblem } from '../../wire/index.ts'

/** Placeholder topic id for records that are encoded only to measure their size. */
export const PLACEHOLDER_TOPIC_ID = '' as TopicId

export class DryRunScheduleSession {
  readonly nowMs: number
  problem: Problem | null = null
  readonly #sizes = new RecordSizeCheckSink()
  readonly #writer: ScheduledRecordWriter

  constructor(codec: Codec, nowMs: number) {
    this.nowMs = nowMs
    this.#writer = new ScheduledRecordWriter(codec, {
      scheduledAt: nowMs,
      topicId: PLACEHOLDER_TOPIC_ID,
      partition: null,
    })
  }

  get records(): ScheduledRecordBuffer {
    return this.#writer.written
  }

  add(record: RecordFieldSpans, id: string | null, deliverAt: number, delayMs?: number, debounce?: Debounce): void {
    this.#sizes.add(record)
    this.problem ??= this.#sizes.problem
    if (this.problem !== null) return
    this.#writer.add(record, id, deliverAt, delayMs, debounce)
    const { SCHEDULED_PER_REQUEST_MAX: recordsMax, SCHEDULED_BYTES_PER_REQUEST_MAX: bytesMax } = limits
    if (this.records.count <= recordsMax && this.records.bytes <= bytesMax) return
    this.problem = scheduleRefusalToProblem({ kind: 'too-many-at-once', recordsMax, bytesMax }, '')
  }
}
