import { readVarint, varintEnd } from '../../../core/foundation/base/index.ts'
import type { HeaderNameValuePair, RecordFieldSpans } from '../../../core/storage/record/index.ts'
import { decodeUtf8Span } from './json-text.ts'

/** Decodes the headers of a record, which are stored as alternating names and values, each after its varint length. */
export function decodeRecordHeaders(record: RecordFieldSpans): HeaderNameValuePair[] {
  const { headers, headersEnd, headerCount } = record
  if (headerCount === 0) return []
  let at = record.headersStart
  const readText = (): string => {
    const bytes = readVarint(headers, at, headersEnd)
    at = varintEnd + bytes
    return decodeUtf8Span(headers, at - bytes, at)
  }
  return Array.from({ length: headerCount }, () => [readText(), readText()])
}
