// Decides whether an HTTP response is the broker's. A proxy can return its own page with any status, before or after the
// broker has executed the request. The status and the media type therefore prove nothing, and only the content counts.

import type { Problem } from '../../openapi/client/index.ts'
import { offsetOfKeyResponse } from '../core/foundation/base/index.ts'
import { LostWriteError } from './host-fetch.ts'

/** What one request has returned. `data` is the body of a successful response, as text unless it is a key or a stream. */
export interface Exchange<Data = unknown> {
  readonly data?: Data | undefined
  readonly error?: unknown
  readonly request?: Request | undefined
  readonly response?: Response | undefined
}

export type Verdict =
  | { readonly kind: 'success'; readonly data: unknown }
  | { readonly kind: 'problem'; readonly problem: Problem }
  /** A proxy has refused the body for its size, and has not forwarded it. */
  | { readonly kind: 'too-large' }
  /**
   * No response of a broker has arrived. The request may have been applied. `isSuspect` is set if the server has reported
   * no failure, which points to a wrong address, proxy or test double rather than to an outage.
   */
  | { readonly kind: 'foreign'; readonly cause: unknown; readonly isSuspect: boolean }

/**
 * A field that the successful response of each route has in every release. A route is the method and the path after
 * `/v1/`, with `_` for every second segment. The first match applies. If a response has several forms, `|` separates
 * their fields.
 */
const REQUIRED_FIELDS: readonly (readonly [route: RegExp, field: string])[] = [
  [/^GET (topics.*)?records$|\/(receive|poll)$/, 'records'],
  [/^POST (topics.*)?(records|batches)$|^(PUT|DELETE) .*\/(keys\/_|offsets|dead|scheduled)$/, 'count'],
  [/queues\/_\/(n?ack|release|postpone|extend|visibility|retry|redrive|discard)$/, 'count'],
  [/ topics\/_(\/(resize|partitions|(queues|webhooks|scheduled)\/_(\/(pause|resume|purge|order|rotate))?))?$/, 'topic'],
  [/ queues\/_$/, 'queue'],
  [/^POST queues\/_\/jobs$/, 'jobs|duplicate'],
  [/^GET queues\/_\/result$/, 'status'],
  [/^DELETE .*members\/_$/, 'member'],
  [/members\/_(\/heartbeat)?$/, 'generation'],
  [/ schedules\/_/, 'name'],
  [/queues\/_\/cancel$/, 'isCancelled'],
  [/\/dead\/_$/, 'reasons'],
  [/\/push\/_$/, 'outcome'],
  [/^POST .*\/erasures$/, 'topic'],
  [/ producers$/, 'producerId'],
  [/ tickets$/, 'ticket'],
  [/ tickets\/_$/, 'creator'],
  [/ whoami$/, 'principal'],
]
/** The response of each of these routes has a field that is named like its last segment. */
const LIST_ROUTE =
  /^GET (?:topics.*\/)?(topics|queues|uses|jobs?|attempts|scheduled|schedules|webhooks|rejections|keys|erasures)$/
const NOT_MODIFIED = 304
const TOO_LARGE = 413
const EXCERPT_CHARS_MAX = 120

/** Judges the response of the broker at `baseUrl`. `parse` reads a JSON body. */
export function judgeResponse(
  { data, error, request, response }: Exchange,
  baseUrl: string,
  parse: (text: string) => unknown = JSON.parse,
): Verdict {
  if (request === undefined || response === undefined || error instanceof Error)
    return { kind: 'foreign', cause: error, isSuspect: error instanceof LostWriteError }
  const { ok, status, headers } = response
  if (!ok && isProblem(error)) return { kind: 'problem', problem: error }
  if (status === TOO_LARGE && request.headers.has('content-type')) return { kind: 'too-large' }
  // nginx also turns its own page into a 304 for a write with `If-None-Match: *`, which a broker never answers so.
  if (status === NOT_MODIFIED && request.method === 'GET' && request.headers.has('if-none-match'))
    return { kind: 'success', data: null }
  const route = routeOf(request, baseUrl)
  let lacks: string | null = null
  if (ok && error === undefined) {
    // A load balancer may answer health checks itself.
    if (route === 'GET ') return { kind: 'success', data }
    if (typeof data === 'string') {
      const body = parseObject(data, parse)
      const names = requiredFieldOf(route)?.split('|')
      if (names?.some((name) => name in body) ?? Object.keys(body).length > 0) return { kind: 'success', data: body }
      lacks = names === undefined ? 'a JSON object' : `the JSON field "${names[0]}"`
    } else if (route.endsWith('/keys/_')) {
      if (offsetOfKeyResponse(headers) !== null) return { kind: 'success', data }
      lacks = "the header Naru-Offset or a broker's ETag"
    } else {
      if (headers.get('content-type')?.startsWith('text/event-stream')) return { kind: 'success', data }
      lacks = 'the media type text/event-stream'
    }
  }
  const shown = excerptOf(error ?? data)
  const received = `received status ${status}${lacks === null ? '' : ` without ${lacks}`}`
  return {
    kind: 'foreign',
    cause: new Error(`${received} from a server that is not a Naru broker${shown && `: ${shown}`}`),
    isSuspect: lacks !== null,
  }
}

/** Returns undefined for a route that may return any object. */
export function requiredFieldOf(route: string): string | undefined {
  return REQUIRED_FIELDS.find(([pattern]) => pattern.test(route))?.[1] ?? LIST_ROUTE.exec(route)?.[1]
}

/** Whether a response body is a broker's problem document, as opposed to a proxy's error page. */
export function isProblem(value: unknown): value is Problem {
  return typeof value === 'object' && value !== null && 'code' in value && 'outcome' in value && 'retryable' in value
}

export function routeOf({ method, url }: Pick<Request, 'method' | 'url'>, baseUrl: string): string {
  const segments = url.split('?', 1)[0].split('/')
  const path = segments.slice(baseUrl.split('/').length + 1).map((segment, i) => (i % 2 === 0 ? segment : '_'))
  return `${method} ${path.join('/')}`
}

/** Returns an empty object unless the text is a complete JSON object. */
function parseObject(text: string, parse: (text: string) => unknown): object {
  try {
    return /^\s*\{/.test(text) ? (parse(text) as object) : {}
  } catch {
    return {}
  }
}

/** Returns the start of a body as one line, without markup. */
function excerptOf(body: unknown): string {
  let text = typeof body === 'string' ? body : JSON.stringify(body ?? {}).replace(/^\{\}$/, '')
  if ((body as ArrayBuffer | undefined)?.byteLength) text = new TextDecoder().decode(body as ArrayBuffer)
  const line = text.slice(0, 2_000).replace(/(<[^>]*>|[\0- \x7f-\x9f])+/g, ' ')
  return line.trim().slice(0, EXCERPT_CHARS_MAX)
}
