// Which requests are traced, and what is told of one: a span for each request at each broker that has to do with it, and none for a
// record.
//
// Whoever sends a request with `traceparent` decides whether it is traced; of the others a share is, which the operator sets. A request
// that is passed on to another broker has the span of this one as its parent there. Names and attributes are the semantic conventions of
// OpenTelemetry for messaging and HTTP, which are kept in this file alone, as those for messaging may still change.

import { type HeaderBag, type RouteLabel, PASSED_ON, Span, isKept, readTraceparent } from '../../http/index.ts'
import type { Found } from '../route.ts'
import { Problem } from '../../wire/index.ts'
import type { SpanExport } from './span-export.ts'

const KINDS = { server: 2, client: 3, producer: 4, consumer: 5 } as const
const FAILED = { code: 2 }

const OPERATIONS: Readonly<Partial<Record<RouteLabel, 'send' | 'receive' | 'settle'>>> = {
  produce: 'send',
  produceToPartition: 'send',
  produceBatches: 'send',
  produceTopics: 'send',
  fetch: 'receive',
  fetchPartition: 'receive',
  fetchBatches: 'receive',
  fetchTopics: 'receive',
  getRecordValue: 'receive',
  poll: 'receive',
  receive: 'receive',
  settle: 'settle',
}

/** How a request went. */
export interface Answered {
  readonly method: string
  /** Null: there is no such route. */
  readonly found: Found | null
  readonly status: number
  /** Of the problem that was answered. */
  readonly code: string | null
  /** On the clock of `performance.now`. */
  readonly startedMs: number
}

export class Tracer {
  readonly #export: Pick<SpanExport, 'add'>
  readonly #ratio: number

  /** `ratio`: of the requests that do not say themselves whether they are traced. */
  constructor(spans: Pick<SpanExport, 'add'>, ratio: number) {
    this.#export = spans
    this.#ratio = ratio
  }

  /** Null: the request is not traced. */
  begin(headers: HeaderBag): Span | null {
    const context = readTraceparent(headers['traceparent'] ?? '')
    if (context !== null) {
      if (!context.isSampled) return null
      const state = headers['tracestate']
      return new Span(context.traceId, context.spanId, isKept(state) ? state : undefined)
    }
    // The broker that passed it on has decided.
    const isMine = this.#ratio > 0 && headers[PASSED_ON] === undefined
    return isMine && Math.random() < this.#ratio ? new Span() : null
  }

  end(span: Span, answered: Answered): void {
    const { status, code, startedMs } = answered
    const endMs = Date.now()
    const { traceId, spanId, parentSpanId, traceState } = span
    this.#export.add({
      traceId,
      spanId,
      ...(parentSpanId !== null && { parentSpanId }),
      ...(traceState && { traceState }),
      ...described(span, answered),
      startTimeUnixNano: nanos(endMs - (performance.now() - startedMs)),
      endTimeUnixNano: nanos(endMs),
      ...((status >= 500 || code === 'internal') && { status: FAILED }),
    })
  }
}

function described({ passedOnTo }: Span, { method, found, status, code }: Answered): object {
  const operation = found === null ? undefined : OPERATIONS[found.route.label]
  const address = found === null || found.address instanceof Problem ? null : found.address
  const attributes = [
    text('http.request.method', method),
    { key: 'http.response.status_code', value: { intValue: String(status) } },
  ]
  if (found !== null) attributes.push(text('http.route', found.route.path))
  if (code !== null) attributes.push(text('error.type', code))
  if (passedOnTo !== null) attributes.push(text('server.address', passedOnTo))
  if (operation === undefined) {
    return { name: found === null ? method : `${method} ${found.route.path}`, kind: KINDS.server, attributes }
  }
  attributes.push(text('messaging.system', 'naru'), text('messaging.operation.type', operation))
  const { topic = '', partition = null, group = '', queue = '' } = address ?? {}
  if (topic !== '') attributes.push(text('messaging.destination.name', topic))
  if (partition !== null) attributes.push(text('messaging.destination.partition.id', String(partition)))
  if (group !== '' || queue !== '') attributes.push(text('messaging.consumer.group.name', group || queue))
  const verb = passedOnTo === null ? operation : 'forward'
  const kind = passedOnTo !== null ? KINDS.client : operation === 'send' ? KINDS.producer : KINDS.consumer
  return { name: `${verb} ${topic || group}`.trimEnd(), kind, attributes }
}

function text(key: string, stringValue: string): { key: string; value: object } {
  return { key, value: { stringValue } }
}

/** Whole microseconds, since a number has no room for more. */
function nanos(ms: number): string {
  return `${Math.round(ms * 1_000)}000`
}
