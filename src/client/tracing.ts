// Carries the OpenTelemetry trace of a sender to the handler of its record, in the headers of W3C Trace Context. The
// client imports no package for this: it finds the API that the application has registered. A failure of tracing never
// fails a record or a job.

import { limits } from '../core/foundation/base/index.ts'
import { kindOf } from './value-encoder.ts'

/** The option of the classes that send or handle records. */
export interface TracingOptions {
  /** Whether records carry the sender's trace to their handlers, if the application uses OpenTelemetry. Default: true. */
  tracing?: boolean | undefined
}

type RecordHeaders = Readonly<Record<string, string>>

interface SpanContext {
  readonly traceId: string
  readonly spanId: string
  readonly traceFlags: number
  readonly isRemote?: boolean
  readonly traceState?: { serialize(): string }
}

interface Span {
  spanContext(): SpanContext
  recordException(error: unknown): void
  setStatus(status: { code: number }): void
  end(): void
}

interface Context {
  getValue(key: symbol): unknown
  setValue(key: symbol, value: unknown): Context
  deleteValue(key: symbol): Context
}

interface Registry {
  readonly context?: { active(): Context; with<Result>(context: Context, work: () => Result): Result }
  readonly trace?: { getTracer(name: string): { startSpan(name: string, options: object, parent: Context): Span } }
  readonly propagation?: { extract(context: Context, carrier: object, getter: object): Context }
}

/** The records that one call of a handler processes. */
interface Processing {
  readonly topic: string
  readonly records: readonly { readonly headers?: RecordHeaders }[]
  /** The span of a batch only links to the senders. The span of a job is also the child of its sender. */
  readonly isBatch: boolean
  readonly attributes: Readonly<Record<string, string | number | undefined>>
  readonly isFailure?: (error: unknown) => boolean
}

const REGISTRY_KEY = Symbol.for('opentelemetry.js.api.1')
const SPAN_KEY = Symbol.for('OpenTelemetry Context Key SPAN')
const SUPPRESSION_KEY = Symbol.for('OpenTelemetry SDK Context Key SUPPRESS_TRACING')
const CONSUMER_SPAN_KIND = 4
const ERROR_STATUS = 2
const TRACEPARENT = /^(?!ff)[\da-f]{2}-(?!0{32})([\da-f]{32})-(?!0{16})([\da-f]{16})-([\da-f]{2})/
const TRACESTATE_CHARS_MAX = 512
/** The SDK's default limit. */
const LINKS_MAX = 128
/** The room that a record must have for the trace, and for the headers that the broker may add. */
const SPARE_HEADERS = 4
const SPARE_HEADER_BYTES = 2_048

function findRegistry(): Registry | undefined {
  return (globalThis as { [REGISTRY_KEY]?: Registry })[REGISTRY_KEY]
}

function ignoreErrors<Result>(work: () => Result): Result | undefined {
  try {
    return work()
  } catch {
    return undefined
  }
}

function spanContextOf(context: Context | undefined): SpanContext | undefined {
  return (context?.getValue(SPAN_KEY) as Span | undefined)?.spanContext()
}

export function isTracing({ tracing }: TracingOptions): boolean {
  return tracing !== false && findRegistry()?.context !== undefined
}

/** Returns the record with the caller's trace in its headers, unless it has its own trace or no room for one. */
export function addCurrentTrace<Given extends { headers?: RecordHeaders | undefined }>(
  record: Given,
  options: TracingOptions,
): Given {
  return isTracing(options) ? copyWithTrace(record) : record
}

function copyWithTrace<Given extends { headers?: RecordHeaders | undefined }>(record: Given): Given {
  const headers = ignoreErrors(() => mergeTraceHeaders(record.headers))
  if (headers === undefined) return record
  // A spread would lose the getters of a class instance.
  return new Proxy({} as Given, { get: (_, name) => (name === 'headers' ? headers : record[name as keyof Given]) })
}

