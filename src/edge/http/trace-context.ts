// Parses and formats the `traceparent` and `tracestate` headers of W3C Trace Context.

import { type HeaderNameValuePair, encodeSharedHeaders } from '../../core/storage/record/index.ts'
import type { RequestHeaderMap } from './call.ts'

export interface TraceContext {
  /** The trace id, as 32 hexadecimal digits. */
  readonly traceId: string
  /** The id of the caller's span, as 16 hexadecimal digits. */
  readonly spanId: string
  /** Whether the originator of the trace requested that it be recorded. */
  readonly isSampled: boolean
}

/**
 * Matches a `tracestate` of up to 512 characters. The standard requires systems to propagate values up to that length.
 */
const TRACESTATE = /^[\x20-\x7e]{1,512}$/
/** Matches a `traceparent`. Future versions may append fields. */
const TRACEPARENT_PATTERN = /^([0-9a-f]{2})-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})(-.*)?$/
const ZEROS = /^0+$/
const SAMPLED = 1

/** Parses a `traceparent` header. Returns null if it is invalid, and the request is then treated as having none. */
export function readTraceparent(text: string): TraceContext | null {
  const [, version, traceId, spanId, flags, more] = TRACEPARENT_PATTERN.exec(text) ?? []
  if (version === undefined || version === 'ff' || (version === '00' && more !== undefined)) return null
  if (ZEROS.test(traceId) || ZEROS.test(spanId)) return null
  return { traceId, spanId, isSampled: (Number.parseInt(flags, 16) & SAMPLED) !== 0 }
}

export function formatTraceparent({ traceId, spanId }: Pick<TraceContext, 'traceId' | 'spanId'>): string {
  return `00-${traceId}-${spanId}-01`
}

/**
 * Encodes the request's trace headers as record headers, so that consumers can continue the trace. Returns undefined if
 * there is no valid `traceparent`.
 */
export function traceHeaders(headers: RequestHeaderMap): Uint8Array | undefined {
  if (headers['traceparent'] === undefined) return undefined
  const pairs = traceHeaderPairs(headers)
  return pairs.length === 0 ? undefined : encodeSharedHeaders(pairs)
}

/** Returns the request's trace headers, or an empty list if there is no valid `traceparent`. */
export function traceHeaderPairs({ traceparent, tracestate }: RequestHeaderMap): HeaderNameValuePair[] {
  if (traceparent === undefined || readTraceparent(traceparent) === null) return []
  const state: HeaderNameValuePair[] = isValidTracestate(tracestate) ? [['tracestate', tracestate]] : []
  return [['traceparent', traceparent], ...state]
}

export function isValidTracestate(tracestate: string | undefined): tracestate is string {
  return tracestate !== undefined && TRACESTATE.test(tracestate)
}
