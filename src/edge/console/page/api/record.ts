// Parses the records in API responses and pushed messages. Record values stay unparsed, exactly as they were sent (see
// `json-source.ts`).

import type { Record as ParsedRecord } from '../../../../../openapi/client/types.gen.ts'
import { scanArrayElements, scanObjectFields, type JsonSpan } from './json-source.ts'

export interface ConsoleRecord extends Omit<ParsedRecord, 'value'> {
  /** The raw JSON text of the value, if the value is JSON or text. A text value appears as a quoted string. */
  readonly json?: string
}

const SHOWN_BYTES_MAX = 1024 * 1024

/** The response fields that contain arrays of records. */
const RECORD_LIST_FIELDS = ['records', 'scheduled', 'jobs']

/** Parses a response. Its record arrays are scanned separately to preserve the raw values. */
export function parseRecordsResponse<Rest>(text: string): Rest & { records: ConsoleRecord[] } {
  const response: Record<string, unknown> = { records: [] }
  for (const member of scanObjectFields(text)) {
    response[member.name] = RECORD_LIST_FIELDS.includes(member.name)
      ? parseRecordList(text, member)
      : parseSpan(text, member)
  }
  return response as Rest & { records: ConsoleRecord[] }
}

function parseRecordList(text: string, list: JsonSpan): ConsoleRecord[] {
  return Array.from(scanArrayElements(text, list.from), ({ from, to }) => parseConsoleRecord(text, from, to))
}

/**
 * Parses the record between `from` and `to`. All fields except the value are parsed in one call, because a busy topic
 * delivers thousands of records per second.
 */
export function parseConsoleRecord(text: string, from = 0, to = text.length): ConsoleRecord {
  for (const value of scanObjectFields(text, from)) {
    if (value.name !== 'value') continue
    const rest = `${text.slice(from, value.from)}null${text.slice(value.to, to)}`
    return { ...(JSON.parse(rest) as ConsoleRecord), json: text.slice(value.from, value.to) }
  }
  return JSON.parse(text.slice(from, to)) as ConsoleRecord
}

function parseSpan(text: string, { from, to }: JsonSpan): unknown {
  return JSON.parse(text.slice(from, to))
}

/** Returns `partition.offset`, which identifies a record within its topic and in console URLs. */
export function formatRecordPosition({ partition, offset }: Pick<ConsoleRecord, 'partition' | 'offset'>): string {
  return `${partition}.${offset}`
}

/**
 * Returns a record's value for display: decoded text, raw JSON, or the preview of a value that was too long for the
 * response. Returns null if the value is not text.
 */
export function recordValueText({ json, valuePreview }: ConsoleRecord): string | null {
  if (json === undefined) return valuePreview ?? null
  return json.startsWith('"') ? (JSON.parse(json) as string) : json
}

/** Whether a value is too large to display, so that only its preview is shown. */
export function isLargeValue({ valueBytes = 0 }: ConsoleRecord): boolean {
  return valueBytes > SHOWN_BYTES_MAX
}

/** Whether a value is binary although it is valid UTF-8, like many Avro records. */
export function looksBinary(text: string): boolean {
  return text.includes('\0')
}

export function recordKeyText({ key, keyBase64 }: ConsoleRecord): string | null {
  return key ?? keyBase64 ?? null
}

export function hasExpired({ appendedAt, ttlMs = Infinity }: ConsoleRecord, now: number): boolean {
  return appendedAt + ttlMs <= now
}
