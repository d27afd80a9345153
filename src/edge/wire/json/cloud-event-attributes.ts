// Maps CloudEvents attributes to record headers, as the Kafka protocol binding does in its binary content mode. The
// attribute `datacontenttype` is the header `content-type`, and every other attribute is a header with the prefix `ce_`.

import type { HeaderNameValuePair } from '../../../core/storage/record/index.ts'
import { type BodyValidationError, createBodyError, jsonPointerSegment } from '../problems/body-error.ts'

export const CLOUD_EVENT_MEDIA_TYPE = 'application/cloudevents+json'
export const CLOUD_EVENT_BATCH_MEDIA_TYPE = 'application/cloudevents-batch+json'
/** The record header that contains the media type of the record's value. */
export const CONTENT_TYPE_HEADER = 'content-type'
export const REQUIRED_CLOUD_EVENT_ATTRIBUTES: readonly string[] = ['specversion', 'id', 'source', 'type']

const HEADER_PREFIX = 'ce_'
const ATTRIBUTE_NAME = /^[a-z0-9]+$/
const JSON_MEDIA_TYPE = /^[^/;]+\/(?:[^;]*\+)?json\s*(?:;|$)/i

/** The attributes of one event by name, with each value in its canonical string form. */
export type CloudEventAttributes = ReadonlyMap<string, string>

/** Returns true for a media type with the subtype `json` or the suffix `+json`. */
export function isJsonMediaType(contentType: string): boolean {
  return JSON_MEDIA_TYPE.test(contentType)
}

/** Returns an error if a required attribute is missing or an attribute name is invalid. Otherwise returns null. */
export function validateCloudEventAttributes(attributes: CloudEventAttributes): BodyValidationError | null {
  for (const name of REQUIRED_CLOUD_EVENT_ATTRIBUTES) {
    if ((attributes.get(name) ?? '') === '')
      return createBodyError('invalid', `/${name}`, `a CloudEvent requires a non-empty "${name}" attribute`)
  }
  for (const name of attributes.keys()) {
    if (isAttributeName(name)) continue
    const message = 'a CloudEvents attribute name must contain only a-z and 0-9, and must not be "data"'
    return createBodyError('invalid', jsonPointerSegment(name.slice(0, 64)), message)
  }
  return null
}

export function cloudEventAttributesToHeaders(attributes: CloudEventAttributes): HeaderNameValuePair[] {
  return Array.from(attributes, ([name, value]) => [
    name === 'datacontenttype' ? CONTENT_TYPE_HEADER : HEADER_PREFIX + name,
    value,
  ])
}

/** Returns the attributes that are stored in record headers. Headers that are not attributes are omitted. */
export function headersToCloudEventAttributes(headers: readonly HeaderNameValuePair[]): Map<string, string> {
  const attributes = new Map<string, string>()
  for (const [header, value] of headers) {
    const name = header.slice(HEADER_PREFIX.length)
    if (header === CONTENT_TYPE_HEADER) attributes.set('datacontenttype', value)
    else if (header.startsWith(HEADER_PREFIX) && isAttributeName(name)) attributes.set(name, value)
  }
  return attributes
}

function isAttributeName(name: string): boolean {
  return ATTRIBUTE_NAME.test(name) && name !== 'data'
}
