// Brokers add their own headers beyond the limits that apply to producers. This removes just enough of them from a printed
// record that it can be produced again.

import { limits } from '../../../core/foundation/base/index.ts'
import { encodeRecordHeader } from '../../../core/storage/record/index.ts'

const FIELD = ',"headers":{'
const STRING = String.raw`"(?:[^"\\]|\\.)*"`
const HEADER = new RegExp(`(${STRING}):(${STRING})`, 'gs')
/** Matches only the record's own field, because one inside its value is followed by a further closing brace. */
const LAST_FIELD = new RegExp(`^((?:${STRING}:${STRING},?)*)\\}(?:${STRING}|[^"}])*\\}$`, 's')
/** The headers that brokers add, starting with the least useful in a copy. */
const REMOVABLE = [
  /^naru-(added-by|cancelled-in|scheduled-at|due-at|schedule)$/,
  /^naru-(dead-|retry-|copy-trail$|writer$)/,
  /^trace(parent|state)$/,
]

export class HeaderFitter {
  /** The number of records that have lost a header. */
  shortenedCount = 0
  /** The number of records whose own headers exceed the limits, as those of a Kafka producer can. They are unchanged. */
  oversizedCount = 0
  /** The number of records in which a Kafka producer has repeated a header name. They are unchanged. */
  repeatingCount = 0

  /** Takes complete lines of NDJSON records. */
  fit(lines: Uint8Array): string | Uint8Array {
    const buffer = Buffer.from(lines.buffer, lines.byteOffset, lines.length)
    if (!buffer.includes(FIELD)) return lines
    return buffer
      .toString()
      .split('\n')
      .map((line) => this.#fitLine(line))
      .join('\n')
  }

  #fitLine(line: string): string {
    const start = line.lastIndexOf(FIELD) + FIELD.length
    const text = start < FIELD.length ? undefined : LAST_FIELD.exec(line.slice(start))?.[1]
    if (text === undefined) return line
    const headers = Array.from(text.matchAll(HEADER), ([json, nameJson, valueJson]) => {
      const name = JSON.parse(nameJson) as string
      return { json, name, bytes: encodeRecordHeader(name, JSON.parse(valueJson) as string).length }
    })
    if (new Set(headers.map(({ name }) => name)).size < headers.length) this.repeatingCount++
    const fits = (): boolean =>
      headers.length <= limits.RECORD_HEADERS_MAX &&
      headers.reduce((sum, { bytes }) => sum + bytes, 0) <= limits.RECORD_HEADERS_BYTES_MAX
    if (fits()) return line
    for (const header of REMOVABLE.flatMap((pattern) => headers.filter(({ name }) => pattern.test(name)))) {
      headers.splice(headers.indexOf(header), 1)
      if (!fits()) continue
      this.shortenedCount++
      return line.slice(0, start) + headers.map(({ json }) => json).join() + line.slice(start + text.length)
    }
    this.oversizedCount++
    return line
  }
}
