// Formats and parses scheduled records and their ids for the API.
//
// A record has either the id that its producer chose or a generated id: `~` followed by its offset in the schedule log,
// in base 36. Client ids cannot contain a tilde. A delayed retry of a consumer group has an id of the form `~copy-…`,
// and can be inspected but not cancelled. `~debounce-` followed by a debounce id names the pending record with that id.

import {
  DEBOUNCE_ID_PREFIX,
  type MovedDelivery,
  type ScheduledRecordListCursor,
  type PendingScheduledRecord,
  type ScheduledRecordRef,
  type ScheduledRecordChunk,
} from '../../../core/services/schedules/index.ts'
import { isValidResourceName } from '../../../core/foundation/base/index.ts'
import { ByteWriter } from '../json/byte-writer.ts'
import { writeDecimal } from '../json/decimal.ts'
import type { RecordsJsonWriter } from '../json/records-json-writer.ts'

/** The delayed records of a request after they have been stored. */
export interface StoredDelayedRecords {
  readonly topic: string
  readonly parts: readonly ScheduledRecordChunk[]
  readonly places: readonly number[]
  /** The time of the request, from which the delays are measured. */
  readonly askedAt: number
  /** The delivery times that debouncing changed, in request order. */
  readonly moved: readonly MovedDelivery[]
}

const RETRY_COPY_ID_PATTERN = /^~copy-[0-9a-f]{32}$/
const GENERATED_ID_PATTERN = /^~([0-9a-z]{1,11})$/
/**
 * A scheduled record has no partition or offset yet, so it is serialized with placeholder values. This text marks the
 * end of those placeholders. It is removed from the output, together with everything before it.
 */
const POSITION_FIELDS_END = '"appendedAt":0,'
const PAGE_TOKEN_PATTERN = /^(\d{1,15})\.(\d{1,15})$/
const encoder = new TextEncoder()
const DIGITS = encoder.encode('0123456789abcdefghijklmnopqrstuvwxyz')
const TILDE = 0x7e
/** Maximum encoded length of a timestamp or a generated id. */
const NUMBER_BYTES_MAX = 17
const FIRST_ENTRY_PREFIX = encoder.encode('{"id":"')
const NEXT_ENTRY_PREFIX = encoder.encode('},{"id":"')
const decoder = new TextDecoder()

/**
 * Writes the response to a delayed produce request: `head`, which opens a JSON object, followed by `"scheduled":[{id,
 * topic, deliverAt}…]}`. It writes bytes directly, because building a string per record took a tenth of the time of a
 * large request.
 */
export function writeScheduledResponse(
  out: ByteWriter,
  head: string,
  { topic, parts, places, askedAt, moved }: StoredDelayedRecords,
): void {
  const between = encoder.encode(`","topic":"${topic}","deliverAt":`)
  let count = 0
  let movedCount = 0
  // If consecutive records have the same delivery time, the bytes after the id are copied from the previous record.
  let dueAt = Number.NEGATIVE_INFINITY
  let restStart = 0
  let restEnd = 0
  out.text(`${head},"scheduled":[`)
  for (const { ids, dueTimes, delays } of parts) {
    for (let i = 0; i < ids.length; i++, count++) {
      if (count === 0) out.append(FIRST_ENTRY_PREFIX)
      const id = ids[i]
      if (id === null) writeGeneratedId(out, places[count])
      else out.text(id)
      let at = delays[i] >= 0 ? askedAt + delays[i] : dueTimes[i]
      if (movedCount < moved.length && moved[movedCount].index === count) at = moved[movedCount++].deliverAt
      if (at === dueAt) {
        out.copy(out.bytes, restStart, restEnd)
        continue
      }
      dueAt = at
      restStart = out.length
      out.append(between)
      out.reserve(NUMBER_BYTES_MAX)
      out.length = writeDecimal(out.bytes, out.length, at)
      out.append(NEXT_ENTRY_PREFIX)
      restEnd = out.length
    }
  }
  // The loop ends each JSON entry by writing the opening of the next one. No entry follows the last one, so remove that
  // opening.
  if (count > 0) out.length -= 1 + FIRST_ENTRY_PREFIX.length
  out.text(']}')
}

function writeGeneratedId(out: ByteWriter, position: number): void {
  out.reserve(NUMBER_BYTES_MAX)
  const { bytes, length: start } = out
  let end = start + 2
  for (let above = 36; above <= position; above *= 36) end++
  bytes[start] = TILDE
  for (let at = end - 1; at > start; at--) {
    const rest = Math.floor(position / 36)
    bytes[at] = DIGITS[position - rest * 36]
    position = rest
  }
  out.length = end
}

/** Parses the id of a scheduled record. Returns null if `text` is not a valid id. */
export function parseScheduledId(text: string): ScheduledRecordRef | null {
  const position = Number.parseInt(GENERATED_ID_PATTERN.exec(text)?.[1] ?? '', 36)
  if (Number.isSafeInteger(position)) return { place: position }
  return isValidResourceName(text) || isDelayedRetryId(text) || text.startsWith(DEBOUNCE_ID_PREFIX)
    ? { id: text }
    : null
}

/** Creates a pagination token from the position of the last record on a page. */
export function formatScheduledPageToken({ dueMs, place }: ScheduledRecordListCursor): string {
  return `${dueMs}.${place}`
}

/** Parses a pagination token. Returns null if it is malformed. */
export function parseScheduledPageToken(text: string): ScheduledRecordListCursor | null {
  const found = PAGE_TOKEN_PATTERN.exec(text)
  return found === null ? null : { dueMs: Number(found[1]), place: Number(found[2]) }
}

export function isDelayedRetryId(id: string): boolean {
  return RETRY_COPY_ID_PATTERN.test(id)
}

/** Serializes a scheduled record as the API's `Scheduled` object. */
export function formatScheduledRecordJson(
  found: PendingScheduledRecord,
  topic: string,
  records: RecordsJsonWriter,
  previewBytes = Infinity,
): string {
  const { deliverAt, scheduledAt, partition, debounce, cancelledIn, batch } = found
  const fields = {
    id: found.id ?? `~${found.place.toString(36)}`,
    topic,
    deliverAt,
    scheduledAt,
    debounce: debounce?.id,
    ...(partition === null ? null : { partition }),
    cancelledIn,
  }
  return `${JSON.stringify(fields).slice(0, -1)},${formatRecordContentJson(batch, records, previewBytes)}`
}

/** Serializes the content fields of the only record in `batch`, without its position: `"key":…,"value":…}`. */
export function formatRecordContentJson(
  batch: Uint8Array,
  records: RecordsJsonWriter,
  previewBytes = Infinity,
): string {
  const out = new ByteWriter()
  records.write(out, batch, {
    form: 'records',
    topic: null,
    partition: 0,
    fromOffset: 0,
    untilOffset: Infinity,
    recordsMax: 1,
    bytesMax: Infinity,
    recordsBefore: 0,
    wantedTags: null,
    inflatedBytesMax: Infinity,
    previewBytes,
  })
  const text = decoder.decode(out.bytes.subarray(0, out.length))
  return text.slice(text.indexOf(POSITION_FIELDS_END) + POSITION_FIELDS_END.length)
}
