// Parses a JSON body that contains application data without a record envelope (`format=value`). Either the entire body
// becomes one record value, or one array in the body is split into a record per element.

import type { Codec } from '../../../core/foundation/ports/index.ts'
import { createInt32ViewForJsonScan, skipJsonSpace } from '../../../core/storage/record/index.ts'
import { JsonPointerResolver } from '../json/json-pointer.ts'
import { asPlainUint8Array } from '../json/plain-bytes.ts'
import { type BodyValidationError, createBodyError, jsonSyntaxError } from '../problems/body-error.ts'
import { type JsonPointerPath, JsonValueReader, type KeyAndTagJsonPointers } from './json-value-reader.ts'
import type { ProduceRecordTemplate } from './produce-record-template.ts'
import type { RecordSink } from './record-sink.ts'
import { transcodeToUtf8ByBom } from './utf8-transcoder.ts'
import { skipPrescannedValue } from '../json/prescan.ts'

const COMMA = 0x2c
const OPEN_ARRAY = 0x5b
const CLOSE_ARRAY = 0x5d

export interface JsonValueBodyOptions {
  readonly parameters: ProduceRecordTemplate
  /** The pointers that select the key and the tag, relative to each record value. */
  readonly pointers: KeyAndTagJsonPointers
  /** The array whose elements become the records, or null to store the body as one record. */
  readonly splitPointer: JsonPointerPath | null
}

/** Passes the records in the body to `sink`. Returns the first error, or null on success. */
export function readJsonValueBody(
  body: Uint8Array,
  { parameters, pointers, splitPointer }: JsonValueBodyOptions,
  sink: RecordSink,
  codec: Codec,
): BodyValidationError | null {
  const bytes = transcodeToUtf8ByBom(asPlainUint8Array(body))
  const end = bytes.length
  if (!codec.isUtf8(bytes)) return createBodyError('malformed', '', 'the body is not valid UTF-8')
  const start = skipJsonSpace(bytes, 0, end)
  if (start === end) return createBodyError('malformed', '', 'the body is empty')
  const words = createInt32ViewForJsonScan(bytes)
  const values = new JsonValueReader(sink, parameters, pointers)
  values.setInput(bytes, words)
  values.mayContainLineBreaks = bytes.includes(0x0a) || bytes.includes(0x0d)
  if (splitPointer === null) {
    const after = values.scan(start, end)
    return validateEnd(bytes, after) ?? values.emit(start, after)
  }
  if (splitPointer.steps.length === 0 && bytes[start] === OPEN_ARRAY) {
    // A top-level array needs no search, so its syntax is checked while its elements are read.
    const after = readElements(bytes, start, values, splitPointer)
    if (typeof after === 'number' && after >= 0) return validateEnd(bytes, after)
    const syntaxError = validateEnd(bytes, skipPrescannedValue(bytes, start, end, words))
    return syntaxError ?? (typeof after === 'number' ? validateEnd(bytes, after) : after)
  }
  const array = new JsonPointerResolver([splitPointer.steps])
  const error = validateEnd(bytes, array.search(bytes, start, end, words))
  if (error !== null) return error
  if (bytes[array.startOf(0)] !== OPEN_ARRAY) return notAnArrayError(splitPointer)
  const after = readElements(bytes, array.startOf(0), values, splitPointer)
  return typeof after === 'number' ? null : after
}

/** Splits an array into records in steps. `readJsonValueBody` must have accepted the body with the same options. */
export class JsonArrayParser {
  /** The sink may set this to stop parsing after the current record. */
  isPaused = false
  recordCount = 0
  readonly lineCount = null
  readonly longLine = null
  readonly bufferedBytes = 0
  readonly incompleteBytes = 0
  readonly #values: JsonValueReader
  readonly #splitPointer: JsonPointerPath
  #bytes: Uint8Array = new Uint8Array(0)
  /** The position of the bracket or comma that precedes the next element. */
  #at = 0

  constructor({ parameters, pointers, splitPointer }: JsonValueBodyOptions, sink: RecordSink) {
    this.#values = new JsonValueReader(sink, parameters, pointers)
    this.#splitPointer = splitPointer!
  }

  /** Starts to parse the entire body. */
  push(body: Uint8Array): null {
    const bytes = transcodeToUtf8ByBom(asPlainUint8Array(body))
    const words = createInt32ViewForJsonScan(bytes)
    this.#bytes = bytes
    this.#values.setInput(bytes, words)
    this.#at = skipJsonSpace(bytes, 0, bytes.length)
    if (this.#splitPointer.steps.length > 0) {
      const array = new JsonPointerResolver([this.#splitPointer.steps])
      array.search(bytes, this.#at, bytes.length, words)
      this.#at = array.startOf(0)
    }
    return this.resume()
  }

  resume(): null {
    const bytes = this.#bytes
    for (this.isPaused = false; !this.isPaused && bytes[this.#at] !== CLOSE_ARRAY; this.recordCount++) {
      const start = skipJsonSpace(bytes, this.#at + 1, bytes.length)
      if (bytes[start] === CLOSE_ARRAY) break
      const after = this.#values.scan(start, bytes.length)
      this.#values.emit(start, after)
      this.#at = skipJsonSpace(bytes, after, bytes.length)
    }
    return null
  }

  end(): null {
    return null
  }
}

/**
 * Passes each element of the array at `start` to `values`. Returns the position after the array, a negative position
 * for a syntax error, or the error of an invalid element.
 */
function readElements(
  bytes: Uint8Array,
  start: number,
  values: JsonValueReader,
  { text }: JsonPointerPath,
): number | BodyValidationError {
  const end = bytes.length
  let at = skipJsonSpace(bytes, start + 1, end)
  if (bytes[at] === CLOSE_ARRAY) return at + 1
  for (let index = 0; ; index++) {
    const after = values.scan(at, end)
    if (after < 0) return after
    const invalid = values.emit(at, after)
    if (invalid !== null) return { ...invalid, pointer: `${text}/${index}${invalid.pointer}`, record: index }
    at = skipJsonSpace(bytes, after, end)
    if (bytes[at] === CLOSE_ARRAY) return at + 1
    if (bytes[at] !== COMMA) return -1 - at
    at = skipJsonSpace(bytes, at + 1, end)
  }
}

/** Validates that a scan succeeded and that only whitespace follows. `after` is the result of the scan. */
function validateEnd(bytes: Uint8Array, after: number): BodyValidationError | null {
  if (after < 0) return jsonSyntaxError(bytes, 0, bytes.length, -1 - after)
  const at = skipJsonSpace(bytes, after, bytes.length)
  if (at === bytes.length) return null
  const error = jsonSyntaxError(bytes, 0, bytes.length, at)
  return { ...error, message: `${error.message}. If each line is one JSON value, add split=lines.` }
}

function notAnArrayError({ text }: JsonPointerPath): BodyValidationError {
  const message =
    text === ''
      ? 'the body must be an array to be split. To split a nested array, set splitPointer.'
      : 'splitPointer must select an array'
  return createBodyError('invalid', text, message)
}
