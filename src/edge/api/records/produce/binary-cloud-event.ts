// The binary content mode of the CloudEvents HTTP binding: the attributes are `ce-` headers and the body is the data.

import { mergeCloudEventAttributes, Problem, type UnvalidatedProduceRecordParams } from '../../../wire/index.ts'
import type { ProduceBodyKind, QueryParams, RequestHeaderMap } from '../../../http/index.ts'
import type { BodyFormat } from './body-format.ts'
import { decodeHeaderValue } from './header-value.ts'

const HEADER_PREFIX = 'ce-'

/**
 * Returns true if the request is a CloudEvent in binary content mode: it has CloudEvents headers, and its body is plain
 * data instead of events or records.
 */
export function isBinaryCloudEvent(headers: RequestHeaderMap, kind: ProduceBodyKind, query: QueryParams): boolean {
  if (headers['ce-specversion'] === undefined && headers['ce-id'] === undefined) return false
  return kind !== 'cloudevent' && kind !== 'cloudevent-batch' && query.get('format') !== 'record'
}

/** Adds the event's attributes to the record parameters. If the body is split, each of its records gets them. */
export function addBinaryCloudEventAttributes(
  given: UnvalidatedProduceRecordParams | null,
  headers: RequestHeaderMap,
  { lines }: BodyFormat,
): UnvalidatedProduceRecordParams | Problem {
  const attributes = new Map<string, string>()
  for (const name in headers) {
    if (name.startsWith(HEADER_PREFIX))
      attributes.set(name.slice(HEADER_PREFIX.length), decodeAttribute(headers[name]!))
  }
  const contentType = headers['content-type']
  if (contentType !== undefined && lines === 'none') attributes.set('datacontenttype', contentType)
  const merged = mergeCloudEventAttributes(attributes, given)
  if (!('code' in merged)) return merged
  const header = HEADER_PREFIX + merged.pointer.slice(1)
  return new Problem('invalid', `Header ${header}: ${merged.message}`, { parameter: header })
}

/** Unquotes and percent-decodes a header value. Not every SDK encodes values, so an invalid escape is kept as sent. */
function decodeAttribute(header: string): string {
  const text = decodeHeaderValue(header)
  const unquoted = /^"((?:[^"\\]|\\.)*)"$/.exec(text)?.[1].replace(/\\(.)/g, '$1') ?? text
  try {
    return decodeURIComponent(unquoted)
  } catch {
    return unquoted
  }
}
