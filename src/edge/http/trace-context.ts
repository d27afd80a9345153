// How a request says to which trace it belongs: the headers `traceparent` and `tracestate` of W3C Trace Context.

import { type HeaderText, sharedHeaders } from '../../core/record/index.ts'
import type { HeaderBag } from './call.ts'

export interface TraceContext {
  /** 32 hexadecimal digits. */
  readonly traceId: string
  /** 16 hexadecimal digits: the span that the request was sent in. */
  readonly spanId: string
  /** Whoever began the trace has it recorded. */
  readonly isSampled: boolean
}

/** As long as everybody has to pass it on. */
const TRACESTATE = /^[\x20-\x7e]{1,512}$/
/** Later versions may add parts at the end. */
const FORM = /^([0-9a-f]{2})-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})(-.*)?$/
const ZEROS = /^0+$/
const SAMPLED = 1

/** Null: it is none, and the request is treated as if it had none. */
export function readTraceparent(text: string): TraceContext | null {
  const [, version, traceId, spanId, flags, more] = FORM.exec(text) ?? []
  if (version === undefined || version === 'ff' || (version === '00' && more !== undefined)) return null
  if (ZEROS.test(traceId) || ZEROS.test(spanId)) return null
  return { traceId, spanId, isSampled: (Number.parseInt(flags, 16) & SAMPLED) !== 0 }
}

export function traceparentOf({ traceId, spanId }: Pick<TraceContext, 'traceId' | 'spanId'>): string {
  return `00-${traceId}-${spanId}-01`
}

/** What records keep of the trace of their request, so that whoever reads them can go on with it. Absent: it is not traced. */
export function traceHeaders({ traceparent, tracestate }: HeaderBag): Uint8Array | undefined {
  if (traceparent === undefined || readTraceparent(traceparent) === null) return undefined
  const state: HeaderText[] = isKept(tracestate) ? [['tracestate', tracestate]] : []
  return sharedHeaders([['traceparent', traceparent], ...state])
}

export function isKept(tracestate: string | undefined): tracestate is string {
  return tracestate !== undefined && TRACESTATE.test(tracestate)
}
