// Samples requests and builds their spans. Each broker that handles a request records one span. Individual records have
// no spans.
//
// If a request has a `traceparent` header, its sender decides whether it is traced. Other requests are sampled at the
// configured ratio. The span of a forwarded request is a child of the forwarding broker's span. Names and attributes
// follow the OpenTelemetry semantic conventions for messaging and HTTP. They are confined to this file, because the
// messaging conventions may still change.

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

/** The outcome of a traced request. */
export interface Answered {
  readonly method: string
  /** The matched route, or null if no route matched. */
  readonly found: Found | null
  readonly status: number
  /** The error code of the response, or null on success. */
  readonly code: string | null
  /** Start time of the request, from `performance.now`. */
  readonly startedMs: number
}

export class Tracer {
  readonly #export: Pick<SpanExport, 'add'>
  readonly #ratio: number

  /** `ratio` is the sampling ratio for requests without a `traceparent` header. */
  constructor(spans: Pick<SpanExport, 'add'>, ratio: number) {
    this.#export = spans
    this.#ratio = ratio
  }

  /** Starts a span for a request. Returns null if the request is not sampled. */
  begin(headers: HeaderBag): Span | null {
    const context = readTraceparent(headers['traceparent'] ?? '')
    if (context !== null) {
      if (!context.isSampled) return null
      const state = headers['tracestate']
      return new Span(context.traceId, context.spanId, isKept(state) ? state : undefined)
    }
    // For a forwarded request, the forwarding broker has already made the sampling decision.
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

/** Formats a time as nanoseconds, rounded to microseconds because a JavaScript number cannot hold more precision. */
function nanos(ms: number): string {
  return `${Math.round(ms * 1_000)}000`
}
