// Which form of an answer a client prefers, by its Accept header as RFC 9110 has it: types in any case, with weights, and `q=0` for what
// the client does not take. The parsing is done by the packages negotiator and content-type.

import { parse } from 'content-type'
import Negotiator from 'negotiator'

export type Form = 'json' | 'lines' | 'events'

export const LINE_TYPES = [
  'application/x-ndjson',
  'application/ndjson',
  'application/jsonl',
  'application/x-jsonlines',
  'application/jsonlines',
  'application/x-jsonl',
]
const TYPES: Readonly<Record<Form, readonly string[]>> = {
  json: ['application/json'],
  lines: LINE_TYPES,
  events: ['text/event-stream'],
}

/** Returns the first of `offered` where the client does not say, and null where it takes none of them. */
export function preferredForm<Offered extends Form>(
  accept: string | undefined,
  offered: readonly Offered[],
): Offered | null {
  if (accept === undefined || accept === '*/*') return offered[0]
  // What most clients send needs no parser.
  const exact = offered.find((form) => TYPES[form][0] === accept)
  if (exact !== undefined) return exact
  const types = offered.flatMap((form) => TYPES[form])
  const preferred = new Negotiator({ headers: { accept: withoutParameters(accept) } }).mediaType([...types])
  return offered.find((form) => TYPES[form].includes(preferred!)) ?? null
}

/** Only the weight counts: clients name charsets and dialects of JSON that the types here do not have. */
function withoutParameters(accept: string): string {
  const ranges: string[] = []
  for (let start = 0; start < accept.length;) {
    const { type, index, parameters } = parse(accept, { start, comma: true })
    ranges.push(parameters['q'] === undefined ? type : `${type};q=${parameters['q']}`)
    start = index + 1
  }
  return ranges.join(',')
}
