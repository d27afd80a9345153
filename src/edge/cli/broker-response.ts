// Decides whether a successful response is the broker's. A proxy can return its own page with status 200, before or
// after the broker has executed the request.

import { offsetOfKeyResponse } from '../../core/foundation/base/index.ts'

const NO_CONTENT = 204
const KEY_PATH = /^\/v1\/topics\/[^/]+\/keys\/[^/]+$/
/** A write to one of these paths has a `count` in its response. */
const RECORDS_PATH = /^\/v1\/(topics\/[^/]+\/(partitions\/[^/]+\/)?)?records$/
const API_MEDIA_TYPE = /^application\/(.*json|vnd\.naru\.batch)/

/** Returns a response with an unread body, or the reason why it is not the broker's. */
export async function checkBrokerResponse(method: string, url: string, response: Response): Promise<Response | string> {
  const { status, headers } = response
  const [path, type] = [url.split('?', 1)[0], headers.get('content-type') ?? '']
  const isKey = KEY_PATH.test(path)
  if (method === 'GET' && isKey)
    return offsetOfKeyResponse(headers) === null ? "its response has neither Naru-Offset nor a broker's ETag" : response
  // A load balancer may answer health checks itself.
  if (!path.startsWith('/v1/')) return type.startsWith('text/html') ? 'its response is a web page' : response
  const storesRecords = method !== 'GET' && (isKey || RECORDS_PATH.test(path))
  if (status === NO_CONTENT && !storesRecords) return response
  if (!API_MEDIA_TYPE.test(type)) return 'its response is not JSON'
  if (!storesRecords || type.includes('ndjson')) return response
  const text = await response.text().catch(() => '')
  return hasCount(text) ? new Response(text, { status, headers }) : 'its response does not confirm the write'
}

function hasCount(text: string): boolean {
  try {
    return 'count' in JSON.parse(text)
  } catch {
    return false
  }
}
