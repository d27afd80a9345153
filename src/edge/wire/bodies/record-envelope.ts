// Parses one JSON record in place: `{key | keyBase64, value | valueBase64 | tombstone, headers, tags, timestamp,
// ttlMs}`.
//
// The fields are first located and syntax-checked, and then interpreted. As with `JSON.parse`, the last of duplicate
// fields wins and names may contain escapes. The value is stored as sent, except that line breaks between tokens are
// removed.
//
// `read` fills `record`. Its spans point into the input or a scratch buffer, and are valid until the next `read`.

import { isName, limits } from '../../../core/base/index.ts'
import { RecordAttribute, RecordSpans, surrogateFault, timestampFault, ttlFault } from '../../../core/record/index.ts'
import { ByteWriter } from '../json/byte-writer.ts'
import { jsonOf, jsonStringOf, textOf } from '../json/json-text.ts'
import { withoutBreaks } from '../json/line-breaks.ts'
import { bodyFault, type BodyFault } from '../problems/body-fault.ts'
import { Field, FIELD_NAMES, type FieldNumber } from './record-fields.ts'
import { readHeaders } from './record-headers.ts'
import { RecordMembers } from './record-members.ts'
import type { LaterMembers, RecordSink } from './record-sink.ts'
import { TagTexts } from './tag-texts.ts'

const QUOTE = 0x22
const ZERO = 0x30
/** Integers with up to this many digits are represented exactly. */
const DIGITS_MAX = 15
/** Bit masks of fields. Almost all records match one of the first two. */
const VALUE_ONLY = 1 << Field.value
const KEY_AND_VALUE = VALUE_ONLY | (1 << Field.key)
const KEYS = (1 << Field.key) | (1 << Field.keyBase64)
const VALUES = VALUE_ONLY | (1 << Field.valueBase64) | (1 << Field.tombstone)
const LATER = (1 << Field.delayMs) | (1 << Field.deliverAt) | (1 << Field.scheduleId)

export class RecordEnvelope {
  readonly record = new RecordSpans()
  /** The error from the last failed `read`, with a pointer relative to the record. */
  fault: BodyFault | null = null
  /** The caller may set this to false if the input has no line breaks, to skip scanning for them. */
  mayHoldBreaks = true
  #bytes: Uint8Array = new Uint8Array(0)
  #words: Int32Array = new Int32Array(0)
  readonly #members = new RecordMembers()
  /** Scratch buffer for decoded data. It starts empty because few records need it. */
  readonly #own = new ByteWriter(0)
  readonly #tags = new TagTexts()

  /** Sets whether records may have `topic` and `partition` fields. */
  set namesTopic(namesTopic: boolean) {
    this.#members.namesTopic = namesTopic
  }

  /** The topic of the last parsed record, or null if it is missing or not a string. */
  get topic(): string | null {
    const value = this.#members.has(Field.topic) ? this.#jsonOf(Field.topic) : null
    return typeof value === 'string' ? value : null
  }

