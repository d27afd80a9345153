// Parses an `application/x-ndjson` body as it arrives. Each line is one JSON value, or one record with `format=record`.
// JSON Pointers can select a key and a tag from each value: a string is used as is, a number as its source text, and a
// missing or null field as none. Blank lines are skipped.

import { limits } from '../../../core/base/index.ts'
import type { Codec } from '../../../core/ports/index.ts'
import {
  RecordAttribute,
  RecordFieldSpans,
  skipJsonSpace,
  skipJsonValue,
  skipUnescapedJsonText,
  validateSurrogatePairs,
} from '../../../core/record/index.ts'
import { ByteWriter } from '../json/byte-writer.ts'
import { JsonPointerResolver } from '../json/json-pointer.ts'
import { parseJsonStringSpan, decodeUtf8Span } from '../json/json-text.ts'
import { removeJsonLineBreaks } from '../json/line-breaks.ts'
import { createBodyError, type BodyValidationError, jsonSyntaxError } from '../problems/body-error.ts'
import { LineBodyParser } from './line-body-parser.ts'
import { JsonRecordParser } from './json-record-parser.ts'
import type { RecordParameters } from './record-parameters.ts'
import type { RecordSink } from './record-sink.ts'
import { TagListCache } from './tag-list-cache.ts'

const QUOTE = 0x22
const MINUS = 0x2d
const ZERO = 0x30
const NINE = 0x39
const SMALL_N = 0x6e
const CARRIAGE_RETURN = 0x0d
const NOT_ONE_VALUE_MESSAGE = 'each line must contain exactly one JSON value'
const NOT_UTF8 = createBodyError('malformed', '', 'the line is not valid UTF-8')

/** Parses NDJSON in which each line is a record (`format=record`). */
export class NdjsonRecordParser extends LineBodyParser {
  readonly #envelope = new JsonRecordParser()
  readonly #sink: RecordSink
  readonly #codec: Codec
  #bytes: Uint8Array = new Uint8Array(0)
  #words: Int32Array = new Int32Array(0)

  constructor(sink: RecordSink, codec: Codec) {
    super()
    this.#sink = sink
    this.#codec = codec
  }

  protected override setBuffer(bytes: Uint8Array, words: Int32Array): void {
    this.#bytes = bytes
    this.#words = words
  }

  protected override prevalidate(bytes: Uint8Array, start: number, end: number): boolean {
    const lines = bytes.subarray(start, end)
    this.#envelope.mayContainLineBreaks = lines.includes(CARRIAGE_RETURN)
    return this.#codec.isUtf8(lines)
  }

  protected override readLine(start: number, end: number, isSound: boolean): BodyValidationError | null {
    const bytes = this.#bytes
    const at = skipJsonSpace(bytes, start, end)
    if (at === end) return null
    if (!isSound && !this.#codec.isUtf8(bytes.subarray(start, end))) return NOT_UTF8
    this.#envelope.setInput(bytes, this.#words, start)
    const after = this.#envelope.read(at, end)
    if (after < 0) return this.#envelope.error
    if (skipJsonSpace(bytes, after, end) !== end) return createBodyError('malformed', '', NOT_ONE_VALUE_MESSAGE)
    const error = this.#envelope.emitTo(this.#sink, bytes, at, after)
    if (error === null) this.recordCount++
    return error
  }
}

export interface KeyAndTagJsonPointers {
  /** The parsed JSON Pointers that select the key and the tag, or null if not used. */
  key: JsonPointerPath | null
  tag: JsonPointerPath | null
}

export interface JsonPointerPath {
  readonly text: string
  readonly steps: readonly string[]
}

/**
 * Parses NDJSON in which each line is a record value. The request's key, tags, timestamp and headers apply to every
 * record.
 */
export class NdjsonValueParser extends LineBodyParser {
  readonly #record = new RecordFieldSpans()
  readonly #sink: RecordSink
  readonly #codec: Codec
  readonly #parameters: RecordParameters
  readonly #search: JsonPointerResolver | null
  readonly #keyPath: JsonPointerPath | null
  readonly #tagPath: JsonPointerPath | null
  readonly #tags = new TagListCache()
  readonly #scratch = new ByteWriter()
  #bytes: Uint8Array = new Uint8Array(0)
  #words: Int32Array = new Int32Array(0)
  #mayContainLineBreaks = false

