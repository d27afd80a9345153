// The size of a record that counts toward `recordBytesMax`.

import { readVarint, varintEnd } from '../../../foundation/base/index.ts'
import type { RecordFieldSpans } from './record.ts'

/**
 * The headers that the broker adds to a record after it has checked the size. They do not count when a client sends
 * them either, so that every fetched record can be produced again.
 */
const EXEMPT_HEADERS = ['content-type', 'traceparent', 'tracestate', 'naru-writer']
const EXEMPT_NAME_BYTES_MAX = Math.max(...EXEMPT_HEADERS.map((name) => name.length))
const EXEMPT_BYTES_MAX = 2 * 1024

/** Returns true if the record is larger than `bytesMax`. Its headers need not be valid. */
export function exceedsRecordSize(record: RecordFieldSpans, bytesMax: number): boolean {
  const excessBytes = record.payloadBytes - bytesMax
  return excessBytes > 0 && excessBytes > Math.min(exemptHeaderBytes(record), EXEMPT_BYTES_MAX)
}

function exemptHeaderBytes({ headers, headersStart, headersEnd }: RecordFieldSpans): number {
  let bytes = 0
  for (let at = headersStart; at < headersEnd;) {
    const nameBytes = readVarint(headers, at, headersEnd)
    if (nameBytes < 0) break
    const nameEnd = varintEnd + nameBytes
    const name = nameBytes > EXEMPT_NAME_BYTES_MAX ? '' : String.fromCharCode(...headers.subarray(varintEnd, nameEnd))
    const valueBytes = readVarint(headers, nameEnd, headersEnd)
    if (valueBytes < 0) break
    const end = varintEnd + valueBytes
    if (EXEMPT_HEADERS.includes(name)) bytes += end - at
    at = end
  }
  return bytes
}
