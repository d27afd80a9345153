// Removes line breaks from produced JSON values, because NDJSON and event streams send each value on one line. This is
// the only change made to a value.

import type { RecordFieldSpans } from '../../../core/storage/record/index.ts'
import type { ByteWriter } from './byte-writer.ts'
import { prescanOf } from './prescan.ts'
import { copyWithoutLineBreaks, hasLineBreak } from './single-line-copy.ts'

const LINE_FEED = 0x0a
const CARRIAGE_RETURN = 0x0d

/**
 * Removes line breaks from a record's JSON value. They can occur only between tokens, so the meaning is unchanged. If
 * there are any, the value is copied into `scratch` and the record is updated to point there.
 */
export function removeJsonLineBreaks(record: RecordFieldSpans, scratch: ByteWriter): void {
  const { value, valueStart, valueEnd } = record
  const prescan = prescanOf(value)
  if (prescan !== null && !hasLineBreak(value.subarray(valueStart, valueEnd))) return
  const prepared = prescan?.withoutLineBreaks(value, valueStart, valueEnd)
  if (prepared !== undefined) {
    record.value = prepared
    record.valueStart = 0
    record.valueEnd = prepared.length
    return
  }
  let at = valueStart
  while (at < valueEnd && value[at] !== LINE_FEED && value[at] !== CARRIAGE_RETURN) at++
  if (at === valueEnd) return
  scratch.reserve(valueEnd - valueStart)
  const start = scratch.length
  scratch.copy(value, valueStart, at)
  const to = copyWithoutLineBreaks(scratch.bytes, scratch.length, value, at, valueEnd)
  scratch.length = to
  record.value = scratch.bytes
  record.valueStart = start
  record.valueEnd = to
}