  constructor(sink: RecordSink, codec: Codec, parameters: RecordParameters, pointers: KeyAndTagJsonPointers) {
    super()
    this.#sink = sink
    this.#codec = codec
    this.#parameters = parameters
    parameters.fill(this.#record)
    this.#keyPath = pointers.key
    this.#tagPath = pointers.tag
    const paths = [pointers.key?.steps, pointers.tag?.steps].filter((steps) => steps !== undefined)
    this.#search = paths.length === 0 ? null : new JsonPointerResolver(paths)
  }

  protected override setBuffer(bytes: Uint8Array, words: Int32Array): void {
    this.#bytes = bytes
    this.#words = words
  }

  protected override prevalidate(bytes: Uint8Array, start: number, end: number): boolean {
    const lines = bytes.subarray(start, end)
    this.#mayContainLineBreaks = lines.includes(CARRIAGE_RETURN)
    return this.#codec.isUtf8(lines)
  }

  protected override readLine(start: number, end: number, isSound: boolean): BodyValidationError | null {
    const bytes = this.#bytes
    const at = skipJsonSpace(bytes, start, end)
    if (at === end) return null
    if (!isSound && !this.#codec.isUtf8(bytes.subarray(start, end))) return NOT_UTF8
    const search = this.#search
    const after =
      search === null ? skipJsonValue(bytes, at, end, this.#words) : search.search(bytes, at, end, this.#words)
    if (after < 0) return jsonSyntaxError(bytes, start, end, -1 - after)
    if (after !== end && skipJsonSpace(bytes, after, end) !== end)
      return createBodyError('malformed', '', NOT_ONE_VALUE_MESSAGE)
    const record = this.#record
    this.#scratch.length = 0
    if (search !== null) this.#parameters.fill(record)
    record.attributes = RecordAttribute.json
    record.value = bytes
    record.valueStart = at
    record.valueEnd = after
    if (search !== null) {
      const error = this.#extractKeyAndTag(search)
      if (error !== null) return error
    }
    if (this.#mayContainLineBreaks) removeJsonLineBreaks(record, this.#scratch)
    this.#sink.add(record, bytes, at, after)
    this.recordCount++
    return null
  }

  /** Sets the record's key and tag from the selected fields. An error reports the pointer given in the request. */
  #extractKeyAndTag(search: JsonPointerResolver): BodyValidationError | null {
    const keyPath = this.#keyPath
    if (keyPath !== null) {
      const error = this.#takeKey(search.startOf(0), search.endOf(0))
      if (error !== null) return createBodyError('invalid', keyPath.text, error)
    }
    const tagPath = this.#tagPath
    if (tagPath === null) return null
    const pointer = keyPath === null ? 0 : 1
    const error = this.#takeTag(search.startOf(pointer), search.endOf(pointer))
    return error === null ? null : createBodyError('invalid', tagPath.text, error)
  }

  /**
   * Sets the record's key, and returns an error message or null. A key with escapes is decoded into a scratch buffer,
   * and others are not copied.
   */
  #takeKey(start: number, end: number): string | null {
    const bytes = this.#bytes
    if (start < 0 || bytes[start] === SMALL_N) return null
    const record = this.#record
    record.key = bytes
    record.keyStart = start
    record.keyEnd = end
    if (bytes[start] === QUOTE) {
      record.keyStart = start + 1
      record.keyEnd = end - 1
      if (skipUnescapedJsonText(bytes, start + 1, end, this.#words) !== end - 1) {
        const key = parseJsonStringSpan(bytes, start, end)
        const error = validateSurrogatePairs(key)
        if (error !== null) return error
        record.keyStart = this.#scratch.length
        this.#scratch.text(key)
        record.key = this.#scratch.bytes
        record.keyEnd = this.#scratch.length
      }
    } else if (!isNumberAt(bytes, start)) {
      return 'the key must be a string or a number'
    }
    if (record.keyEnd - record.keyStart <= limits.KEY_BYTES_MAX) return null
    return `the key exceeds the limit of ${limits.KEY_BYTES_MAX} bytes`
  }

  #takeTag(start: number, end: number): string | null {
    const bytes = this.#bytes
    if (start < 0 || bytes[start] === SMALL_N) return null
    let tag: string
    if (bytes[start] === QUOTE) tag = parseJsonStringSpan(bytes, start, end)
    else if (isNumberAt(bytes, start)) tag = decodeUtf8Span(bytes, start, end)
    else return 'the tag must be a string or a number'
    if (tag === '') return null
    const tags = this.#tags.of(tag)
    if (typeof tags === 'string') return tags
    this.#record.tags = tags
    return null
  }
}

function isNumberAt(bytes: Uint8Array, at: number): boolean {
  const byte = bytes[at]
  return byte === MINUS || (byte >= ZERO && byte <= NINE)
}
