// Converts JSON values into records. JSON Pointers can select a key and a tag from each value. A string is used as is,
// and a number is used as its source text. If the field is missing or null, the record gets no key or tag from it.

import { limits } from '../../../core/foundation/base/index.ts'
import {
  createInt32ViewForJsonScan,
  RecordAttribute,
  RecordFieldSpans,
  skipUnescapedJsonText,
  validateSurrogatePairs,
} from '../../../core/storage/record/index.ts'
import { ByteWriter } from '../json/byte-writer.ts'
import { JsonPointerResolver } from '../json/json-pointer.ts'
import { parseJsonStringSpan, decodeUtf8Span } from '../json/json-text.ts'
import { removeJsonLineBreaks } from '../json/line-breaks.ts'
import { createBodyError, type BodyValidationError } from '../problems/body-error.ts'
import type { BodyReport } from '../body-report.ts'
import type { ProduceRecordTemplate } from './produce-record-template.ts'
import type { RecordSink } from './record-sink.ts'
import { TagListCache } from './tag-list-cache.ts'
import { skipPrescannedValue } from '../json/prescan.ts'

const QUOTE = 0x22
const MINUS = 0x2d
const ZERO = 0x30
const NINE = 0x39
const SMALL_N = 0x6e
const NO_BYTES = new Uint8Array(0)
const NO_WORDS = new Int32Array(0)

export interface KeyAndTagJsonPointers {
  /** The parsed JSON Pointers that select the key and the tag, or null if not used. */
  key: JsonPointerPath | null
  tag: JsonPointerPath | null
  /** Receives the number of values in which a pointer selects nothing. Each new reader resets the counts. */
  report?: BodyReport | null
  /** If set, a field that cannot be a key or tag is passed to this function and ignored, instead of being an error. */
  onInvalid?: (field: 'key' | 'tag', reason: string) => void
}

export interface JsonPointerPath {
  readonly text: string
  readonly steps: readonly string[]
}

/** Reads values from one buffer at a time. The request's key, tags, timestamp and headers apply to every record. */
export class JsonValueReader implements RecordSink {
  /** The caller may set this to false if the input has no line breaks, to skip scanning for them. */
  mayContainLineBreaks = true
  readonly #record = new RecordFieldSpans()
  readonly #sink: RecordSink
  readonly #parameters: ProduceRecordTemplate
  readonly #search: JsonPointerResolver | null
  readonly #keyPath: JsonPointerPath | null
  readonly #tagPath: JsonPointerPath | null
  readonly #report: BodyReport | null
  readonly #onInvalid: KeyAndTagJsonPointers['onInvalid']
  #tags: TagListCache | null = null
  readonly #scratch = new ByteWriter(0)
  #bytes: Uint8Array = NO_BYTES
  #words: Int32Array = NO_WORDS

  constructor(
    sink: RecordSink,
    parameters: ProduceRecordTemplate,
    { key, tag, report = null, onInvalid }: KeyAndTagJsonPointers,
  ) {
    this.#onInvalid = onInvalid
    this.#report = report
    if (report !== null) report.missingKeyCount = report.missingTagCount = 0
    this.#sink = sink
    this.#parameters = parameters
    parameters.fill(this.#record)
    this.#keyPath = key
    this.#tagPath = tag
    this.#search =
      key === null && tag === null
        ? null
        : new JsonPointerResolver([key?.steps, tag?.steps].filter((steps) => steps !== undefined))
  }

  /** Sets the input. `words` is a 32-bit view of `bytes`. */
  setInput(bytes: Uint8Array, words: Int32Array): void {
    this.#bytes = bytes
    this.#words = words
  }

  /** Checks the syntax of the value at `at`. Returns the position after it, or a negative error position. */
  scan(at: number, end: number): number {
    const search = this.#search
    return search === null
      ? skipPrescannedValue(this.#bytes, at, end, this.#words)
      : search.search(this.#bytes, at, end, this.#words)
  }

  /** Passes the value that was scanned last to the sink. Returns an error if its key or tag is invalid. */
  emit(at: number, after: number): BodyValidationError | null {
    const search = this.#search
    const record = this.#record
    this.#scratch.length = 0
    if (search !== null) this.#parameters.fill(record)
    record.attributes = RecordAttribute.json
    record.value = this.#bytes
    record.valueStart = at
    record.valueEnd = after
    if (search !== null) {
      const error = this.#extractKeyAndTag(search)
      if (error !== null) return error
    }
    if (this.mayContainLineBreaks) removeJsonLineBreaks(record, this.#scratch)
    this.#sink.add(record, this.#bytes, at, after)
    return null
  }

  /** Applies the pointers to a record from another parser, and passes it to the sink. Requires `onInvalid`. */
  add(given: RecordFieldSpans, source: Uint8Array, start: number, end: number): void {
    const search = this.#search
    if (search === null || (given.attributes & RecordAttribute.json) === 0)
      return this.#sink.add(given, source, start, end)
    Object.assign(this.#record, given)
    this.#scratch.length = 0
    this.setInput(given.value, createInt32ViewForJsonScan(given.value))
    this.scan(given.valueStart, given.valueEnd)
    this.#extractKeyAndTag(search)
    this.#sink.add(this.#record, source, start, end)
  }

  /** Sets the record's key and tag from the selected fields. An error reports the pointer given in the request. */
  #extractKeyAndTag(search: JsonPointerResolver): BodyValidationError | null {
    const keyPath = this.#keyPath
    if (keyPath !== null) {
      const record = this.#record
      const { key, keyStart, keyEnd } = record
      const error = this.#takeKey(search.startOf(0), search.endOf(0))
      if (error !== null) {
        if (this.#onInvalid === undefined) return createBodyError('invalid', keyPath.text, error)
        this.#onInvalid('key', error)
        Object.assign(record, { key, keyStart, keyEnd })
      } else if (this.#report !== null && record.keyStart < 0) this.#report.missingKeyCount++
    }
    const tagPath = this.#tagPath
    if (tagPath === null) return null
    const pointer = keyPath === null ? 0 : 1
    const error = this.#takeTag(search.startOf(pointer), search.endOf(pointer))
    if (error !== null) {
      if (this.#onInvalid === undefined) return createBodyError('invalid', tagPath.text, error)
      this.#onInvalid('tag', error)
    } else if (this.#report !== null && this.#record.tags.length === 0) this.#report.missingTagCount++
    return null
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
    const tags = (this.#tags ??= new TagListCache()).of(tag)
    if (typeof tags === 'string') return tags
    this.#record.tags = tags
    return null
  }
}

function isNumberAt(bytes: Uint8Array, at: number): boolean {
  const byte = bytes[at]
  return byte === MINUS || (byte >= ZERO && byte <= NINE)
}
