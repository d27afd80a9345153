// Scheduled records as clients see them: how one is named, and how it is told.
//
// A record has the id that its sender gave, or one made of its place: `~` and the place in base 36. No id that may be given has a tilde.
// What a group is to read again has one of the broker's own, `~copy-…`: it can be looked at, and nobody calls it back.

import type { DuePlace, FoundScheduled, ScheduledName, ScheduledPart } from '../../../core/schedules/index.ts'
import { isName } from '../../../core/base/index.ts'
import { ByteWriter, writeDecimal, type RecordsWriter } from '../../wire/index.ts'

/** The records of a request, once they are kept. */
export interface KeptRecords {
  readonly topic: string
  readonly parts: readonly ScheduledPart[]
  readonly places: readonly number[]
  /** Delays count from then. */
  readonly askedAt: number
}

const COPY = /^~copy-[0-9a-f]{32}$/
const PLACE = /^~([0-9a-z]{1,11})$/
/** A record that lies nowhere yet is written as one of partition 0. What tells of its place is cut off. */
const OF_PLACE = '"appendedAt":0,'
const AFTER = /^(\d{1,15})\.(\d{1,15})$/
const encoder = new TextEncoder()
const DIGITS = encoder.encode('0123456789abcdefghijklmnopqrstuvwxyz')
const TILDE = 0x7e
/** Of a time, and of an id that is made of a place. */
const NUMBER_BYTES_MAX = 17
const FIRST = encoder.encode('{"id":"')
const NEXT = encoder.encode('},{"id":"')
const decoder = new TextDecoder()

/**
 * The answer to a request: `head`, which begins a JSON object, then `"scheduled":[{id, topic, deliverAt}…]}`. It is written as bytes,
 * because strings for each record took a tenth of the time of a large request.
 */
export function writeKept(out: ByteWriter, head: string, { topic, parts, places, askedAt }: KeptRecords): void {
  const between = encoder.encode(`","topic":"${topic}","deliverAt":`)
  let count = 0
  // What follows an id is copied from the record before, where both are due at the same time.
  let dueAt = Number.NEGATIVE_INFINITY
  let restStart = 0
  let restEnd = 0
  out.text(`${head},"scheduled":[`)
  for (const { ids, dueTimes, delays } of parts) {
    for (let i = 0; i < ids.length; i++, count++) {
      if (count === 0) out.append(FIRST)
      const id = ids[i]
      if (id === null) writePlace(out, places[count])
      else out.text(id)
      const at = delays[i] >= 0 ? askedAt + delays[i] : dueTimes[i]
      if (at === dueAt) {
        out.copy(out.bytes, restStart, restEnd)
        continue
      }
      dueAt = at
      restStart = out.length
      out.append(between)
      out.reserve(NUMBER_BYTES_MAX)
      out.length = writeDecimal(out.bytes, out.length, at)
      out.append(NEXT)
      restEnd = out.length
    }
  }
  // The last one is followed by the beginning of another.
  if (count > 0) out.length -= 1 + FIRST.length
  out.text(']}')
}

function writePlace(out: ByteWriter, place: number): void {
  out.reserve(NUMBER_BYTES_MAX)
  const { bytes, length: start } = out
  let end = start + 2
  for (let above = 36; above <= place; above *= 36) end++
  bytes[start] = TILDE
  for (let at = end - 1; at > start; at--) {
    const rest = Math.floor(place / 36)
    bytes[at] = DIGITS[place - rest * 36]
    place = rest
  }
  out.length = end
}

/** Null: there is no such id. */
export function readScheduledName(text: string): ScheduledName | null {
  const place = Number.parseInt(PLACE.exec(text)?.[1] ?? '', 36)
  if (Number.isSafeInteger(place)) return { place }
  return isName(text) || isScheduledCopy(text) ? { id: text } : null
}

/** Where a page of a list ended, as its reader gives it back. */
export function duePlaceText({ dueMs, place }: DuePlace): string {
  return `${dueMs}.${place}`
}

/** Null: no page ended so. */
export function readDuePlace(text: string): DuePlace | null {
  const found = AFTER.exec(text)
  return found === null ? null : { dueMs: Number(found[1]), place: Number(found[2]) }
}

export function isScheduledCopy(id: string): boolean {
  return COPY.test(id)
}

/** `{id, topic, deliverAt, scheduledAt, partition?, key?, value, headers, tags?}`. */
export function scheduledText(found: FoundScheduled, topic: string, records: RecordsWriter): string {
  const { deliverAt, scheduledAt, partition, batch } = found
  const told = {
    id: found.id ?? `~${found.place.toString(36)}`,
    topic,
    deliverAt,
    scheduledAt,
    ...(partition === null ? null : { partition }),
  }
  return `${JSON.stringify(told).slice(0, -1)},${unplacedText(batch, records)}`
}

/** The members of the one record of a batch that say what it is, and not where: `"key":…,"value":…}`. */
export function unplacedText(batch: Uint8Array, records: RecordsWriter): string {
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
  })
  const text = decoder.decode(out.bytes.subarray(0, out.length))
  return text.slice(text.indexOf(OF_PLACE) + OF_PLACE.length)
}
