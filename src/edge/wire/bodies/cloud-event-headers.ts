// Decodes the attributes of a CloudEvent from the `ce-` headers of an HTTP request.

import { Problem } from '../problems/problem.ts'
import { mergeCloudEventAttributes } from './cloud-event-body.ts'
import { decodeHeaderValue } from './header-value.ts'
import type { UnvalidatedProduceRecordParams } from './produce-record-template.ts'

const HEADER_PREFIX = 'ce-'
const URI_HEADERS = ['ce-source', 'ce-dataschema']
/** Matches a text that has only the characters and escapes of a URI reference (RFC 3986). */
const URI_TEXT = /^(?:[\w.~:/?#[\]@!$&'()*+,;=-]|%[0-9A-Fa-f]{2})*$/

/** Adds the event's attributes to the record parameters. If the body is split, each of its records gets them. */
export function addBinaryCloudEventAttributes(
  given: UnvalidatedProduceRecordParams | null,
  headers: Readonly<Record<string, string | undefined>>,
  isSplit: boolean,
): UnvalidatedProduceRecordParams | Problem {
  const attributes = new Map<string, string>()
  for (const name in headers) {
    if (name.startsWith(HEADER_PREFIX))
      attributes.set(name.slice(HEADER_PREFIX.length), decodeAttribute(headers[name]!, URI_HEADERS.includes(name)))
  }
  const contentType = headers['content-type']
  if (contentType !== undefined && !isSplit) attributes.set('datacontenttype', contentType)
  const merged = mergeCloudEventAttributes(attributes, given)
  if (!('code' in merged)) return merged
  const header = HEADER_PREFIX + merged.pointer.slice(1)
  return new Problem('invalid', `Header ${header}: ${merged.message}`, { parameter: header })
}

/** Unquotes and percent-decodes a header value. Not every SDK encodes values, so an invalid escape is kept as sent. */
function decodeAttribute(header: string, isUri: boolean): string {
  const text = decodeHeaderValue(header)
  const unquoted = /^"((?:[^"\\]|\\.)*)"$/.exec(text)?.[1].replace(/\\(.)/g, '$1') ?? text
  try {
    const decoded = decodeURIComponent(unquoted)
    return isUri && !isEncodedUri(unquoted, decoded) ? unquoted : decoded
  } catch {
    return unquoted
  }
}

/**
 * Returns true if the sender has percent-encoded a URI, and false if the escapes belong to the URI. An encoder changes
 * either only the percent signs of a URI or all of its delimiters.
 */
function isEncodedUri(sent: string, decoded: string): boolean {
  return URI_TEXT.test(decoded) && !(sent.includes('/') && /%(?!25)/.test(sent))
}
