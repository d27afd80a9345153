// Sends the console's HTTP requests. Error responses are thrown with the broker's message. An unreachable broker is
// reported in one banner at the top of the page until it responds again.

import { signal } from '@preact/signals'
import { stringifyRequest } from '../../../../core/foundation/base/index.ts'
import { formatProblem, type ProblemDocument, withoutOutcome } from './problem-text.ts'
import { authorizationHeaders, apiKeyVersion, hasApiKey, hasProxyLogin, requireSignIn } from './key.ts'

export interface ApiRequestOptions {
  readonly method?: 'GET' | 'POST' | 'PUT' | 'PATCH' | 'DELETE'
  readonly contentType?: string
  readonly body?: string
  /** Headers to send in addition to the default ones. */
  readonly headers?: Readonly<Record<string, string>>
}

/** An error response from the broker. Any other error means that no response arrived. */
export class ApiError extends Error {
  readonly problem: ProblemDocument
  /** The ID that identifies the request in the broker's log. */
  readonly requestId: string | null

  constructor(problem: ProblemDocument, requestId: string | null) {
    super(formatProblem(problem))
    this.problem = problem
    this.requestId = requestId
  }
}

/** The time since which the broker has been unreachable, or null while it responds. */
export const brokerUnreachableSince = signal<number | null>(null)

/** Whether a login proxy refuses this page's requests. Only a reload can take the user through its login. */
export const hasLoginEnded = signal(false)

/** Sends a GET request and returns the parsed JSON response. */
export async function fetchJson<Result>(to: string): Promise<Result> {
  return JSON.parse(await fetchText(to)) as Result
}

export type ChangeMethod = 'POST' | 'PUT' | 'PATCH' | 'DELETE'

/** Sends a request that changes nothing although it is not a GET, such as a dry run. */
export async function queryJson<Result>(method: ChangeMethod, to: string, body?: unknown): Promise<Result> {
  return JSON.parse(await exchange(to, jsonRequest(method, body))) as Result
}

let runningActionCount = 0

/** Runs `act`, which may send changes. Only `useAsyncAction` calls this, so no control can skip its rules. */
export async function permitChanges(act: () => Promise<void> | void): Promise<void> {
  runningActionCount++
  try {
    await act()
  } finally {
    runningActionCount--
  }
}

/** Sends a change with an optional JSON body and returns the parsed JSON response. */
export function sendJson<Result>(method: ChangeMethod, to: string, body?: unknown): Promise<Result> {
  return sendChange(to, jsonRequest(method, body), 'Check whether it was made before you try again.')
}

/** The idempotency keys of the writes that may have been stored, by their request. */
const unconfirmedWrites = new Map<string, string>()

/** Whether `sendWrite` has sent this request before, and has not seen it succeed. */
export function isUnconfirmed(to: string, sent: ApiRequestOptions): boolean {
  return unconfirmedWrites.has(JSON.stringify([to, sent]))
}

/**
 * Sends a change with an `Idempotency-Key`, which its repeats share until one has succeeded. By default, a repeat is a
 * request with the same content. A control whose requests look alike, although the user means them anew after leaving it,
 * passes its own `unconfirmed`. Any request from that control to the same path then counts as a repeat.
 */
export async function sendWrite<Result>(
  to: string,
  sent: ApiRequestOptions,
  unconfirmed: Map<string, string> = unconfirmedWrites,
): Promise<Result> {
  const isByContent = unconfirmed === unconfirmedWrites
  const request = isByContent ? JSON.stringify([to, sent]) : to
  const key = unconfirmed.get(request) ?? crypto.getRandomValues(new Uint32Array(4)).join('-')
  unconfirmed.set(request, key)
  const headers = { ...sent.headers, 'idempotency-key': key }
  const advice = isByContent ? 'Try again: the same input is stored only once.' : 'Try again without leaving this view.'
  const result = await sendChange<Result>(to, { ...sent, headers }, advice)
  unconfirmed.delete(request)
  return result
}

async function sendChange<Result>(to: string, sent: ApiRequestOptions, advice: string): Promise<Result> {
  if (runningActionCount === 0) throw new Error('The console has tried to make a change outside of an action')
  try {
    return JSON.parse(await exchange(to, sent)) as Result
  } catch (error) {
    if (!isUnanswered(error as Error) || hasLoginEnded.peek()) throw error
    throw new Error(`The broker has not responded, so the change may or may not have been made. ${advice}`, {
      cause: error,
    })
  }
}

export function jsonRequest(method: ChangeMethod, body: unknown): ApiRequestOptions {
  return body === undefined ? { method } : { method, contentType: JSON_TYPE, body: stringifyRequest(body) }
}

/** Every response of a broker has a request ID, so one without it comes from a proxy. */
export function isUnanswered(error: Error): boolean {
  return !(error instanceof ApiError) || (error.problem.code === 'internal' && error.requestId === null)
}

