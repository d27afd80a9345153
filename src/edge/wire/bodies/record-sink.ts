import type { RecordFieldSpans } from '../../../core/storage/record/index.ts'

/** Receives the records that a body parser produces. Implemented by produce sessions and by validation-only passes. */
export interface RecordSink {
  /**
   * Receives one record. The `record` object is reused, and its spans are valid only during the call. `start…end` of
   * `source` is the record as sent, which is used to match idempotent retries.
   */
  add(record: RecordFieldSpans, source: Uint8Array, start: number, end: number): void
  /** Receives a delayed record. If a sink omits this method, delayed records are rejected. */
  addDelayed?(record: RecordFieldSpans, delay: RecordDelayFields): void
}

/** The scheduling fields of a delayed record. Absent fields are null or undefined. */
export interface RecordDelayFields {
  readonly delayMs: number | null
  readonly deliverAt: number | null
  readonly scheduleId: string | null
  readonly debounce?: string | undefined
  readonly delayMaxMs?: number | undefined
}
