// Builds all HTTP responses (JSON, streams and problems) with the common headers. Handlers never construct a `Response`
// directly.

import { EVERY_ANSWER, type Problem } from '../wire/index.ts'

/**
 * Shared response options, which are never modified. Copying a prebuilt `Headers` costs a third as much as converting a
 * plain object.
 */
const everyAnswer: ResponseInit = { status: 200, headers: new Headers(EVERY_ANSWER) }
const forJson: ResponseInit = {
  status: 200,
  headers: new Headers({ ...EVERY_ANSWER, 'content-type': 'application/json' }),
}

/** Creates a response from serialized JSON. A byte array is copied. */
export function jsonText(json: string | Uint8Array, status = 200, more?: Readonly<Record<string, string>>): Response {
  const text = json as string | Uint8Array<ArrayBuffer>
  if (status === 200 && more === undefined) return new Response(text, forJson)
  return new Response(text, { status, headers: { ...EVERY_ANSWER, 'content-type': 'application/json', ...more } })
}

export function jsonAnswer(value: unknown, status = 200, more?: Readonly<Record<string, string>>): Response {
  return jsonText(JSON.stringify(value), status, more)
}

export function bodyAnswer(
  body: Uint8Array | ReadableStream<Uint8Array> | null,
  contentType: string,
  more: Readonly<Record<string, string>> = {},
): Response {
  const sent = body as Uint8Array<ArrayBuffer> | ReadableStream<Uint8Array> | null
  const response = new Response(sent, everyAnswer)
  response.headers.set('content-type', contentType)
  // Disable proxy buffering, which would delay a stream until it ends.
  if (body instanceof ReadableStream) response.headers.set('x-accel-buffering', 'no')
  for (const name in more) response.headers.set(name, more[name])
  return response
}

const PROBLEM = Symbol('problem')

/**
 * Returns the problem that a response was created from. Returns null if it is not an error or was relayed from another
 * broker.
 */
export function problemIn(response: Response): Problem | null {
  return response.status < 400 ? null : ((response as { [PROBLEM]?: Problem })[PROBLEM] ?? null)
}

export function problemAnswer(problem: Problem): Response {
  const response: Response & { [PROBLEM]?: Problem } = problem.response()
  response[PROBLEM] = problem
  for (const [name, value] of Object.entries(EVERY_ANSWER)) response.headers.set(name, value)
  return response
}
