// Builds all HTTP responses (JSON, streams and problems) with the common headers. Handlers never construct a `Response`
// directly.

import { COMMON_RESPONSE_HEADERS, type Problem, STREAM_RESPONSE_HEADERS } from '../wire/index.ts'
import { markCompressibleIfLarge } from './response-compression.ts'

/**
 * Shared response options, which are never modified. Copying a prebuilt `Headers` object is three times as fast as
 * converting a plain object.
 */
const defaultInit: ResponseInit = { status: 200, headers: new Headers(COMMON_RESPONSE_HEADERS) }
const jsonInit: ResponseInit = {
  status: 200,
  headers: new Headers({ ...COMMON_RESPONSE_HEADERS, 'content-type': 'application/json' }),
}

/** Creates a response from serialized JSON. A byte array is copied. */
export function jsonTextResponse(
  json: string | Uint8Array,
  status = 200,
  more?: Readonly<Record<string, string>>,
): Response {
  const text = json as string | Uint8Array<ArrayBuffer>
  const init =
    status === 200 && more === undefined
      ? jsonInit
      : { status, headers: { ...COMMON_RESPONSE_HEADERS, 'content-type': 'application/json', ...more } }
  return markCompressibleIfLarge(new Response(text, init), json)
}

export function jsonResponse(value: unknown, status = 200, more?: Readonly<Record<string, string>>): Response {
  return jsonTextResponse(JSON.stringify(value), status, more)
}

export function bodyResponse(
  body: Uint8Array | ReadableStream<Uint8Array> | null,
  contentType: string,
  more: Readonly<Record<string, string>> = {},
): Response {
  const sent = body as Uint8Array<ArrayBuffer> | ReadableStream<Uint8Array> | null
  const response = new Response(sent, defaultInit)
  response.headers.set('content-type', contentType)
  if (body instanceof ReadableStream)
    for (const [name, value] of Object.entries(STREAM_RESPONSE_HEADERS)) response.headers.set(name, value)
  for (const name in more) response.headers.set(name, more[name])
  return response
}

const PROBLEM = Symbol('problem')

/**
 * Returns the problem that a response was created from. Returns null if it is not an error or was relayed from another
 * broker.
 */
export function problemOfResponse(response: Response): Problem | null {
  return response.status < 400 ? null : ((response as { [PROBLEM]?: Problem })[PROBLEM] ?? null)
}

/** Attaches a problem to an error response, so that metrics and logs report its code. */
export function withProblem(response: Response & { [PROBLEM]?: Problem }, problem: Problem): Response {
  response[PROBLEM] = problem
  return response
}

export function problemResponse(problem: Problem): Response {
  const response = withProblem(problem.response(), problem)
  for (const [name, value] of Object.entries(COMMON_RESPONSE_HEADERS)) response.headers.set(name, value)
  return response
}
