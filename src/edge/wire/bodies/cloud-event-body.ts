// Parses CloudEvents in the JSON event format, as one event or as a batch. Each event becomes one record. The event's
// data is the value, its attributes are headers, and its `partitionkey` attribute is the default key.

import { limits } from '../../../core/foundation/base/index.ts'
import type { Codec } from '../../../core/foundation/ports/index.ts'
import {
  type HeaderNameValuePair,
  RecordAttribute,
  RecordFieldSpans,
  skipJsonName,
  skipJsonSpace,
  skipJsonString,
  validateSurrogatePairs,
} from '../../../core/storage/record/index.ts'
import {
  cloudEventAttributesToHeaders,
  type CloudEventAttributes,
  isJsonMediaType,
  validateCloudEventAttributes,
} from '../json/cloud-event-attributes.ts'
import { decodeUtf8Span, parseJsonStringSpan } from '../json/json-text.ts'
import { type BodyValidationError, createBodyError, jsonPointerSegment } from '../problems/body-error.ts'
import { readJsonValueBody } from './json-value-body.ts'
import {
  type UnvalidatedProduceRecordParams,
  ProduceRecordTemplate,
  SharedRecordFields,
} from './produce-record-template.ts'
import type { RecordSink } from './record-sink.ts'
import { skipPrescannedValue } from '../json/prescan.ts'

const QUOTE = 0x22
const OPEN_ARRAY = 0x5b
const OPEN_OBJECT = 0x7b
const SMALL_N = 0x6e
const STRING_ATTRIBUTES = ['specversion', 'id', 'source', 'type', 'datacontenttype', 'dataschema', 'subject', 'time']
const NO_PARAMETERS = ProduceRecordTemplate.of({}) as ProduceRecordTemplate
const encoder = new TextEncoder()

/**
 * Validates the attributes of an event and combines them with the request's own record parameters, which take
 * precedence.
 */
export function mergeCloudEventAttributes(
  attributes: CloudEventAttributes,
  given: UnvalidatedProduceRecordParams | null,
): UnvalidatedProduceRecordParams | BodyValidationError {
  const error = validateCloudEventAttributes(attributes)
  if (error !== null) return error
  const headers: HeaderNameValuePair[] = [
    ...new Map([...cloudEventAttributesToHeaders(attributes), ...(given?.headers ?? [])]),
  ]
  return { ...given, key: given?.key ?? attributes.get('partitionkey'), headers }
}

/** Passes one record per event to `sink`. Returns the first error, or null on success. */
export function readCloudEventBody(
  body: Uint8Array,
  isBatch: boolean,
  given: UnvalidatedProduceRecordParams | null,
  sink: RecordSink,
  codec: Codec,
): BodyValidationError | null {
  const shared = isBatch ? new SharedRecordFields(given ?? {}) : undefined
  let index = 0
  let invalid: BodyValidationError | null = null
  const events: RecordSink = {
    add({ value, valueStart, valueEnd }) {
      if (invalid !== null) return
      const error = readEvent(value.subarray(valueStart, valueEnd), given, shared, sink)
      if (error !== null)
        invalid = { ...error, pointer: `${isBatch ? `/${index}` : ''}${error.pointer}`, record: index }
      index++
    },
  }
  const splitPointer = isBatch ? { text: '', steps: [] } : null
  const options = { parameters: NO_PARAMETERS, pointers: { key: null, tag: null }, splitPointer }
  const error = readJsonValueBody(body, options, events, codec)
  if (error?.code === 'invalid') return { ...error, message: 'a batch of CloudEvents must be an array' }
  return error ?? invalid
}

/** Parses one event, given as syntax-checked JSON without line breaks. */
function readEvent(
  event: Uint8Array,
  given: UnvalidatedProduceRecordParams | null,
  shared: SharedRecordFields | undefined,
  sink: RecordSink,
): BodyValidationError | null {
  if (event[0] !== OPEN_OBJECT) return createBodyError('invalid', '', 'a CloudEvent must be a JSON object')
  const attributes = new Map<string, string>()
  let data: Uint8Array | null = null
  let base64: Uint8Array | null = null
  for (const [name, json] of iterateMembers(event)) {
    if (name === 'data') data = json
    // A null attribute is the same as an absent one.
    else if (json[0] === SMALL_N) continue
    else if (name === 'data_base64') base64 = json
    else if (json[0] === QUOTE) attributes.set(name, parseJsonStringSpan(json, 0, json.length))
    else if (STRING_ATTRIBUTES.includes(name)) return createBodyError('invalid', `/${name}`, 'must be a string')
    else if (json[0] !== OPEN_OBJECT && json[0] !== OPEN_ARRAY)
      attributes.set(name, decodeUtf8Span(json, 0, json.length))
    else return createBodyError('invalid', jsonPointerSegment(name), 'must be a string, an integer or a boolean')
    if (attributes.size > limits.RECORD_HEADERS_MAX)
      return createBodyError('too-large', '', `a CloudEvent can have at most ${limits.RECORD_HEADERS_MAX} attributes`)
  }
  const merged = mergeCloudEventAttributes(attributes, given)
  if ('code' in merged) return merged
  const parameters = ProduceRecordTemplate.of(merged, shared)
  if (!(parameters instanceof ProduceRecordTemplate)) return parameters
  const record = new RecordFieldSpans()
  parameters.fill(record)
  const error =
    base64 === null ? setData(record, data, attributes.get('datacontenttype')) : setBinaryData(record, base64, data)
  if (error !== null) return error
  record.valueEnd = record.value.length
  sink.add(record, event, 0, event.length)
  return null
}

/** Yields the name and the JSON text of each field of an object. The syntax of the object must already be validated. */
function* iterateMembers(object: Uint8Array): Iterable<readonly [name: string, json: Uint8Array]> {
  const end = object.length
  for (let at = skipJsonSpace(object, 1, end); object[at] === QUOTE;) {
    const start = skipJsonSpace(object, skipJsonName(object, at, end), end)
    const after = skipPrescannedValue(object, start, end)
    yield [parseJsonStringSpan(object, at, skipJsonString(object, at, end)), object.subarray(start, after)]
    at = skipJsonSpace(object, skipJsonSpace(object, after, end) + 1, end)
  }
}

/** Sets the value from `data`. If the content type is not JSON, a string contains the data as text. */
function setData(record: RecordFieldSpans, data: Uint8Array | null, contentType?: string): BodyValidationError | null {
  if (data === null) return null
  if (data[0] !== QUOTE || contentType === undefined || isJsonMediaType(contentType)) {
    record.attributes = RecordAttribute.json
    record.value = data
    return null
  }
  const text = parseJsonStringSpan(data, 0, data.length)
  const error = validateSurrogatePairs(text)
  record.value = encoder.encode(text)
  return error === null ? null : createBodyError('invalid', '/data', error)
}

function setBinaryData(
  record: RecordFieldSpans,
  base64: Uint8Array,
  data: Uint8Array | null,
): BodyValidationError | null {
  if (data !== null && data[0] !== SMALL_N)
    return createBodyError('invalid', '/data_base64', 'data and data_base64 cannot be used together')
  try {
    record.value = Uint8Array.fromBase64(parseJsonStringSpan(base64, 0, base64.length))
    return null
  } catch {
    return createBodyError('invalid', '/data_base64', 'must be valid base64 (RFC 4648, standard alphabet)')
  }
}
