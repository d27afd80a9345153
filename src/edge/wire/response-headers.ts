// Security headers for every response except console pages, which have their own policy. They stop browsers from
// sniffing the content type, caching the response, or embedding it in another site's page. Embedding would let that
// site probe which topics exist.

export const COMMON_RESPONSE_HEADERS = {
  'x-content-type-options': 'nosniff',
  'cache-control': 'no-store',
  'cross-origin-resource-policy': 'same-origin',
  'content-security-policy': "frame-ancestors 'none'",
} as const

/** Stops a proxy from buffering or compressing a stream, either of which would delay its records. */
export const STREAM_RESPONSE_HEADERS = {
  'cache-control': 'no-store, no-transform',
  'x-accel-buffering': 'no',
} as const
