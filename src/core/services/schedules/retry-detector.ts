// Tells the retry of a delayed record from a new record with the same id. If a queue has cancelled the pending record, a
// retry must not revive its job, but a new record must run.

import { WRITER_HEADER } from '../../data/produce/index.ts'
import { RecordFieldSpans, splitRecordHeaders } from '../../storage/record/index.ts'
import {
  decodeScheduledRecord,
  decodeScheduledRecordMetadata,
  readRequestedDelayMs,
  SCHEDULED_AT_HEADER,
} from './machine/scheduled-record.ts'
import { NO_DELAY } from './machine/scheduled-record-buffer.ts'

/** These headers describe the request that carried the record. */
const REQUEST_HEADERS = [SCHEDULED_AT_HEADER, WRITER_HEADER, 'traceparent', 'tracestate']
/** A delay that is derived from the stored times includes the time that the record took to reach its coordinator. */
const DERIVED_DELAY_TOLERANCE_MS = 60_000

/** Whether two records in the stored format have the same content, and the same delay or delivery time. */
export function isRetryOf(pending: Uint8Array, sent: Uint8Array): boolean {
  return hasSameTime(pending, sent) && contentOf(pending) === contentOf(sent)
}

function hasSameTime(pending: Uint8Array, sent: Uint8Array): boolean {
  const [first, second] = [pending, sent].map(decodeScheduledRecordMetadata)
  const [firstDelayMs, secondDelayMs] = [pending, sent].map(readRequestedDelayMs)
  if (firstDelayMs === NO_DELAY || secondDelayMs === NO_DELAY) return first.deliverAt === second.deliverAt
  if (firstDelayMs !== null && secondDelayMs !== null) return firstDelayMs === secondDelayMs
  // Below feature level 11, the delay is not stored, and a debounce deadline may have shortened it. A doubtful record
  // counts as a retry, because its sender then gets an error.
  if (first.deliverAt === second.deliverAt || first.debounce !== undefined) return true
  const differenceMs = first.deliverAt - first.scheduledAt - (second.deliverAt - second.scheduledAt)
  return Math.abs(differenceMs) <= DERIVED_DELAY_TOLERANCE_MS
}

/**
 * Omits the timestamp, which defaults to the time of the request. Headers and tags are sorted, because many languages
 * serialize a map or a set in a different order each time.
 */
function contentOf(stored: Uint8Array): string {
  const { partition, debounce } = decodeScheduledRecordMetadata(stored)
  const record = new RecordFieldSpans()
  decodeScheduledRecord(stored, record)
  const headers = splitRecordHeaders(record, REQUEST_HEADERS).map((header) => header.toBase64())
  const key = record.keyStart < 0 ? null : record.key.subarray(record.keyStart, record.keyEnd).toBase64()
  const value = record.value.subarray(record.valueStart, record.valueEnd).toBase64()
  const { attributes, tags, ttlMs } = record
  return JSON.stringify([partition, debounce?.id, attributes, key, headers.toSorted(), tags.toSorted(), ttlMs]) + value
}
