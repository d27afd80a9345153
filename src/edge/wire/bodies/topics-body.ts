// Parses the body of a single-request transaction: `{"records": [{"topic": …, "value": …}, …], "offsets": {…}}`.
// Records have the usual fields, plus a topic and an optional partition.

import type { Codec } from '../../../core/foundation/ports/index.ts'
import {
  createInt32ViewForJsonScan,
  type RecordFieldSpans,
  skipJsonSpace,
  skipJsonString,
} from '../../../core/storage/record/index.ts'
import { parseJsonStringSpan } from '../json/json-text.ts'
import { asPlainUint8Array } from '../json/plain-bytes.ts'
import { createBodyError, type BodyValidationError, jsonSyntaxError } from '../problems/body-error.ts'
import { JsonRecordParser } from './json-record-parser.ts'
import { transcodeToUtf8ByBom } from './utf8-transcoder.ts'
import { skipPrescannedValue } from '../json/prescan.ts'

const COMMA = 0x2c
const COLON = 0x3a
const QUOTE = 0x22
const OPEN_ARRAY = 0x5b
const CLOSE_ARRAY = 0x5d
const SMALL_N = 0x6e
const OPEN_OBJECT = 0x7b
const CLOSE_OBJECT = 0x7d

/** Receives one record. Its spans are valid only during the call. */
export type TopicRecordCallback = (
  topic: string,
  partition: number | null,
  record: RecordFieldSpans,
  source: Uint8Array,
) => void

/** A syntax-checked multi-topic body and the positions of its fields. */
export interface MultiTopicBody {
  readonly bytes: Uint8Array
  readonly words: Int32Array
  readonly recordsAt: number
  /** The unvalidated JSON of the `offsets` field, or null if it is absent. */
  readonly offsets: Uint8Array | null
}

/** Checks the body's JSON syntax and locates its top-level fields. Does not validate the records. */
export function scanMultiTopicBody(body: Uint8Array, codec: Codec): MultiTopicBody | BodyValidationError {
  const bytes = transcodeToUtf8ByBom(asPlainUint8Array(body))
  if (!codec.isUtf8(bytes)) return createBodyError('malformed', '', 'the body is not valid UTF-8')
  const words = createInt32ViewForJsonScan(bytes)
  const end = bytes.length
  const malformed = (position: number): BodyValidationError => jsonSyntaxError(bytes, 0, end, position)
  let at = skipJsonSpace(bytes, 0, end)
  if (at === end) return createBodyError('malformed', '', 'the body is empty')
  if (bytes[at] !== OPEN_OBJECT)
    return createBodyError('invalid', '', 'the body must be an object of the form {"records": […]}')
  if (bytes[skipJsonSpace(bytes, at + 1, end)] === CLOSE_OBJECT)
    return createBodyError('invalid', '/records', 'is required')
  let recordsAt = -1
  let offsets: Uint8Array | null = null
  do {
    at = skipJsonSpace(bytes, at + 1, end)
    if (at === end || bytes[at] !== QUOTE) return malformed(at)
    const nameAt = at
    at = skipJsonString(bytes, at, end, words)
    if (at < 0) return malformed(-1 - at)
    const name = parseJsonStringSpan(bytes, nameAt, at)
    at = skipJsonSpace(bytes, at, end)
    if (at === end || bytes[at] !== COLON) return malformed(at)
    at = skipJsonSpace(bytes, at + 1, end)
    const valueAt = at
    at = skipPrescannedValue(bytes, at, end, words)
    if (at < 0) return malformed(-1 - at)
    if (name === 'records') recordsAt = valueAt
    else if (name === 'offsets') offsets = bytes[valueAt] === SMALL_N ? null : bytes.subarray(valueAt, at)
    else
      return createBodyError(
        'invalid',
        `/${name}`,
        'unknown field: only "records" and "offsets" are allowed at the top level',
      )
    at = skipJsonSpace(bytes, at, end)
  } while (at < end && bytes[at] === COMMA)
  if (at === end || bytes[at] !== CLOSE_OBJECT) return malformed(at)
  at = skipJsonSpace(bytes, at + 1, end)
  if (at < end) return malformed(at)
  if (recordsAt < 0) return createBodyError('invalid', '/records', 'is required')
  if (bytes[recordsAt] !== OPEN_ARRAY) return createBodyError('invalid', '/records', 'must be an array')
  return { bytes, words, recordsAt, offsets }
}

/** Passes each record to `take`. Returns the error of the first invalid record, or null. */
export function readMultiTopicRecords(
  { bytes, words, recordsAt }: MultiTopicBody,
  take: TopicRecordCallback,
): BodyValidationError | null {
  const envelope = new JsonRecordParser()
  envelope.setInput(bytes, words)
  envelope.namesTopic = true
  const end = bytes.length
  let at = skipJsonSpace(bytes, recordsAt + 1, end)
  for (let count = 0; bytes[at] !== CLOSE_ARRAY; count++) {
    const refuse = (error: BodyValidationError): BodyValidationError => {
      return { ...error, pointer: `/records/${count}${error.pointer}`, record: count }
    }
    const after = envelope.read(at, end)
    if (after < 0) return refuse(envelope.error!)
    if (envelope.isDelayed) return refuse(createBodyError('later', '', 'records in a transaction cannot be delayed'))
    const { topic, partition } = envelope
    if (topic === null)
      return refuse(
        createBodyError('invalid', '/topic', 'the "topic" field is required for every record in this request'),
      )
    if (partition !== null && partition < 0)
      return refuse(createBodyError('invalid', '/partition', 'must be a non-negative integer'))
    take(topic, partition, envelope.record, bytes.subarray(at, after))
    at = skipJsonSpace(bytes, after, end)
    if (bytes[at] === COMMA) at = skipJsonSpace(bytes, at + 1, end)
  }
  return null
}
