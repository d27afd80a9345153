// Parses produce bodies with a non-JSON content type, as one value or as one value per line (`split=lines`). `curl -d`
// labels every body as a form, so a form body that is a JSON object or array is treated as JSON.

import type { Codec } from '../../../core/foundation/ports/index.ts'
import {
  createInt32ViewForJsonScan,
  RecordAttribute,
  RecordFieldSpans,
  skipJsonSpace,
} from '../../../core/storage/record/index.ts'
import { ByteWriter } from '../json/byte-writer.ts'
import { JsonPointerResolver } from '../json/json-pointer.ts'
import { removeJsonLineBreaks } from '../json/line-breaks.ts'
import { asPlainUint8Array } from '../json/plain-bytes.ts'
import { createBodyError, type BodyValidationError } from '../problems/body-error.ts'
import { LineBodyParser } from './line-body-parser.ts'
import type { ProduceRecordTemplate } from './produce-record-template.ts'
import type { RecordSink } from './record-sink.ts'
import { transcodeToUtf8ByBom } from './utf8-transcoder.ts'

const NO_BYTES = new Uint8Array(0)
/** The record that `readRawBody` passes to its sink, which must not keep it. */
const rawRecord = new RecordFieldSpans()

const OPEN_ARRAY = 0x5b
const OPEN_OBJECT = 0x7b
/** The field that `readFormBody` looks for. */
export const RECORDS_POINTER: readonly string[] = ['records']

/** Stores the entire body, unchanged, as the value of one record. */
export function readRawBody(
  body: Uint8Array,
  parameters: ProduceRecordTemplate,
  sink: RecordSink,
): BodyValidationError | null {
  if (parameters.isTombstone && body.length > 0) {
    return createBodyError('invalid', '/tombstone', 'a tombstone has no value, so the body must be empty')
  }
  const bytes = asPlainUint8Array(body)
  const record = rawRecord
  record.clear()
  parameters.fill(record)
  record.value = bytes
  record.valueEnd = bytes.length
  sink.add(record, bytes, 0, bytes.length)
  record.value = NO_BYTES
  return null
}

/**
 * Parses a form body, as sent by `curl -d`. `as` reports how it was interpreted, for the response. A `{"records": […]}`
 * envelope is rejected, because its sender did not intend it to be stored as one value.
 */
export function readFormBody(
  body: Uint8Array,
  parameters: ProduceRecordTemplate,
  sink: RecordSink,
  codec: Codec,
): BodyValidationError | { as: 'raw' | 'json' } {
  const bytes = transcodeToUtf8ByBom(asPlainUint8Array(body))
  const at = skipJsonSpace(bytes, 0, bytes.length)
  const first = at < bytes.length ? bytes[at] : 0
  const isJsonLike = (first === OPEN_OBJECT || first === OPEN_ARRAY) && !parameters.isTombstone
  const words = createInt32ViewForJsonScan(bytes)
  const search = new JsonPointerResolver([RECORDS_POINTER])
  const after = isJsonLike && codec.isUtf8(bytes) ? search.search(bytes, at, bytes.length, words) : -1
  if (after < 0 || skipJsonSpace(bytes, after, bytes.length) < bytes.length) {
    return readRawBody(body, parameters, sink) ?? { as: 'raw' }
  }

  if (first === OPEN_OBJECT && search.startOf(0) >= 0 && bytes[search.startOf(0)] === OPEN_ARRAY) {
    const line = `curl --json '{"records": […]}'`
    return createBodyError(
      'unsupported-media',
      '/records',
      `a JSON body with a "records" array requires Content-Type: application/json. Use ${line} instead of curl -d.`,
    )
  }
  const record = new RecordFieldSpans()
  parameters.fill(record)
  record.attributes = RecordAttribute.json
  record.value = bytes
  record.valueStart = at
  record.valueEnd = after
  removeJsonLineBreaks(record, new ByteWriter())
  sink.add(record, bytes, 0, bytes.length)
  return { as: 'json' }
}

/** Parses a body in which each line is a raw record value. Empty lines are skipped. */
export class RawLineParser extends LineBodyParser {
  readonly #record = new RecordFieldSpans()
  readonly #sink: RecordSink

  constructor(sink: RecordSink, parameters: ProduceRecordTemplate) {
    super()
    this.#sink = sink
    parameters.fill(this.#record)
  }

  protected override setBuffer(bytes: Uint8Array): void {
    this.#record.value = bytes
  }

  protected override prevalidate(): boolean {
    return true
  }

  protected override readLine(start: number, end: number): null {
    if (start === end) return null
    const record = this.#record
    record.valueStart = start
    record.valueEnd = end
    this.#sink.add(record, record.value, start, end)
    this.recordCount++
    return null
  }
}
