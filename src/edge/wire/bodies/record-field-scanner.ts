// Locates the fields of one JSON record and checks its syntax in a single pass. The last of duplicate fields wins, and
// names may contain escapes. `JsonRecordParser` interprets the values.

import {
  skipJsonName,
  skipJsonSpace,
  skipJsonString,
  skipUnescapedJsonText,
} from '../../../core/storage/record/index.ts'
import { JsonPointerResolver } from '../json/json-pointer.ts'
import { parseJsonStringSpan } from '../json/json-text.ts'
import { createBodyError, type BodyValidationError, jsonSyntaxError } from '../problems/body-error.ts'
import {
  RecordField,
  RECORD_FIELD_NAMES,
  findRecordField,
  type RecordFieldNumber,
  BROKER_ASSIGNED_RECORD_FIELDS,
  unknownFieldError,
} from './record-fields.ts'
import { skipPrescannedValue, prescanOf } from '../json/prescan.ts'

const SPACE_MAX = 0x20
const QUOTE = 0x22
const COMMA = 0x2c
const COLON = 0x3a
const BACKSLASH = 0x5c
const OPEN_OBJECT = 0x7b
const CLOSE_OBJECT = 0x7d
/** Bytes reserved for each quoted field name in the `NAMES` table. `NAME_BYTES` has the actual length of each name. */
const NAME_SLOT_BYTES = 16
const NAMES = new Uint8Array(RECORD_FIELD_NAMES.length * NAME_SLOT_BYTES)
const NAME_BYTES = new Int32Array(RECORD_FIELD_NAMES.length)
for (const [field, name] of RECORD_FIELD_NAMES.entries()) {
  NAME_BYTES[field] = new TextEncoder().encodeInto(`"${name}"`, NAMES.subarray(field * NAME_SLOT_BYTES)).written
}
/** The field number for the fields that the broker adds to a fetched record. The scanner skips these fields. */
const IGNORED_FIELD = RECORD_FIELD_NAMES.length
const FETCHED_RECORD_POINTERS = [['partition'], ['offset'], ['appendedAt']]

export class RecordFieldScanner {
  /** Bit mask of the fields that were found. */
  seen = 0
  /** Bit mask of the fields whose value is a string without escapes. */
  plain = 0
  /** Whether `topic` and `partition` fields are allowed. Set by the caller. */
  namesTopic = false
  /** The error from the last failed call to `find`. Its JSON pointer is relative to the record. */
  error: BodyValidationError | null = null
  #bytes: Uint8Array = new Uint8Array(0)
  #words: Int32Array = new Int32Array(0)
  #origin = 0
  readonly #spans = new Int32Array((IGNORED_FIELD + 1) * 2)
  /** The position of the record that is being scanned. */
  #start = 0
  #fetchedFields: JsonPointerResolver | null = null

  /** Sets the input. `words` is a 32-bit view of `bytes`. Error positions are relative to `origin`. */
  setInput(bytes: Uint8Array, words: Int32Array, origin: number): void {
    this.#bytes = bytes
    this.#words = words
    this.#origin = origin
  }

  has(field: RecordFieldNumber): boolean {
    return (this.seen & (1 << field)) !== 0
  }

  isPlain(field: RecordFieldNumber): boolean {
    return (this.plain & (1 << field)) !== 0
  }

  /** Returns the position at which the value of `field` starts. The field must have been found. */
  startOf(field: RecordFieldNumber): number {
    return this.#spans[field * 2]
  }

  endOf(field: RecordFieldNumber): number {
    return this.#spans[field * 2 + 1]
  }

