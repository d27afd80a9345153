// Converts the headers and body of a webhook delivery to one record.

import type { WebhookSettings } from '../../../core/cluster/index.ts'
import type { Codec } from '../../../core/ports/index.ts'
import { isStorableMediaType, mediaTypeOf, type RequestHeaderMap } from '../../http/index.ts'
import {
  type BodyValidationError,
  CONTENT_TYPE_HEADER,
  type JsonPointerPath,
  parseJsonPointer,
  readJsonValueBody,
  readRawBody,
  ProduceRecordTemplate,
  type RecordSink,
} from '../../wire/index.ts'

export interface WebhookDelivery {
  readonly settings: WebhookSettings
  /** The secret in the URL of the request. */
  readonly urlSecret: string
  readonly headers: RequestHeaderMap
  readonly body: Uint8Array
}

/** Request headers that are stored even if `keepHeaders` does not list them. */
const DEFAULT_KEPT_HEADERS = ['x-github-event', 'x-github-delivery', 'webhook-id']
/**
 * Matches the names of headers that must not be stored: credentials, headers that contain the request URL, and headers
 * reserved for the broker.
 */
const CREDENTIAL_HEADER =
  /auth(?!or$|or[-_])|cookie|token|secret|passw|credential|signature|hmac|jwt|(?:api|access)[-_]?key|^referer$|^naru-/
const JSON_MEDIA_TYPE = /^application\/(?:.+\+)?json$/
const FORM_MEDIA_TYPE = 'application/x-www-form-urlencoded'
const FORM_PREFIX = Buffer.from('payload=')
const PLUS = 0x2b
const PERCENT = 0x25
const SPACE = 0x20

/** Whether a header, given by its lower-case name, must not be stored in a record. */
export function mayCarryCredential(name: string): boolean {
  return CREDENTIAL_HEADER.test(name)
}

/**
 * Passes the record to `sink`. A JSON body becomes a JSON value, as does the `payload` field of GitHub's form encoding.
 * Any other body is stored unchanged, with its Content-Type.
 */
export function convertWebhookDeliveryToRecord(
  delivery: WebhookDelivery,
  sink: RecordSink,
  codec: Codec,
): BodyValidationError | null {
  const { settings, headers, body } = delivery
  const contentType = headers['content-type'] ?? ''
  const mediaType = isStorableMediaType(contentType) ? mediaTypeOf(contentType) : null
  const isGitHubForm = mediaType === FORM_MEDIA_TYPE && headers['x-github-event'] !== undefined
  const json = isGitHubForm ? decodeFormPayload(body) : JSON_MEDIA_TYPE.test(mediaType ?? '') ? body : null
  if (json !== null) {
    const parameters = createParameters(delivery, [])
    if (!(parameters instanceof ProduceRecordTemplate)) return parameters
    const pointers = { key: toPointerPath(settings.keyPointer), tag: toPointerPath(settings.tagPointer) }
    const error = readJsonValueBody(json, { parameters, pointers, splitPointer: null }, sink, codec)
    if (error?.code !== 'malformed') return error
  }
  const parameters = createParameters(delivery, mediaType === null ? [] : [[CONTENT_TYPE_HEADER, contentType]])
  return parameters instanceof ProduceRecordTemplate ? readRawBody(body, parameters, sink) : parameters
}

function createParameters(
  { settings: { tagHeader, idHeader, keepHeaders }, urlSecret, headers }: WebhookDelivery,
  more: readonly (readonly [string, string])[],
): ProduceRecordTemplate | BodyValidationError {
  // Skip any header whose value contains the URL secret, because a proxy may copy the request URL into a header of any
  // name.
  const storableValue = (name: string | null): string | null =>
    name !== null && Object.hasOwn(headers, name) && !headers[name]!.includes(urlSecret) ? headers[name]! : null
  const kept = new Map(more)
  for (const name of [...DEFAULT_KEPT_HEADERS, idHeader, ...keepHeaders]) {
    const value = storableValue(name)
    if (value !== null) kept.set(name!, value)
  }
  const tag = storableValue(tagHeader)
  return ProduceRecordTemplate.of({ headers: kept.size === 0 ? undefined : kept, tags: tag ? [tag] : undefined })
}

function toPointerPath(text: string | null): JsonPointerPath | null {
  const steps = text === null ? null : parseJsonPointer(text)
  return steps === null ? null : { text: text!, steps }
}

/** Decodes a form whose only field is `payload`. Returns null for any other body. */
function decodeFormPayload(body: Uint8Array): Uint8Array | null {
  if (!FORM_PREFIX.equals(body.subarray(0, FORM_PREFIX.length))) return null
  const decoded = new Uint8Array(body.length)
  let length = 0
  for (let at = FORM_PREFIX.length; at < body.length; at++) {
    let byte = body[at]
    if (byte === PERCENT) {
      byte = (hexDigit(body[++at]) << 4) | hexDigit(body[++at])
      if (byte < 0) return null
    } else if (byte === PLUS) byte = SPACE
    decoded[length++] = byte
  }
  return decoded.subarray(0, length)
}

/** Returns the value of a hexadecimal digit, or -1 for any other byte. */
function hexDigit(byte: number): number {
  if (byte >= 0x30 && byte <= 0x39) return byte - 0x30
  const lower = byte | 0x20
  return lower >= 0x61 && lower <= 0x66 ? lower - 0x57 : -1
}
