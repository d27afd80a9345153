// Encodes a record as a CloudEvent in the JSON event format. A record that was produced as an event keeps its
// attributes. For any other record, the required attributes are derived from the record's position.

import { isUtf8 } from 'node:buffer'
import { RecordAttribute, type RecordFieldSpans } from '../../../core/storage/record/index.ts'
import { decodeRecordHeaders } from './stored-headers.ts'
import type { ByteWriter } from './byte-writer.ts'
import { decodeUtf8Span } from './json-text.ts'
import {
  headersToCloudEventAttributes,
  isJsonMediaType,
  REQUIRED_CLOUD_EVENT_ATTRIBUTES,
} from './cloud-event-attributes.ts'
import { writeBase64Content } from './json-string.ts'

/** The partition that stores a record, and the time at which the record was appended to it. */
export interface RecordOrigin {
  readonly topic: string
  readonly partition: number
  readonly appendedAt: number
}

const TEXT_MEDIA_TYPE = /^(?:text\/|[^/;]+\/(?:[^;]*\+)?xml\s*(?:;|$))/i

/**
 * Appends one event as a JSON object without line breaks. A JSON value is copied as stored. `writeText` appends the value as
 * `writeJsonStringContent` does.
 */
export function writeCloudEvent(
  out: ByteWriter,
  record: RecordFieldSpans,
  origin: RecordOrigin,
  writeText: () => boolean,
): void {
  const attributes = readEventAttributes(record, origin)
  const members = Array.from(attributes, ([name, text]) => `"${name}":${JSON.stringify(text)}`)
  out.text(`{${members.join(',')}`)
  const value = record.value.subarray(record.valueStart, record.valueEnd)
  if ((record.attributes & RecordAttribute.json) !== 0) {
    out.text(',"data":')
    out.append(value)
  } else if (value.length > 0) {
    const contentType = attributes.get('datacontenttype') ?? ''
    writeData(out, value, TEXT_MEDIA_TYPE.test(contentType) && !isJsonMediaType(contentType) ? writeText : null)
  }
  out.text('}')
}

function writeData(out: ByteWriter, value: Uint8Array, writeText: (() => boolean) | null): void {
  const before = out.length
  out.text(',"data":"')
  if (writeText?.() === true) return
  out.length = before
  out.text(',"data_base64":"')
  writeBase64Content(out, value, 0, value.length)
}

function readEventAttributes(record: RecordFieldSpans, origin: RecordOrigin): Map<string, string> {
  const headers = decodeRecordHeaders(record)
  const stored = headersToCloudEventAttributes(headers)
  if (REQUIRED_CLOUD_EVENT_ATTRIBUTES.every((name) => (stored.get(name) ?? '') !== '')) return stored
  const attributes = new Map([
    ['specversion', '1.0'],
    // The append time keeps the id unique if the topic is deleted and created again.
    ['id', `${origin.partition}-${record.offset}-${origin.appendedAt}`],
    ['source', `/v1/topics/${origin.topic}`],
    ['type', (record.attributes & RecordAttribute.tombstone) === 0 ? 'naru.record' : 'naru.tombstone'],
  ])
  const time = new Date(record.timestamp)
  if (!Number.isNaN(time.getTime())) attributes.set('time', time.toISOString())
  const contentType = defaultContentType(record)
  if (contentType !== null) attributes.set('datacontenttype', contentType)
  const { key, keyStart, keyEnd } = record
  if (keyEnd > keyStart && isUtf8(key.subarray(keyStart, keyEnd)))
    attributes.set('partitionkey', decodeUtf8Span(key, keyStart, keyEnd))
  for (const [name, text] of headers) if (name === 'traceparent' || name === 'tracestate') attributes.set(name, text)
  for (const [name, text] of stored) if (text !== '') attributes.set(name, text)
  return attributes
}

function defaultContentType({ attributes, value, valueStart, valueEnd }: RecordFieldSpans): string | null {
  if ((attributes & RecordAttribute.json) !== 0) return 'application/json'
  if (valueStart === valueEnd) return null
  return isUtf8(value.subarray(valueStart, valueEnd)) ? 'text/plain; charset=utf-8' : 'application/octet-stream'
}
