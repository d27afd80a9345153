// Scheduled records as clients see them: how one is named, and how it is told.
//
// A record has the id that its sender gave, or one made of its place: `~` and the place in base 36. No id that may be given has a tilde.
// What a group is to read again has one of the broker's own, `~copy-…`: it can be looked at, and nobody calls it back.

import type { DuePlace, FoundScheduled, ScheduledName } from '../../../core/broker/index.ts'
import { isName } from '../../../core/base/index.ts'
import type { NewScheduled } from '../../../core/schedule/index.ts'
import { ByteWriter } from '../json/byte-writer.ts'
import { writeDecimal } from '../json/decimal.ts'
import type { RecordsWriter } from '../json/records-out.ts'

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
const FIRST = encoder.encode('[{"id":"')
const NEXT = encoder.encode('},{"id":"')
const decoder = new TextDecoder()
/** A text is made here and decoded at once. A request has at most 5 000 records, which bounds it. */
const kept = new ByteWriter()

/**
 * `[{id, topic, deliverAt}…]` of the records of a request; delays count from `askedAt`. It is written as bytes, because strings for each
 * record took a tenth of the time of a large request.
 */
export function keptText(topic: string, { parts }: NewScheduled, places: readonly number[], askedAt: number): string {
  const between = encoder.encode(`","topic":"${topic}","deliverAt":`)
  let count = 0
  kept.clear()
  for (const { ids, dueTimes, delays } of parts) {
    for (let i = 0; i < ids.length; i++, count++) {
      kept.append(count === 0 ? FIRST : NEXT)
      const id = ids[i]
      if (id === null) writePlace(kept, places[count])
      else kept.text(id)
      kept.append(between)
      kept.reserve(NUMBER_BYTES_MAX)
      kept.length = writeDecimal(kept.bytes, kept.length, delays[i] >= 0 ? askedAt + delays[i] : dueTimes[i])
    }
  }
  return count === 0 ? '[]' : `${decoder.decode(kept.view())}}]`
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
    ...{ form: 'records', topic: null, partition: 0, fromOffset: 0, untilOffset: Infinity, recordsMax: 1 },
    ...{ bytesMax: Infinity, recordsBefore: 0, wantedTags: null, inflatedBytesMax: Infinity },
  })
  const text = decoder.decode(out.bytes.subarray(0, out.length))
  return text.slice(text.indexOf(OF_PLACE) + OF_PLACE.length)
}