  /** The partition of the last parsed record. Null if it is absent, and negative if it is invalid. */
  get partition(): number | null {
    if (!this.#members.has(Field.partition)) return null
    const value = this.#jsonOf(Field.partition)
    return Number.isSafeInteger(value) ? Number(value) : -1
  }

  /** Whether the last parsed record has `delayMs`, `deliverAt` or `scheduleId`. */
  get isLater(): boolean {
    return (this.#members.seen & LATER) !== 0
  }

  /** Passes the last parsed record to `sink`. `start…end` is its text in `source`. Returns an error or null. */
  handTo(sink: RecordSink, source: Uint8Array, start: number, end: number): BodyFault | null {
    if (!this.isLater) {
      sink.add(this.record, source, start, end)
      return null
    }
    if (sink.addLater === undefined) {
      const field = FIELD_NAMES[31 - Math.clz32(this.#members.seen & LATER)]
      return bodyFault(
        'later',
        `/${field}`,
        'delayed records are accepted only in a JSON body sent to POST /v1/topics/{topic}/records',
      )
    }
    const later = this.#later()
    if ('code' in later) return later
    sink.addLater(this.record, later)
    return null
  }

  #later(): LaterMembers | BodyFault {
    const [delayMs, deliverAt] = [Field.delayMs, Field.deliverAt].map((field) => {
      if (!this.#members.has(field)) return null
      const value = this.#jsonOf(field)
      return Number.isSafeInteger(value) && Number(value) >= 0 ? Number(value) : Number.NaN
    })
    const scheduleId = this.#members.has(Field.scheduleId) ? this.#jsonOf(Field.scheduleId) : null
    if (Number.isNaN(delayMs))
      return bodyFault('invalid', '/delayMs', 'must be a non-negative integer number of milliseconds')
    if (Number.isNaN(deliverAt)) return bodyFault('invalid', '/deliverAt', 'must be a Unix time in milliseconds')
    if (delayMs !== null && deliverAt !== null) {
      return bodyFault('invalid', '/deliverAt', 'delayMs and deliverAt cannot be used together')
    }
    if (scheduleId !== null && (typeof scheduleId !== 'string' || !isName(scheduleId))) {
      return bodyFault('invalid', '/scheduleId', 'must have 1 to 249 characters from A-Z a-z 0-9 . _ -')
    }
    return { delayMs, deliverAt, scheduleId }
  }

  #jsonOf(field: FieldNumber): unknown {
    return parseScalar(this.#bytes, this.#members.startOf(field), this.#members.endOf(field))
  }

  /** Sets the input. `words` is a 32-bit view of `bytes`. Error positions are relative to `origin`. */
  use(bytes: Uint8Array, words: Int32Array, origin = 0): void {
    this.#bytes = bytes
    this.#words = words
    this.#members.use(bytes, words, origin)
  }

  /** Parses the record that starts at `at`. Returns the position after it, or -1 after setting `fault`. */
  read(at: number, end: number): number {
    const behind = this.#members.find(at, end)
    if (behind < 0) {
      this.fault = this.#members.fault
      return -1
    }
    this.#own.length = 0
    this.record.clear()
    const { seen } = this.#members
    if (seen === VALUE_ONLY || seen === KEY_AND_VALUE) {
      this.#takeValue()
      return seen === VALUE_ONLY || this.#takeKey() ? behind : -1
    }
    return this.#takeAll() ? behind : -1
  }

  /** The general path, for records with more than a key and a value. Checks for mutually exclusive fields first. */
  #takeAll(): boolean {
    const seen = this.#members.seen
    if ((seen & KEYS) === KEYS) return this.#refuse('keyBase64', 'key and keyBase64 cannot be used together')
    const values = seen & VALUES
    if (values === 0) {
      return this.#refuse('value', 'a record requires value (which may be null), valueBase64 or tombstone')
    }
    if ((values & (values - 1)) !== 0) {
      const last = FIELD_NAMES[31 - Math.clz32(values)]
      return this.#refuse(last, 'only one of value, valueBase64 and tombstone is allowed')
    }
    if (this.#members.has(Field.key) && !this.#takeKey()) return false
    if (this.#members.has(Field.keyBase64) && !this.#takeKeyBase64()) return false
    if (this.#members.has(Field.value)) this.#takeValue()
    if (this.#members.has(Field.valueBase64) && !this.#takeValueBase64()) return false
    if (this.#members.has(Field.tombstone) && !this.#takeTombstone()) return false
    if (this.#members.has(Field.tags) && !this.#takeTags()) return false
    if (this.#members.has(Field.timestamp) && !this.#takeTimestamp()) return false
    if (this.#members.has(Field.ttlMs) && !this.#takeTtl()) return false
    return !this.#members.has(Field.headers) || this.#takeHeaders()
  }

  #takeValue(): void {
    const record = this.record
    const bytes = this.#bytes
    const start = this.#members.startOf(Field.value)
    const end = this.#members.endOf(Field.value)
    record.attributes = RecordAttribute.json
    record.value = bytes
    record.valueStart = start
    record.valueEnd = end
    if (this.mayHoldBreaks) withoutBreaks(record, this.#own)
  }

  #takeKey(): boolean {
    const record = this.record
    const bytes = this.#bytes
    const start = this.#members.startOf(Field.key)
    const end = this.#members.endOf(Field.key)
    if (bytes[start] !== QUOTE) return this.#refuse('key', 'must be a string; use keyBase64 for a binary key')
    if (this.#members.isPlain(Field.key)) {
      record.key = bytes
      record.keyStart = start + 1
      record.keyEnd = end - 1
    } else {
      const key = jsonStringOf(bytes, start, end)
      const fault = surrogateFault(key)
      if (fault !== null) return this.#refuse('key', fault)
      record.keyStart = this.#own.length
      this.#own.text(key)
      record.key = this.#own.bytes
      record.keyEnd = this.#own.length
    }
    return this.#checkKeyBytes('key')
  }

  #takeKeyBase64(): boolean {
    const record = this.record
    const start = this.#own.length
    if (!this.#decodeBase64(Field.keyBase64)) return false
    record.key = this.#own.bytes
    record.keyStart = start
    record.keyEnd = this.#own.length
    return this.#checkKeyBytes('keyBase64')
  }

  #checkKeyBytes(field: string): boolean {
    if (this.record.keyEnd - this.record.keyStart <= limits.KEY_BYTES_MAX) return true
    this.fault = bodyFault('too-large', `/${field}`, `the key exceeds the limit of ${limits.KEY_BYTES_MAX} bytes`)
    return false
  }

  #takeValueBase64(): boolean {
    const record = this.record
    const start = this.#own.length
    if (!this.#decodeBase64(Field.valueBase64)) return false
    record.value = this.#own.bytes
    record.valueStart = start
    record.valueEnd = this.#own.length
    return true
  }

  #takeTombstone(): boolean {
    if (this.#sourceOf(Field.tombstone) !== 'true') {
      return this.#refuse('tombstone', 'must be true; omit it if the record has a value')
    }
    if (this.record.keyStart < 0) return this.#refuse('tombstone', 'a tombstone requires a key')
    this.record.attributes = RecordAttribute.tombstone
    return true
  }

  #takeTags(): boolean {
    const tags = this.#tags.read(this.#bytes, this.#members.startOf(Field.tags), this.#members.endOf(Field.tags))
    if (Array.isArray(tags)) {
      this.record.tags = tags
      return true
    }
    this.fault = tags as BodyFault
    return false
  }

  #takeTimestamp(): boolean {
    const ms = numberAt(this.#bytes, this.#members.startOf(Field.timestamp), this.#members.endOf(Field.timestamp))
    const fault = timestampFault(ms)
    if (fault !== null) return this.#refuse('timestamp', fault)
    this.record.timestamp = ms
    return true
  }

  #takeTtl(): boolean {
    const ttlMs = numberAt(this.#bytes, this.#members.startOf(Field.ttlMs), this.#members.endOf(Field.ttlMs))
    const fault = ttlFault(ttlMs)
    if (fault !== null) return this.#refuse('ttlMs', fault)
    this.record.ttlMs = ttlMs
    return true
  }

  #takeHeaders(): boolean {
    const start = this.#members.startOf(Field.headers)
    const end = this.#members.endOf(Field.headers)
    this.fault = readHeaders(this.#bytes, start, end, this.#words, this.record, this.#own)
    return this.fault === null
  }

  /** Decodes standard base64, with or without padding. Rejects whitespace, which the decoder would ignore. */
  #decodeBase64(field: FieldNumber): boolean {
    const start = this.#members.startOf(field)
    const end = this.#members.endOf(field)
    if (this.#bytes[start] === QUOTE) {
      const text = jsonStringOf(this.#bytes, start, end)
      const own = this.#own
      own.reserve(text.length)
      try {
        if (!/\s/.test(text)) {
          own.length += own.bytes.subarray(own.length).setFromBase64(text, { lastChunkHandling: 'loose' }).written
          return true
        }
      } catch {}
    }
    return this.#refuse(FIELD_NAMES[field], 'must be valid base64 (RFC 4648, standard alphabet)')
  }

  #sourceOf(field: FieldNumber): string {
    return textOf(this.#bytes, this.#members.startOf(field), this.#members.endOf(field))
  }

  #refuse(field: string, message: string): false {
    this.fault = bodyFault('invalid', `/${field}`, message)
    return false
  }
}

/** Parses a scanned JSON value as a number. Returns NaN if it has another type. */
function numberAt(bytes: Uint8Array, start: number, end: number): number {
  if (end - start > DIGITS_MAX) return numberOf(bytes, start, end)
  let value = 0
  for (let at = start; at < end; at++) {
    const digit = bytes[at] - ZERO
    if (digit < 0 || digit > 9) return numberOf(bytes, start, end)
    value = value * 10 + digit
  }
  return value
}

/**
 * Parses a field that must be a scalar. Returns undefined for arrays and objects without parsing them, because they can
 * be huge.
 */
function parseScalar(bytes: Uint8Array, start: number, end: number): unknown {
  return '[{'.includes(String.fromCharCode(bytes[start])) ? undefined : jsonOf(bytes, start, end)
}

function numberOf(bytes: Uint8Array, start: number, end: number): number {
  const value = parseScalar(bytes, start, end)
  // Adding 0 normalizes negative zero.
  return typeof value === 'number' ? value + 0 : Number.NaN
}
