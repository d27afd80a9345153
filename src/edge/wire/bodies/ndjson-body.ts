// Parses an `application/x-ndjson` body as it arrives. Each line is one JSON value, or one record with `format=record`.
// Blank lines are skipped.

import type { Codec } from '../../../core/foundation/ports/index.ts'
import { isJson, skipJsonSpace } from '../../../core/storage/record/index.ts'
import { createBodyError, type BodyValidationError, jsonSyntaxError } from '../problems/body-error.ts'
import { LineBodyParser } from './line-body-parser.ts'
import { JsonRecordParser } from './json-record-parser.ts'
import { JsonValueReader, type KeyAndTagJsonPointers } from './json-value-reader.ts'
import type { ProduceRecordTemplate } from './produce-record-template.ts'
import type { RecordSink } from './record-sink.ts'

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

  protected override isOneLine(bytes: Uint8Array): boolean {
    return isJson(bytes, 0, bytes.length)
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

/** Parses NDJSON in which each line is a record value. */
export class NdjsonValueParser extends LineBodyParser {
  readonly #values: JsonValueReader
  readonly #codec: Codec
  #bytes: Uint8Array = new Uint8Array(0)

  constructor(sink: RecordSink, codec: Codec, parameters: ProduceRecordTemplate, pointers: KeyAndTagJsonPointers) {
    super()
    this.#values = new JsonValueReader(sink, parameters, pointers)
    this.#codec = codec
  }

  protected override setBuffer(bytes: Uint8Array, words: Int32Array): void {
    this.#bytes = bytes
    this.#values.setInput(bytes, words)
  }

  protected override prevalidate(bytes: Uint8Array, start: number, end: number): boolean {
    const lines = bytes.subarray(start, end)
    this.#values.mayContainLineBreaks = lines.includes(CARRIAGE_RETURN)
    return this.#codec.isUtf8(lines)
  }

  protected override isOneLine(bytes: Uint8Array): boolean {
    return isJson(bytes, 0, bytes.length)
  }

  protected override readLine(start: number, end: number, isSound: boolean): BodyValidationError | null {
    const bytes = this.#bytes
    const at = skipJsonSpace(bytes, start, end)
    if (at === end) return null
    if (!isSound && !this.#codec.isUtf8(bytes.subarray(start, end))) return NOT_UTF8
    const after = this.#values.scan(at, end)
    if (after < 0) return jsonSyntaxError(bytes, start, end, -1 - after)
    if (after !== end && skipJsonSpace(bytes, after, end) !== end)
      return createBodyError('malformed', '', NOT_ONE_VALUE_MESSAGE)
    const error = this.#values.emit(at, after)
    if (error === null) this.recordCount++
    return error
  }
}
