// Recognizes SQS requests, and reconstructs the URL that their client used in front of any reverse proxy.

import { type HttpRequestContext, mediaTypeOf, type RequestHeaderMap } from '../../http/index.ts'

const TARGET_PREFIX = 'AmazonSQS.'
/** Matches the paths outside the native API that need no percent-encoding. */
const PATH = /^\/(?!v1\/)[\w.~/-]{0,512}$/
/** Matches the part of a path that follows the endpoint. */
const QUEUE_PATH = /(?:\/(?:\d{1,32}|queue)\/[\w.-]{1,80})?\/?$/

export function isSqsRequest(method: string, path: string, headers: RequestHeaderMap): boolean {
  if (method !== 'POST' || !PATH.test(path)) return false
  const target = headers['x-amz-target']
  if (target !== undefined) return target.startsWith(TARGET_PREFIX)
  if (mediaTypeOf(headers['content-type'] ?? '') !== 'application/x-www-form-urlencoded') return false
  // An unsigned form at any other path is more likely a mistyped native request from curl.
  return path.search(QUEUE_PATH) === 0 || headers['authorization']?.startsWith('AWS4-') === true
}

/** Returns the action of a request in the JSON protocol, or undefined for the Query protocol. */
export function targetActionOf(headers: RequestHeaderMap): string | undefined {
  return headers['x-amz-target']?.slice(TARGET_PREFIX.length)
}

/** Returns the endpoint that the client used. A forged header can affect only the queue URLs that its sender receives. */
export function endpointOf({ request, headers, path }: HttpRequestContext): string {
  const isTls =
    request.url.startsWith('https:') ||
    /^https\b/i.test(headers['x-forwarded-proto'] ?? '') ||
    /^[^,]*\bproto="?https\b/i.test(headers['forwarded'] ?? '')
  const prefix = removedPrefixOf(headers) + path.replace(QUEUE_PATH, '')
  return `${isTls ? 'https' : 'http'}://${headers['host'] ?? 'localhost'}${prefix}`
}

/** Returns the paths that the client may have signed. Only some SDKs add a slash to the endpoint. */
export function clientPathsOf({ headers, path }: HttpRequestContext): string[] {
  const prefix = removedPrefixOf(headers)
  if (prefix === '') return [path]
  return [prefix + path, path, ...(path === '/' ? [prefix] : [])]
}

function removedPrefixOf({ 'x-forwarded-prefix': prefix = '' }: RequestHeaderMap): string {
  return PATH.test(prefix) ? prefix.replace(/\/$/, '') : ''
}
