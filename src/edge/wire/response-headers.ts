// Security headers for every response except console pages, which have their own policy. Browsers must not sniff the
// content type, cache the response, or embed it in another site's page, which could use that to probe for topics.

export const COMMON_RESPONSE_HEADERS = {
  'x-content-type-options': 'nosniff',
  'cache-control': 'no-store',
  'cross-origin-resource-policy': 'same-origin',
  'content-security-policy': "frame-ancestors 'none'",
} as const
