// Samples requests and builds their spans. Each broker that handles a request records one span. Individual records have
// no spans.
//
// If a request has a `traceparent` header, its sender decides whether it is traced. Other requests are sampled at the
// configured ratio. The span of a forwarded request is a child of the forwarding broker's span. Names and attributes
// follow the OpenTelemetry semantic conventions for messaging and HTTP. They are confined to this file, because the
// messaging conventions may still change.

import {
  type RequestHeaderMap,
  FORWARDED_HEADER,
  RequestSpan,
  isValidTracestate,
  readTraceparent,
} from '../../http/index.ts'
import type { RouteLabel } from '../../operations/index.ts'
import type { RouteMatch } from '../route.ts'
import { Problem } from '../../wire/index.ts'
import type { SpanExporter } from './span-exporter.ts'

const SPAN_KINDS = { server: 2, client: 3, producer: 4, consumer: 5 } as const
const ERROR_STATUS = { code: 2 }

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
  readKey: 'receive',
  writeKey: 'send',
  poll: 'receive',
  receive: 'receive',
  settle: 'settle',
}

/** The outcome of a traced request. */
export interface TracedRequestOutcome {
  readonly method: string
  /** The matched route, or null if no route matched. */
  readonly found: RouteMatch | null
  readonly status: number
  /** The error code of the response, or null on success. */
  readonly code: string | null
  /** Start time of the request, from `performance.now`. */
  readonly startedMs: number
}

export class Tracer {
  readonly #exporter: Pick<SpanExporter, 'add'>
  readonly #ratio: number

  /** `ratio` is the sampling ratio for requests without a `traceparent` header. */
  constructor(spans: Pick<SpanExporter, 'add'>, ratio: number) {
    this.#exporter = spans
    this.#ratio = ratio
  }

  /** Starts a span for a request. Returns null if the request is not sampled. */
  begin(headers: RequestHeaderMap): RequestSpan | null {
    const context = readTraceparent(headers['traceparent'] ?? '')
    if (context !== null) {
      if (!context.isSampled) return null
      const state = headers['tracestate']
      return new RequestSpan(context.traceId, context.spanId, isValidTracestate(state) ? state : undefined)
    }
    // For a forwarded request, the forwarding broker has already made the sampling decision.
    const canSample = this.#ratio > 0 && headers[FORWARDED_HEADER] === undefined
    return canSample && Math.random() < this.#ratio ? new RequestSpan() : null
  }

  end(span: RequestSpan, outcome: TracedRequestOutcome): void {
    const { status, code, startedMs } = outcome
    const endMs = Date.now()
    const { traceId, spanId, parentSpanId, traceState } = span
    this.#exporter.add({
      traceId,
      spanId,
      ...(parentSpanId !== null && { parentSpanId }),
      ...(traceState && { traceState }),
      ...describeSpan(span, outcome),
      startTimeUnixNano: toNanosString(endMs - (performance.now() - startedMs)),
      endTimeUnixNano: toNanosString(endMs),
      ...((status >= 500 || code === 'internal') && { status: ERROR_STATUS }),
    })
  }
}

function describeSpan({ forwardedTo }: RequestSpan, { method, found, status, code }: TracedRequestOutcome): object {
  const operation = found === null ? undefined : OPERATIONS[found.route.label ?? 'control']
  const address = found === null || found.address instanceof Problem ? null : found.address
  const attributes = [
    stringAttribute('http.request.method', method),
    { key: 'http.response.status_code', value: { intValue: String(status) } },
  ]
  if (found !== null) attributes.push(stringAttribute('http.route', found.route.path))
  if (code !== null) attributes.push(stringAttribute('error.type', code))
  if (forwardedTo !== null) attributes.push(stringAttribute('server.address', forwardedTo))
  if (operation === undefined) {
    return { name: found === null ? method : `${method} ${found.route.path}`, kind: SPAN_KINDS.server, attributes }
  }
  attributes.push(stringAttribute('messaging.system', 'naru'), stringAttribute('messaging.operation.type', operation))
  const { topic = '', partition = null, group = '', queue = '' } = address ?? {}
  if (topic !== '') attributes.push(stringAttribute('messaging.destination.name', topic))
  if (partition !== null) attributes.push(stringAttribute('messaging.destination.partition.id', String(partition)))
  if (group !== '' || queue !== '') attributes.push(stringAttribute('messaging.consumer.group.name', group || queue))
  const verb = forwardedTo === null ? operation : 'forward'
  const kind =
    forwardedTo !== null ? SPAN_KINDS.client : operation === 'send' ? SPAN_KINDS.producer : SPAN_KINDS.consumer
  return { name: `${verb} ${topic || group}`.trimEnd(), kind, attributes }
}

function stringAttribute(key: string, stringValue: string): { key: string; value: object } {
  return { key, value: { stringValue } }
}

/** Formats a time as nanoseconds, rounded to microseconds because a JavaScript number cannot hold more precision. */
function toNanosString(ms: number): string {
  return `${Math.round(ms * 1_000)}000`
}
