// Authorizes and validates the push settings of a queue.

import { limits } from '../../../core/foundation/base/index.ts'
import type { PushUpdate } from '../../../core/services/queues/index.ts'
import type { AuthenticatedCaller } from '../../auth/index.ts'
import { generateSigningSecret, isReservedPushHeader } from '../../outbound/index.ts'
import { isValidPushHeaderName, omitUndefined, Problem, type PushRequestBody } from '../../wire/index.ts'
import type { Broker } from '../broker.ts'
import { authorizePart } from '../rules/admission.ts'

/** Authorizes and validates the `push` field of a request. An omitted or null field is returned unchanged. */
export async function parsePushUpdate(
  broker: Broker,
  caller: AuthenticatedCaller,
  topic: string,
  given: PushRequestBody | null | undefined,
): Promise<PushUpdate | Problem | null | undefined> {
  if (given === undefined) return undefined
  const denied = authorizePart(caller, 'putQueue', 'push', { topic })
  if (denied !== null || given === null) return denied
  const target = parsePushTarget(given)
  if (target instanceof Problem) return target
  const { url, headers } = target
  const reason = await broker.queues.push.checkUrl(url)
  if (reason !== null) return Problem.at('/push/url', `is denied by the push address policy: ${reason}`)
  return { ...omitUndefined({ ...given, headers }), url, secretIfNew: generateSigningSecret(), setBy: caller.principal }
}

/** Validates and normalizes the URL and the headers. */
export function parsePushTarget({
  url: text,
  headers: givenHeaders,
}: PushRequestBody): Pick<PushUpdate, 'url' | 'headers'> | Problem {
  const url = URL.parse(text)
  if (url === null || url.port === '0' || url.href.length > limits.QUEUE_PUSH_URL_CHARS_MAX)
    return Problem.at('/push/url', 'is not a valid push URL')
  if (url.username !== '' || url.password !== '')
    return Problem.at('/push/url', 'must not contain a user name or password. Send credentials in "push.headers".')
  const headers = givenHeaders && parseHeaders(givenHeaders)
  if (headers instanceof Problem) return headers
  return { url: url.origin + url.pathname + url.search, ...(headers && { headers }) }
}

function parseHeaders(given: Readonly<Record<string, string>>): NonNullable<PushUpdate['headers']> | Problem {
  const entries = Object.entries(given)
  if (entries.length > limits.QUEUE_PUSH_HEADERS_MAX)
    return Problem.at('/push/headers', `must have at most ${limits.QUEUE_PUSH_HEADERS_MAX} entries`)
  const headers = new Map<string, string>()
  for (const [givenName, value] of entries) {
    // Do not include the invalid name in the message. The user may have passed an entire header line, including a
    // credential.
    if (!isValidPushHeaderName(givenName))
      return Problem.at('/push/headers', 'a header name must have 1 to 64 characters from A-Z a-z 0-9 _ -')
    const name = givenName.toLowerCase()
    if (isReservedPushHeader(name) || headers.has(name))
      return Problem.at(`/push/headers/${givenName}`, 'is a reserved or duplicate header name')
    headers.set(name, value.trim())
  }
  return Array.from(headers, ([name, value]) => ({ name, value }))
}