/** Throws if the broker does not accept `key`. */
export async function verifyApiKey(key: string): Promise<void> {
  if (!/^[!-~]+$/.test(key)) throw new Error('An API key or JWT contains only ASCII characters and no spaces')
  await exchange('v1/whoami', { headers: { authorization: `Bearer ${key}` } })
}

export const JSON_TYPE = 'application/json'

/** Sends a GET request and returns the response text. */
export function fetchText(to: string): Promise<string> {
  return exchange(to, {})
}

/** Returns the response text. Throws `ApiError` for any error status, including one from a proxy. */
async function exchange(to: string, sent: ApiRequestOptions): Promise<string> {
  const response = await fetchResponse(to, sent)
  const text = await response.text()
  if (response.ok) return text
  throw toApiError(response, text, sent.method)
}

/** Sends a GET request and returns the response body as bytes. */
export async function fetchBytes(to: string): Promise<Uint8Array<ArrayBuffer>> {
  const response = await fetchResponse(to, {})
  if (response.ok) return new Uint8Array(await response.arrayBuffer())
  throw toApiError(response, await response.text())
}

/** Sends a GET request and returns the response headers without reading the body. */
export async function fetchHeaders(to: string): Promise<Headers> {
  const response = await fetchResponse(to, {})
  if (!response.ok) throw toApiError(response, await response.text())
  await response.body?.cancel()
  return response.headers
}

/** Streams an NDJSON response and calls `onLine` for each line, until the response ends or `aborted` fires. */
export async function fetchLines(to: string, aborted: AbortSignal, onLine: (line: string) => void): Promise<void> {
  const response = await fetchResponse(to, { accept: 'application/x-ndjson', aborted })
  if (!response.ok) throw toApiError(response, await response.text())
  let rest = ''
  for await (const text of response.body!.pipeThrough(new TextDecoderStream())) {
    const lines = (rest + text).split('\n')
    rest = lines.pop()!
    for (const line of lines) if (line !== '') onLine(line)
  }
}

interface FetchOptions extends ApiRequestOptions {
  readonly accept?: string
  readonly aborted?: AbortSignal
}

/** Whether a redirect has led to the API, so that the redirects of this proxy do not mean a login. */
let isApiRedirected = false

async function fetchResponse(to: string, options: FetchOptions): Promise<Response> {
  const { method = 'GET', contentType, body, accept, aborted } = options
  const headers = {
    ...authorizationHeaders(),
    ...options.headers,
    ...(contentType !== undefined && { 'content-type': contentType }),
    ...(accept !== undefined && { accept }),
  }
  const keyVersion = apiKeyVersion.peek()
  const response = await fetch(to, {
    method,
    headers,
    // Following a redirect to a login page would fail like a lost connection.
    redirect: hasProxyLogin.peek() && !isApiRedirected ? 'manual' : 'follow',
    ...(body !== undefined && { body }),
    ...(aborted !== undefined && { signal: aborted }),
  }).catch((error: unknown) => {
    if (aborted?.aborted === true) throw error
    brokerUnreachableSince.value ??= Date.now()
    throw new Error('Cannot connect to the broker')
  })
  brokerUnreachableSince.value = null
  isApiRedirected ||= response.redirected && response.headers.get('content-type')?.includes('json') === true
  hasLoginEnded.value = isLoginRequest(response)
  if (hasLoginEnded.value) throw new Error('Your session has ended')
  // A 401 response means that the current key is invalid only if the request was sent with that key.
  const usedCurrentKey = keyVersion === apiKeyVersion.peek() && options.headers?.['authorization'] === undefined
  if (response.status === 401 && usedCurrentKey) {
    const { problem, message } = toApiError(response, await response.clone().text())
    requireSignIn(hasApiKey() || problem.code !== 'token-missing' ? message : null)
  }
  return response
}

/** The API never redirects, and all of its errors are problem documents. */
function isLoginRequest({ type, status, headers }: Response): boolean {
  if (type === 'opaqueredirect') return true
  const isOfBroker = headers.get('content-type')?.includes('problem+json') === true
  return hasProxyLogin.peek() && (status === 401 || status === 403) && !isOfBroker
}

function toApiError(response: Response, text: string, method = 'GET'): ApiError {
  const problem = parseProblem(text) ?? {
    title: `The request failed with HTTP status ${response.status}`,
    code: 'internal',
  }
  return new ApiError(method === 'GET' ? withoutOutcome(problem) : problem, response.headers.get('naru-request-id'))
}

function parseProblem(text: string): ProblemDocument | null {
  try {
    const value: unknown = JSON.parse(text)
    return typeof value === 'object' && value !== null && 'code' in value && 'title' in value
      ? (value as ProblemDocument)
      : null
  } catch {
    return null
  }
}
