// A record that is to be delivered later, as `__schedules` keeps it. Little-endian:
//
//  0 u8  form = 1                      22 20 bytes topic id
//  1 u8  1: it has a ttl, else 0       42 u8 bytes of the id, 0 where it has none · id
//  2 u64 deliverAt, ms                    u8 count of tags · { u8 bytes · tag }…
// 10 u64 scheduledAt, ms                  the record as in a batch (core/record), its times counted from scheduledAt
// 18 u32 partition + 1, 0 for none        where it has a ttl: u64, ms
//
// All other values of `__schedules` are JSON objects, which begin with another byte. A record has a header more than its sender gave:
// `naru-scheduled-at`, so that a delivery only copies it.

import {
  isTopicId,
  limits,
  readU32,
  readU64,
  type TopicId,
  varintBytes,
  writeU32,
  writeU64,
  writeVarint,
} from '../../base/index.ts'
import { UnreadableRecord } from '../../machine/index.ts'
import type { Codec } from '../../ports/index.ts'
import {
  BatchBuilder,
  NO_TIMESTAMP,
  readRecord,
  recordBytesBound,
  RecordSpans,
  writeRecord,
} from '../../record/index.ts'
import { NewScheduled, NO_DELAY, type SpareParts } from './new-scheduled.ts'

export interface ScheduledFields {
  readonly topicId: TopicId
  readonly deliverAt: number
  readonly scheduledAt: number
  /** Null: by key, as the partitions are when it is delivered. */
  readonly partition: number | null
  /** As its sender has named it. */
  readonly id: string | null
}

/** What records have in common that are written together. */
export type ScheduledWith = Pick<ScheduledFields, 'scheduledAt' | 'topicId' | 'partition'>

const FORM = 1
const TTL_AT = 1
const DELIVER_AT = 2
const SCHEDULED_AT = 10
const PARTITION_AT = 18
const TTL_BYTES = 8
const TOPIC_ID_AT = 22
const ID_AT = 42
const HEADER = 'naru-scheduled-at'
const NO_TAGS: readonly never[] = []
const NO_HEADER = new Uint8Array(0)
const encoder = new TextEncoder()
/** A tag may begin with a byte order mark. */
const decoder = new TextDecoder('utf-8', { ignoreBOM: true })

/**
 * Writes records of one topic that were asked for at the same time. `scheduledAt` of 0: one that others are made of, and that has no time
 * itself.
 */
export class ScheduledWriter {
  readonly written: NewScheduled
  readonly #codec: Codec
  readonly #scheduledAt: number
  /** What each begins with, but for its own time. */
  readonly #head: Uint8Array
  /** The header that each gets. */
  readonly #header: Uint8Array

