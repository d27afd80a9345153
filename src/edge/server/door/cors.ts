// CORS headers, which allow a page from another origin to send requests and read the responses. `HostOriginGuard`
// decides which origins are trusted. Responses served to other origins have no CORS headers, so the browser hides them
// from the page.

import { COMMON_RESPONSE_HEADERS } from '../../wire/index.ts'

const ALLOWED_METHODS = 'GET, HEAD, POST, PUT, PATCH, DELETE, OPTIONS'
const REQUEST_HEADERS =
  'Accept, Authorization, Content-Type, Idempotency-Key, If-Match, Last-Event-ID, Naru-Request-Id, ' +
  'Producer-Epoch, Producer-Id, Producer-Seq'
const EXPOSED_HEADERS =
  'Allow, ETag, Idempotency-Replayed, Location, Naru-Appended-At, Naru-Caught-Up, Naru-Cursor, Naru-Full, Naru-Generation, ' +
  'Naru-Held-By, Naru-High-Watermark, Naru-Key, Naru-Leader, Naru-Leader-Epoch, Naru-Log-End-Offset, Naru-Log-Start-Offset, ' +
  'Naru-Member-State, Naru-Next-Offset, Naru-Partition-State, Naru-Request-Id, Naru-Served-By, Naru-Timestamp, Retry-After'
const PREFLIGHT_MAX_AGE_SECONDS = '600'

/** Adds the CORS headers that allow a page from `origin` to read the response and its API headers. */
export function addCorsHeaders(response: Response, origin: string): Response {
  response.headers.set('access-control-allow-origin', origin)
  response.headers.set('access-control-expose-headers', EXPOSED_HEADERS)
  response.headers.append('vary', 'Origin')
  return response
}

/**
 * Builds the response to a CORS preflight, which only lists the allowed methods and headers. The actual request is
 * still subject to the Origin check.
 */
export function corsPreflightResponse(origin: string, requestedHeaders: string | null): Response {
  const named = (requestedHeaders ?? '').split(',').map((name) => name.trim().toLowerCase())
  const recordHeaders = named.filter((name) => /^naru-header-[a-z0-9._-]+$/.test(name))
  const response = new Response(null, {
    status: 204,
    headers: {
      'access-control-allow-methods': ALLOWED_METHODS,
      'access-control-allow-headers': [REQUEST_HEADERS, ...recordHeaders].join(', '),
      'access-control-max-age': PREFLIGHT_MAX_AGE_SECONDS,
      ...COMMON_RESPONSE_HEADERS,
    },
  })
  return addCorsHeaders(response, origin)
}
