// CORS headers, which allow a page from another origin to send requests and read the responses. `HostOriginGuard`
// decides which origins are trusted. Responses served to other origins have no CORS headers, so the browser hides them
// from the page.
//
// The header lists are derived from each exchange, so a new API header needs no change here: a preflight allows every
// header that it asks for, and a response exposes every header that it has.

import type { HttpRequestContext, RequestHeaderMap } from '../../http/index.ts'
import { COMMON_RESPONSE_HEADERS } from '../../wire/index.ts'

const ALLOWED_METHODS = 'GET, HEAD, POST, PUT, PATCH, DELETE, OPTIONS'
/**
 * Request headers that every preflight response allows, so that the browser can reuse a cached preflight result for
 * other requests.
 */
const REQUEST_HEADERS =
  'Accept, Authorization, Content-Type, Idempotency-Key, If-Match, Last-Event-ID, Naru-Request-Id, ' +
  'Producer-Epoch, Producer-Id, Producer-Seq'
/** Headers that every response exposes. They include `Naru-Request-Id`, which is set after the CORS headers. */
const EXPOSED_HEADERS =
  'Allow, ETag, Idempotency-Replayed, Location, Naru-Appended-At, Naru-Before, Naru-Caught-Up, Naru-Cursor, Naru-Full, ' +
  'Naru-Generation, Naru-Held-By, Naru-High-Watermark, Naru-Key, Naru-Leader, Naru-Leader-Epoch, Naru-Log-End-Offset, ' +
  'Naru-Log-Start-Offset, Naru-Member-State, Naru-Next-Offset, Naru-Offset, Naru-Partition, Naru-Partition-State, Naru-Request-Id, ' +
  'Naru-Resets, Naru-Search-Truncated, Naru-Served-By, Naru-State-Complete, Naru-Timestamp, Naru-Until, Retry-After'
const PREFLIGHT_MAX_AGE_SECONDS = '600'
/** Matches a lower-case HTTP header name (RFC 9110). It excludes `*`, which is a wildcard in CORS. */
const HEADER_NAME = /^[!#$%&'+.^_`|~0-9a-z-]+$/
/** Response headers that are already listed, or that only the browser itself needs. */
const UNLISTED_RESPONSE_HEADERS: ReadonlySet<string> = new Set([
  ...EXPOSED_HEADERS.toLowerCase().split(', '),
  ...Object.keys(COMMON_RESPONSE_HEADERS),
  'content-type',
  'vary',
])
const PRODUCE_PATH = /^\/v1\/(?:topics\/[^/]+\/(?:partitions\/[^/]+\/)?)?records$/

export function isCorsPreflight(method: string, headers: RequestHeaderMap): boolean {
  return method === 'OPTIONS' && headers['access-control-request-method'] !== undefined
}

/** Adds the CORS headers that allow a page from `origin` to read the response and its API headers. */
export function addCorsHeaders(response: Response, origin: string): Response {
  const others = [...response.headers.keys()].filter(
    (name) => !UNLISTED_RESPONSE_HEADERS.has(name) && !name.startsWith('access-control-'),
  )
  response.headers.set('access-control-allow-origin', origin)
  response.headers.set('access-control-expose-headers', [EXPOSED_HEADERS, ...others].join(', '))
  response.headers.append('vary', 'Origin')
  return response
}

/**
 * Builds the response to a CORS preflight, which only lists the allowed methods and headers. The actual request is
 * still subject to the Origin check.
 */
export function corsPreflightResponse(origin: string, requestedHeaders: string | null): Response {
  const named = (requestedHeaders ?? '').split(',').map((name) => name.trim().toLowerCase())
  const response = new Response(null, {
    status: 204,
    headers: {
      'access-control-allow-methods': ALLOWED_METHODS,
      'access-control-allow-headers': [REQUEST_HEADERS, ...named.filter((name) => HEADER_NAME.test(name))].join(', '),
      'access-control-max-age': PREFLIGHT_MAX_AGE_SECONDS,
      vary: 'Access-Control-Request-Headers',
      ...COMMON_RESPONSE_HEADERS,
    },
  })
  return addCorsHeaders(response, origin)
}

/**
 * Allows credentials on produce requests, because `navigator.sendBeacon` always includes them. Other routes do not
 * allow credentials. A page could otherwise use the browser's client certificate or a proxy's cookie to read data or
 * administer the cluster.
 */
export function allowCorsCredentialsForProduce(
  response: Response,
  { request, headers, path }: HttpRequestContext,
): Response {
  const method = request.method === 'OPTIONS' ? headers['access-control-request-method'] : request.method
  if (method === 'POST' && PRODUCE_PATH.test(path)) response.headers.set('access-control-allow-credentials', 'true')
  return response
}
