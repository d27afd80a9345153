// Parses an `application/json` produce body: `{"records": […]}`, an array of records, or one record. Each record goes
// to the sink as soon as it is parsed, so the sink may have received records before an error. A caller that needs
// atomicity must discard them.

import type { Codec } from '../../../core/foundation/ports/index.ts'
import {
  createInt32ViewForJsonScan,
  skipJsonSpace,
  skipJsonString,
  skipJsonValue,
} from '../../../core/storage/record/index.ts'
import { jsonStringEquals, parseJsonStringSpan } from '../json/json-text.ts'
import { asPlainUint8Array } from '../json/plain-bytes.ts'
import { createBodyError, type BodyValidationError, jsonSyntaxError } from '../problems/body-error.ts'
import { JsonRecordParser } from './json-record-parser.ts'
import type { RecordSink } from './record-sink.ts'
import { transcodeToUtf8ByBom } from './utf8-transcoder.ts'

const QUOTE = 0x22
const COMMA = 0x2c
const COLON = 0x3a
const OPEN_ARRAY = 0x5b
const CLOSE_ARRAY = 0x5d
const OPEN_OBJECT = 0x7b
const CLOSE_OBJECT = 0x7d

/**
 * The record parser of the previous body, or null while it is in use. Creating one allocates more than all the rest of
 * parsing a small body.
 */
let idleParser: JsonRecordParser | null = null

/** Passes every record in the body to `sink`. Returns the first error, or null on success. */
export function readJsonBody(body: Uint8Array, sink: RecordSink, codec: Codec): BodyValidationError | null {
  const bytes = transcodeToUtf8ByBom(asPlainUint8Array(body))
  if (!codec.isUtf8(bytes)) return createBodyError('malformed', '', 'the body is not valid UTF-8')
  const parser = idleParser ?? new JsonRecordParser()
  idleParser = null
  const error = new JsonBodyParser(bytes, sink, parser).read()
  parser.reset()
  idleParser = parser
  return error
}

/** A single-pass parser for one body. The scanner returns a negative position to indicate where the JSON is invalid. */
class JsonBodyParser {
  readonly #bytes: Uint8Array
  readonly #words: Int32Array
  readonly #sink: RecordSink
  readonly #envelope: JsonRecordParser

  constructor(bytes: Uint8Array, sink: RecordSink, envelope: JsonRecordParser) {
    this.#envelope = envelope
    this.#bytes = bytes
    this.#words = createInt32ViewForJsonScan(bytes)
    this.#sink = sink
    this.#envelope.setInput(bytes, this.#words)
    this.#envelope.mayContainLineBreaks = bytes.includes(0x0a) || bytes.includes(0x0d)
  }

  read(): BodyValidationError | null {
    const bytes = this.#bytes
    const at = skipJsonSpace(bytes, 0, bytes.length)
    if (at === bytes.length) return createBodyError('malformed', '', 'the body is empty')
    if (bytes[at] === OPEN_ARRAY) return this.#readArray(at, '')
    if (bytes[at] !== OPEN_OBJECT) return this.#scalarError(at)
    const records = this.#recordsAt(at)
    return records < 0 ? this.#readOne(at) : this.#readEnveloped(records)
  }

  /**
   * Returns the position of the first field's value if the field is named `records`. Otherwise returns -1, and the
   * object is a single record.
   */
  #recordsAt(at: number): number {
    const bytes = this.#bytes
    const end = bytes.length
    at = skipJsonSpace(bytes, at + 1, end)
    if (at === end || bytes[at] !== QUOTE) return -1
    const nameEnd = skipJsonString(bytes, at, end, this.#words)
    if (nameEnd < 0 || !jsonStringEquals(bytes, at, nameEnd, 'records')) return -1
    at = skipJsonSpace(bytes, nameEnd, end)
    if (at === end || bytes[at] !== COLON) return -1
    return skipJsonSpace(bytes, at + 1, end)
  }

