// Maps a Content-Type to the kind of produce body. Results are cached, because clients send the same few values
// repeatedly.

import { parse } from 'content-type'
import { Problem } from '../../wire/index.ts'
import { NDJSON_MEDIA_TYPES } from '../negotiation.ts'

export type ProduceBodyKind = 'raw' | 'form' | 'json' | 'ndjson'

const CACHE_ENTRIES_MAX = 256
/** Prefixes of unsupported multi-record media types, each with advice on the format to use instead. */
const ENVELOPES: readonly (readonly [type: string, sendInstead: string])[] = [
  ['application/vnd.naru.batch', 'Send binary batches to POST /v1/topics/{topic}/partitions/{partition}/batches'],
  [
    'application/vnd.kafka.',
    'The Kafka REST Proxy format is not supported. Send {"records":[{"key":…,"value":…}]} with Content-Type: ' +
      'application/json.',
  ],
  [
    'multipart/',
    "Multipart bodies are not supported. Send the file as the body: curl --data-binary @FILE -H 'Content-Type: " +
      "application/octet-stream'",
  ],
  [
    'application/json-seq',
    'JSON text sequences are not supported. Send one JSON value per line with Content-Type: application/x-ndjson.',
  ],
]

export class BodyKindCache {
  readonly #known = new Map<string, ProduceBodyKind>()

  of(contentType: string | undefined): ProduceBodyKind | Problem {
    if (contentType === undefined) return 'raw'
    const known = this.#known.get(contentType)
    if (known !== undefined) return known
    const kind = bodyKind(contentType)
    if (kind instanceof Problem) return kind
    if (this.#known.size >= CACHE_ENTRIES_MAX) this.#known.clear()
    this.#known.set(contentType, kind)
    return kind
  }
}

export function mediaTypeOf(contentType: string): string {
  return parse(contentType, { parameters: false }).type.toLowerCase()
}

function bodyKind(contentType: string): ProduceBodyKind | Problem {
  const mediaType = mediaTypeOf(contentType)
  if (mediaType === 'application/json') return validateJsonCharset(contentType) ?? 'json'
  if (NDJSON_MEDIA_TYPES.includes(mediaType)) return validateJsonCharset(contentType) ?? 'ndjson'
  if (mediaType === 'application/x-www-form-urlencoded') return 'form'
  return rejectUnsupportedEnvelope(mediaType) ?? 'raw'
}

/**
 * Rejects unsupported multi-record media types. Stored as one raw value, their records could not be consumed
 * individually.
 */
function rejectUnsupportedEnvelope(mediaType: string): Problem | null {
  if (mediaType.startsWith('application/cloudevents'))
    return new Problem(
      'unsupported',
      'CloudEvents media types are not supported. Send the event as a record value with Content-Type: ' +
        'application/json.',
    )
  const sendInstead = ENVELOPES.find(([type]) => mediaType.startsWith(type))?.[1]
  return sendInstead === undefined ? null : new Problem('unsupported-media-type', sendInstead)
}

/** Returns an error if the charset is not compatible with UTF-8, or null otherwise. */
export function validateJsonCharset(contentType: string): Problem | null {
  const { charset } = parse(contentType).parameters
  if (charset === undefined || /^(?:us-)?ascii$/i.test(charset) || isUtf8(charset)) return null
  return new Problem(
    'unsupported-media-type',
    `The charset ${charset.slice(0, 32)} is not supported. JSON must be UTF-8.`,
  )
}

/** Whether `label` is one of the Encoding Standard's names for UTF-8. */
function isUtf8(label: string): boolean {
  try {
    return new TextDecoder(label as Bun.Encoding).encoding === 'utf-8'
  } catch {
    return false
  }
}
