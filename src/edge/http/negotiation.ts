// Content negotiation by the Accept header, as in RFC 9110: types are case-insensitive and weighted, and `q=0` excludes
// a type. The `negotiator` and `content-type` packages do the parsing.

import { parse } from 'content-type'
import Negotiator from 'negotiator'
import { CLOUD_EVENT_BATCH_MEDIA_TYPE } from '../wire/index.ts'

export type ResponseFormat = 'json' | 'lines' | 'events' | 'cloudevents'

export const NDJSON_MEDIA_TYPES = [
  'application/x-ndjson',
  'application/ndjson',
  'application/jsonl',
  'application/x-jsonlines',
  'application/jsonlines',
  'application/x-jsonl',
]
const TYPES: Readonly<Record<ResponseFormat, readonly string[]>> = {
  json: ['application/json'],
  lines: NDJSON_MEDIA_TYPES,
  events: ['text/event-stream'],
  cloudevents: [CLOUD_EVENT_BATCH_MEDIA_TYPE],
}

/**
 * Returns the offered format that the client prefers. Returns the first if it has no preference, or null if it accepts
 * none.
 */
export function negotiateFormat<Offered extends ResponseFormat>(
  accept: string | undefined,
  offered: readonly Offered[],
): Offered | null {
  if (accept === undefined || accept === '*/*') return offered[0]
  // Fast path: most clients send exactly one type.
  const exact = offered.find((form) => TYPES[form][0] === accept)
  if (exact !== undefined) return exact
  const types = offered.flatMap((form) => TYPES[form])
  const preferred = new Negotiator({ headers: { accept: withoutParameters(accept) } }).mediaType([...types])
  return offered.find((form) => TYPES[form].includes(preferred!)) ?? null
}

/**
 * Removes all parameters except the weight, because clients send charsets and JSON variants that would not match the
 * offered types.
 */
function withoutParameters(accept: string): string {
  const ranges: string[] = []
  for (let start = 0; start < accept.length;) {
    const { type, index, parameters } = parse(accept, { start, comma: true })
    ranges.push(parameters['q'] === undefined ? type : `${type};q=${parameters['q']}`)
    start = index + 1
  }
  return ranges.join(',')
}
