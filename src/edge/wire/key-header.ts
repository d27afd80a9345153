import type { RecordFieldSpans } from '../../core/storage/record/index.ts'

const decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true })

/**
 * Percent-encodes the record key, because a header cannot contain arbitrary text. A key that is not valid UTF-8 is
 * encoded as `base64:<data>`.
 */
export function encodeKeyHeader(record: RecordFieldSpans): string {
  const bytes = record.key.slice(record.keyStart, record.keyEnd)
  try {
    return encodeURIComponent(decoder.decode(bytes))
  } catch {
    return `base64:${bytes.toBase64()}`
  }
}