  /** Scans the record that begins at `start`. Returns the position after it, or -1 after setting `error`. */
  find(start: number, end: number): number {
    this.#start = start
    this.plain = 0
    this.seen = 0
    if (start >= end || this.#bytes[start] !== OPEN_OBJECT) return this.#rejectNonObject(start, end)
    const at = this.#scanCommonPrefix(start, end)
    if (at < 0) return -1
    if (this.seen === 0) {
      const inner = skipJsonSpace(this.#bytes, at + 1, end)
      if (inner < end && this.#bytes[inner] === CLOSE_OBJECT) return inner + 1
      return this.#findMore(inner, end)
    }
    return at < end && this.#bytes[at] === CLOSE_OBJECT ? at + 1 : this.#findNext(at, end)
  }

  /**
   * Fast path for the first fields of a record that has no whitespace. It handles `key`, `value`, or `key` followed by
   * `value`. Returns the position after these fields. Returns `at` if the record starts with something else, and -1 on
   * an error.
   */
  #scanCommonPrefix(at: number, end: number): number {
    const bytes = this.#bytes
    const spans = this.#spans
    if (at + 16 > end) return at
    let seen = 0
    if (
      bytes[at + 1] === QUOTE &&
      bytes[at + 2] === 0x6b &&
      bytes[at + 3] === 0x65 &&
      bytes[at + 4] === 0x79 &&
      bytes[at + 5] === QUOTE &&
      bytes[at + 6] === COLON &&
      bytes[at + 7] === QUOTE
    ) {
      const stop = skipUnescapedJsonText(bytes, at + 8, end, this.#words)
      if (stop === end || bytes[stop] !== QUOTE) return at
      spans[RecordField.key * 2] = at + 7
      spans[RecordField.key * 2 + 1] = stop + 1
      seen = 1 << RecordField.key
      this.plain = seen
      at = stop + 1
      if (at + 10 > end || bytes[at] !== COMMA) {
        this.seen = seen
        return at
      }
    }
    if (
      bytes[at + 1] === QUOTE &&
      bytes[at + 2] === 0x76 &&
      bytes[at + 3] === 0x61 &&
      bytes[at + 4] === 0x6c &&
      bytes[at + 5] === 0x75 &&
      bytes[at + 6] === 0x65 &&
      bytes[at + 7] === QUOTE &&
      bytes[at + 8] === COLON &&
      bytes[at + 9] > SPACE_MAX
    ) {
      const after = skipPrescannedValue(bytes, at + 9, end, this.#words)
      if (after < 0) return this.#refuseJson(end, -1 - after)
      spans[RecordField.value * 2] = at + 9
      spans[RecordField.value * 2 + 1] = after
      seen |= 1 << RecordField.value
      at = after
    }
    this.seen = seen
    return at
  }

  /** Continues scanning from `at`, which is just after a field. */
  #findNext(at: number, end: number): number {
    const bytes = this.#bytes
    at = skipJsonSpace(bytes, at, end)
    if (at < end && bytes[at] === CLOSE_OBJECT) return at + 1
    if (at >= end || bytes[at] !== COMMA) return this.#refuseJson(end, at)
    return this.#findMore(skipJsonSpace(bytes, at + 1, end), end)
  }

  /** Scans the remaining fields. `at` must be the start of a field name. */
  #findMore(at: number, end: number): number {
    const bytes = this.#bytes
    const spans = this.#spans
    let seen = this.seen
    let plain = this.plain
    for (;;) {
      let field = at + 16 <= end ? fieldAt(bytes, at) : -1
      if (field >= 0 && bytes[at + NAME_BYTES[field]] === COLON) {
        at += NAME_BYTES[field] + 1
      } else {
        const name = at
        at = skipJsonName(bytes, at, end, this.#words)
        if (at < 0) return this.#refuseJson(end, -1 - at)
        field = this.#fieldOf(name, at, end, seen)
        if (field < 0) return -1
      }
      if (at < end && bytes[at] <= SPACE_MAX) at = skipJsonSpace(bytes, at, end)
      const valueStart = at
      spans[field * 2] = at
      plain &= ~(1 << field)
      const longStringEnd = prescanOf(bytes)?.skip(bytes, at, end, 0)
      if (longStringEnd !== undefined) {
        at = longStringEnd
        if (!bytes.subarray(valueStart, at).includes(BACKSLASH)) plain |= 1 << field
      } else if (at < end && bytes[at] === QUOTE) {
        at = skipUnescapedJsonText(bytes, at + 1, end, this.#words)
        if (at < end && bytes[at] === QUOTE) {
          at++
          plain |= 1 << field
        } else {
          at = skipJsonString(bytes, valueStart, end, this.#words)
        }
      } else {
        at = skipPrescannedValue(bytes, at, end, this.#words)
      }
      if (at < 0) return this.#refuseJson(end, -1 - at)
      spans[field * 2 + 1] = at
      seen |= 1 << field
      if (at < end && bytes[at] <= SPACE_MAX) at = skipJsonSpace(bytes, at, end)
      if (at < end && bytes[at] === CLOSE_OBJECT) {
        this.seen = seen
        this.plain = plain
        return at + 1
      }
      if (at >= end || bytes[at] !== COMMA) return this.#refuseJson(end, at)
      at++
      if (at < end && bytes[at] <= SPACE_MAX) at = skipJsonSpace(bytes, at, end)
    }
  }

  /**
   * Slow path for a field name that has escapes, is followed by a space, is near the end of the input, or is unknown.
   */
  #fieldOf(start: number, afterColon: number, inputEnd: number, seen: number): number {
    const end = skipJsonString(this.#bytes, start, afterColon, this.#words)
    const name = parseJsonStringSpan(this.#bytes, start, end)
    const field = findRecordField(name, this.namesTopic)
    if (field >= 0) return field
    if (
      BROKER_ASSIGNED_RECORD_FIELDS.has(name) &&
      ((seen & (1 << IGNORED_FIELD)) !== 0 || this.#isFetchedRecord(inputEnd))
    )
      return IGNORED_FIELD
    this.error = unknownFieldError(name)
    return -1
  }

  /** Returns true if the record has all the fields that the broker adds to a fetched record. */
  #isFetchedRecord(end: number): boolean {
    const fields = (this.#fetchedFields ??= new JsonPointerResolver(FETCHED_RECORD_POINTERS))
    fields.search(this.#bytes, this.#start, end, this.#words)
    return FETCHED_RECORD_POINTERS.every((_, i) => fields.startOf(i) >= 0)
  }

  #refuseJson(end: number, position: number): -1 {
    this.error = jsonSyntaxError(this.#bytes, this.#origin, end, position)
    return -1
  }

  /** Sets the error for a record that is not a JSON object. */
  #rejectNonObject(start: number, end: number): -1 {
    const after = skipPrescannedValue(this.#bytes, start, end, this.#words)
    if (after < 0) return this.#refuseJson(end, -1 - after)
    this.error = createBodyError('invalid', '', 'a record must be an object, such as {"value": 1}')
    return -1
  }
}

/** Returns the field whose quoted name starts at `at`, or -1. At least sixteen bytes must be readable. */
function fieldAt(bytes: Uint8Array, at: number): number {
  switch (bytes[at + 1]) {
    case 0x6b:
      return nameAt(bytes, at, bytes[at + 4] === QUOTE ? RecordField.key : RecordField.keyBase64)
    case 0x76:
      return nameAt(bytes, at, bytes[at + 6] === QUOTE ? RecordField.value : RecordField.valueBase64)
    case 0x74:
      if (bytes[at + 2] === 0x61) return nameAt(bytes, at, RecordField.tags)
      if (bytes[at + 2] === 0x74) return nameAt(bytes, at, RecordField.ttlMs)
      return nameAt(bytes, at, bytes[at + 2] === 0x69 ? RecordField.timestamp : RecordField.tombstone)
    case 0x68:
      return nameAt(bytes, at, RecordField.headers)
    case 0x69:
      return nameAt(bytes, at, RecordField.idempotencyKey)
    case 0x64:
      return nameAt(bytes, at, bytes[at + 4] === 0x61 ? RecordField.delayMs : RecordField.deliverAt)
    case 0x73:
      return nameAt(bytes, at, RecordField.scheduleId)
    default:
      return -1
  }
}

/** Returns `field` if its quoted name starts at `at`, and otherwise -1. */
function nameAt(bytes: Uint8Array, at: number, field: RecordFieldNumber): number {
  const from = field * NAME_SLOT_BYTES
  const nameBytes = NAME_BYTES[field]
  for (let i = 0; i < nameBytes; i++) if (bytes[at + i] !== NAMES[from + i]) return -1
  return field
}