  constructor(codec: Codec, { scheduledAt, topicId, partition }: ScheduledWith, spare?: SpareParts) {
    this.written = new NewScheduled(spare)
    this.#codec = codec
    this.#scheduledAt = scheduledAt
    this.#header = scheduledAt === 0 ? NO_HEADER : headerOf(HEADER, String(scheduledAt))
    this.#head = new Uint8Array(ID_AT)
    this.#head[0] = FORM
    writeU64(this.#head, SCHEDULED_AT, scheduledAt)
    writeU32(this.#head, PARTITION_AT, partition === null ? 0 : partition + 1)
    this.#head.set(encoder.encode(topicId), TOPIC_ID_AT)
  }

  /**
   * Adds it to `written`; `delayMs`: see `ScheduledPart.delays`. Leaves `record` as it was: who reads a body of lines may hand on the same
   * one for each of them, with another value.
   */
  add(record: RecordSpans, id: string | null, deliverAt: number, delayMs = NO_DELAY): void {
    const { headers, headersStart, headersEnd, headerCount } = record
    this.#addHeader(record)
    this.written.add(this.#write(record, id, deliverAt), id, deliverAt, delayMs)
    record.headers = headers
    record.headersStart = headersStart
    record.headersEnd = headersEnd
    record.headerCount = headerCount
  }

  /** Behind all that is written. Returns how many bytes it takes. */
  #write(record: RecordSpans, id: string | null, deliverAt: number): number {
    const tags = record.tags.length === 0 ? NO_TAGS : record.tags.map((tag) => encoder.encode(tag))
    const idBytes = id?.length ?? 0
    let bytesMax = ID_AT + 2 + idBytes + recordBytesBound(record) + TTL_BYTES
    for (const tag of tags) bytesMax += 1 + tag.length
    const { bytes, end: start } = this.written.partFor(bytesMax)
    bytes.set(this.#head, start)
    writeU64(bytes, start + DELIVER_AT, deliverAt)
    let at = start + ID_AT
    bytes[at++] = idBytes
    for (let i = 0; i < idBytes; i++) bytes[at++] = id!.charCodeAt(i)
    bytes[at++] = tags.length
    for (const tag of tags) {
      bytes[at++] = tag.length
      bytes.set(tag, at)
      at += tag.length
    }
    const afterMs = record.timestamp === NO_TIMESTAMP ? 0 : record.timestamp - this.#scheduledAt
    const end = writeRecord(bytes, at, record, afterMs, 0, this.#codec)
    if (record.ttlMs === 0) return end - start
    bytes[start + TTL_AT] = 1
    writeU64(bytes, end, record.ttlMs)
    return end + TTL_BYTES - start
  }

  /** A record that has as many headers as it may keeps those alone. */
  #addHeader(record: RecordSpans): void {
    const own = record.headersEnd - record.headersStart
    const header = this.#header
    if (header === NO_HEADER || record.headerCount >= limits.RECORD_HEADERS_MAX) return
    if (own + header.length > limits.RECORD_HEADERS_BYTES_MAX) return
    let headers = header
    if (own > 0) {
      headers = new Uint8Array(own + header.length)
      headers.set(record.headers.subarray(record.headersStart, record.headersEnd))
      headers.set(header, own)
    }
    record.headers = headers
    record.headersStart = 0
    record.headersEnd = headers.length
    record.headerCount++
  }
}

export function isScheduled(value: Uint8Array): boolean {
  return value[0] === FORM
}

/** Throws `UnreadableRecord`. */
export function scheduledFields(value: Uint8Array): ScheduledFields {
  const topicId = decoder.decode(value.subarray(TOPIC_ID_AT, ID_AT))
  const idEnd = ID_AT + 1 + value[ID_AT]
  if (value[0] !== FORM || value[TTL_AT] > 1 || !isTopicId(topicId) || idEnd >= value.length) {
    throw new UnreadableRecord('the delayed record has a format that this version does not support')
  }
  const partition = readU32(value, PARTITION_AT)
  return {
    topicId,
    deliverAt: readU64(value, DELIVER_AT),
    scheduledAt: readU64(value, SCHEDULED_AT),
    partition: partition === 0 ? null : partition - 1,
    id: value[ID_AT] === 0 ? null : decoder.decode(value.subarray(ID_AT + 1, idEnd)),
  }
}

/** Adds one in its stored form, which is known to be good. `dueAt`: when it is due; null: at the time that it holds. */
export function addStored(to: NewScheduled, value: Uint8Array, dueAt: number | null): void {
  const { bytes, end } = to.partFor(value.length)
  bytes.set(value, end)
  if (dueAt !== null) writeU64(bytes, end + DELIVER_AT, dueAt)
  const { id, deliverAt } = scheduledFields(value)
  to.add(value.length, id, dueAt ?? deliverAt, NO_DELAY)
}

/** How long readers get the record once it is delivered; 0: as long as it is there. */
export function scheduledTtlMs(value: Uint8Array): number {
  return value[TTL_AT] === 0 ? 0 : readU64(value, value.length - TTL_BYTES)
}

export function scheduledTags(value: Uint8Array): readonly string[] {
  let at = ID_AT + 1 + value[ID_AT]
  if (value[at] === 0) return NO_TAGS
  const tags: string[] = []
  for (let left = value[at++]; left > 0; left--, at += 1 + value[at]) {
    tags.push(decoder.decode(value.subarray(at + 1, at + 1 + value[at])))
  }
  return tags
}

/** Fills `record` with what is to be delivered, tags included. Its spans lie in `value`, which was found good when it was loaded. */
export function readScheduled(value: Uint8Array, record: RecordSpans): void {
  let at = ID_AT + 1 + value[ID_AT]
  for (let left = value[at++]; left > 0; left--) at += 1 + value[at]
  if (readRecord(value, at, value.length, 0, readU64(value, SCHEDULED_AT), record) < 0) {
    throw new UnreadableRecord('the delayed record has a payload that this version does not support')
  }
  record.tags = scheduledTags(value)
  record.ttlMs = scheduledTtlMs(value)
}

/** One unstamped batch with the record alone, for who writes records of batches. */
export function scheduledBatch(value: Uint8Array, codec: Codec): Uint8Array {
  const record = new RecordSpans()
  readScheduled(value, record)
  const builder = new BatchBuilder(codec)
  builder.add(record, 0)
  return builder.finish()
}

function headerOf(name: string, text: string): Uint8Array {
  const parts = [encoder.encode(name), encoder.encode(text)]
  const bytes = new Uint8Array(parts.reduce((sum, part) => sum + varintBytes(part.length) + part.length, 0))
  let at = 0
  for (const part of parts) {
    at = writeVarint(bytes, at, part.length)
    bytes.set(part, at)
    at += part.length
  }
  return bytes
}