  /** Parses a body that consists of a single record. */
  #readOne(at: number): BodyValidationError | null {
    const after = this.#envelope.read(at, this.#bytes.length)
    if (after < 0) return this.#envelope.error
    return this.#envelope.emitTo(this.#sink, this.#bytes, at, after) ?? this.#validateEnd(after)
  }

  /** Parses a `{"records": …}` body. `at` is the start of the field's value. */
  #readEnveloped(at: number): BodyValidationError | null {
    const bytes = this.#bytes
    const end = bytes.length
    if (at < end && bytes[at] !== OPEN_ARRAY) {
      const after = skipJsonValue(bytes, at, end, this.#words)
      if (after < 0) return jsonSyntaxError(bytes, 0, end, -1 - after)
      return createBodyError('invalid', '/records', 'must be an array')
    }
    return this.#readArray(at, '/records')
  }

  /**
   * Parses the array of records whose opening bracket is at `at`. `prefix` is its JSON Pointer, which is empty for a
   * top-level array.
   */
  #readArray(at: number, prefix: string): BodyValidationError | null {
    const bytes = this.#bytes
    const end = bytes.length
    const envelope = this.#envelope
    let count = 0
    at = skipJsonSpace(bytes, at + 1, end)
    if (at < end && bytes[at] === CLOSE_ARRAY) return this.#validateAfterArray(at + 1, prefix, 0)
    for (;;) {
      const after = envelope.read(at, end)
      if (after < 0) return this.#recordError(envelope.error!, prefix, count)
      const error = envelope.emitTo(this.#sink, bytes, at, after)
      if (error !== null) return this.#recordError(error, prefix, count)
      count++
      at = skipJsonSpace(bytes, after, end)
      if (at === end) return jsonSyntaxError(bytes, 0, end, end, count)
      if (bytes[at] === CLOSE_ARRAY) return this.#validateAfterArray(at + 1, prefix, count)
      if (bytes[at] !== COMMA) return jsonSyntaxError(bytes, 0, end, at, count)
      at = skipJsonSpace(bytes, at + 1, end)
    }
  }

  /** Validates the text after the array, which must end the body or the enclosing object. */
  #validateAfterArray(at: number, prefix: string, count: number): BodyValidationError | null {
    if (prefix === '') return this.#validateEnd(at, count)
    const bytes = this.#bytes
    const end = bytes.length
    at = skipJsonSpace(bytes, at, end)
    if (at < end && bytes[at] === CLOSE_OBJECT) return this.#validateEnd(at + 1, count)
    if (at === end || bytes[at] !== COMMA) return jsonSyntaxError(bytes, 0, end, at, count)
    at = skipJsonSpace(bytes, at + 1, end)
    if (at === end || bytes[at] !== QUOTE) return jsonSyntaxError(bytes, 0, end, at, count)
    const nameEnd = skipJsonString(bytes, at, end, this.#words)
    if (nameEnd < 0) return jsonSyntaxError(bytes, 0, end, -1 - nameEnd, count)
    const name = parseJsonStringSpan(bytes, at, nameEnd)
    const message =
      name === 'records'
        ? 'the records field appears twice'
        : 'unknown field: only "records" is allowed at the top level'
    return createBodyError('invalid', `/${name}`, message, count)
  }

  /** Validates that only whitespace remains. */
  #validateEnd(at: number, count = 1): BodyValidationError | null {
    const end = this.#bytes.length
    at = skipJsonSpace(this.#bytes, at, end)
    return at === end ? null : jsonSyntaxError(this.#bytes, 0, end, at, count)
  }

  /** Adds the record index to a record's error, and makes its pointer relative to the body's root. */
  #recordError(error: BodyValidationError, prefix: string, count: number): BodyValidationError {
    if (error.code === 'malformed') return { ...error, record: count }
    return { ...error, pointer: `${prefix}/${count}${error.pointer}`, record: count }
  }

  /** Returns the error for a body that is neither an object nor an array. */
  #scalarError(at: number): BodyValidationError {
    const bytes = this.#bytes
    const after = skipJsonValue(bytes, at, bytes.length, this.#words)
    if (after < 0) return jsonSyntaxError(bytes, 0, bytes.length, -1 - after)
    return (
      this.#validateEnd(after, 0) ??
      createBodyError(
        'invalid',
        '',
        'the body must be {"records": […]}, an array of records, or one record such as {"value": 1}',
      )
    )
  }
}
