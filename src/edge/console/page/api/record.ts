// Parses the records in API responses and pushed messages. Record values stay unparsed, exactly as they were sent (see
// `json-source.ts`).

import type { Record as ParsedRecord } from '../../../../../openapi/client/types.gen.ts'
import { elementsOf, membersOf, type Span } from './json-source.ts'

export interface ShownRecord extends Omit<ParsedRecord, 'value'> {
  /** The raw JSON text of the value, if the value is JSON or text. A text value appears as a quoted string. */
  readonly json?: string
}

/** The response fields that contain arrays of records. */
const LISTS = ['records', 'scheduled']

/** Parses a response. Its record arrays are scanned separately to preserve the raw values. */
export function readAnswer<Rest>(text: string): Rest & { records: ShownRecord[] } {
  const answer: Record<string, unknown> = { records: [] }
  for (const member of membersOf(text)) {
    answer[member.name] = LISTS.includes(member.name) ? recordsIn(text, member) : parsed(text, member)
  }
  return answer as Rest & { records: ShownRecord[] }
}

function recordsIn(text: string, list: Span): ShownRecord[] {
  return Array.from(elementsOf(text, list.from), ({ from, to }) => readRecord(text, from, to))
}

/**
 * Parses the record between `from` and `to`. All fields except the value are parsed in one call, because a busy topic
 * delivers thousands of records per second.
 */
export function readRecord(text: string, from = 0, to = text.length): ShownRecord {
  for (const value of membersOf(text, from)) {
    if (value.name !== 'value') continue
    const rest = `${text.slice(from, value.from)}null${text.slice(value.to, to)}`
    return { ...(JSON.parse(rest) as ShownRecord), json: text.slice(value.from, value.to) }
  }
  return JSON.parse(text.slice(from, to)) as ShownRecord
}

function parsed(text: string, { from, to }: Span): unknown {
  return JSON.parse(text.slice(from, to))
}

/** Returns `partition.offset`, which identifies a record within its topic and in console URLs. */
export function placeOf({ partition, offset }: Pick<ShownRecord, 'partition' | 'offset'>): string {
  return `${partition}.${offset}`
}

/**
 * Returns a record's value for display: decoded text, raw JSON, or the preview of a value that was too long for the
 * response. Returns null if the value is not text.
 */
export function textOf({ json, valuePreview }: ShownRecord): string | null {
  if (json === undefined) return valuePreview ?? null
  return json.startsWith('"') ? (JSON.parse(json) as string) : json
}

export function keyOf({ key, keyBase64 }: ShownRecord): string | null {
  return key ?? keyBase64 ?? null
}