function mergeTraceHeaders(headers: RecordHeaders = {}): RecordHeaders | undefined {
  const span = spanContextOf(findRegistry()?.context?.active())
  if (span === undefined || kindOf(headers) !== 'Object') return undefined
  const traceparent = `00-${span.traceId}-${span.spanId}-${span.traceFlags.toString(16).padStart(2, '0')}`
  const entries = Object.entries(headers)
  if (!TRACEPARENT.test(traceparent) || entries.some(([name]) => name.toLowerCase() === 'traceparent')) return undefined
  const bytes = entries.length === 0 ? 0 : new TextEncoder().encode(entries.join()).length
  if (
    entries.length + SPARE_HEADERS > limits.RECORD_HEADERS_MAX ||
    bytes + SPARE_HEADER_BYTES > limits.RECORD_HEADERS_BYTES_MAX
  )
    return undefined
  const tracestate = span.traceState?.serialize() ?? ''
  return {
    traceparent,
    ...(tracestate !== '' && tracestate.length <= TRACESTATE_CHARS_MAX && { tracestate }),
    ...headers,
  }
}

/** Sends a request that several callers share. The broker would give its trace to every record that has none. */
export function runUntraced<Result>(send: () => Result): Result {
  const manager = findRegistry()?.context
  const context = manager && ignoreErrors(() => manager.active().deleteValue(SPAN_KEY).setValue(SUPPRESSION_KEY, true))
  return context === undefined ? send() : manager!.with(context, send)
}

/** Calls a handler in a consumer span, as OpenTelemetry's conventions for messaging describe it. */
export async function runInConsumerSpan<Result>(
  processing: Processing,
  handle: () => Result,
): Promise<Awaited<Result>> {
  const context = ignoreErrors(() => startSpan(processing))
  if (context === undefined) return await handle()
  const span = context.getValue(SPAN_KEY) as Span
  try {
    return await findRegistry()!.context!.with(context, handle)
  } catch (error) {
    if (processing.isFailure?.(error) !== false)
      ignoreErrors(() => {
        span.setStatus({ code: ERROR_STATUS })
        span.recordException(error)
      })
    throw error
  } finally {
    ignoreErrors(() => span.end())
  }
}

/** Returns the context of the new span. It never belongs to the trace in which the worker was started. */
function startSpan({ topic, records, isBatch, attributes }: Processing): Context | undefined {
  const { context, trace } = findRegistry()!
  const root = context!.active().deleteValue(SPAN_KEY)
  const traced = records.filter(({ headers }) => TRACEPARENT.test(headers?.['traceparent'] ?? '')).slice(0, LINKS_MAX)
  const senders = traced.map(({ headers }) => extractSender(root, headers!))
  const options = {
    kind: CONSUMER_SPAN_KIND,
    links: senders.map((sender) => ({ context: spanContextOf(sender) })),
    attributes: {
      'messaging.system': 'naru',
      'messaging.operation.name': 'process',
      'messaging.operation.type': 'process',
      'messaging.destination.name': topic,
      ...attributes,
    },
  }
  const span = trace
    ?.getTracer('naru-client')
    .startSpan(`process ${topic}`, options, isBatch ? root : (senders[0] ?? root))
  return span && root.setValue(SPAN_KEY, span)
}

/** Prefers the application's propagator, which also parses `tracestate`, but may be one for another format. */
function extractSender(root: Context, { traceparent, tracestate }: RecordHeaders): Context {
  const extracted = findRegistry()?.propagation?.extract(
    root,
    { traceparent, tracestate },
    { get: Reflect.get, keys: Object.keys },
  )
  const [, traceId, spanId, flags] = TRACEPARENT.exec(traceparent)!
  if (spanContextOf(extracted)?.traceId === traceId) return extracted!
  return root.setValue(SPAN_KEY, {
    spanContext: (): SpanContext => ({ traceId, spanId, traceFlags: parseInt(flags, 16), isRemote: true }),
  })
}
