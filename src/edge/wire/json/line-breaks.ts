// Removes line breaks from produced JSON values, because NDJSON and event streams send each value on one line. This is
// the only change made to a value.

import type { RecordSpans } from '../../../core/record/index.ts'
import type { ByteWriter } from './byte-writer.ts'

const LINE_FEED = 0x0a
const CARRIAGE_RETURN = 0x0d

/**
 * Removes line breaks from a record's JSON value. They can occur only between tokens, so the meaning is unchanged. If
 * there are any, the value is copied into `scratch` and the record is updated to point there.
 */
export function withoutBreaks(record: RecordSpans, own: ByteWriter): void {
  const { value, valueStart, valueEnd } = record
  let at = valueStart
  while (at < valueEnd && value[at] !== LINE_FEED && value[at] !== CARRIAGE_RETURN) at++
  if (at === valueEnd) return
  own.reserve(valueEnd - valueStart)
  const start = own.length
  own.copy(value, valueStart, at)
  let to = own.length
  for (; at < valueEnd; at++) {
    const byte = value[at]
    if (byte !== LINE_FEED && byte !== CARRIAGE_RETURN) own.bytes[to++] = byte
  }
  own.length = to
  record.value = own.bytes
  record.valueStart = start
  record.valueEnd = to
}
