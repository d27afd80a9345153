// Makes an EventSource reconnect after temporary errors. A browser closes an EventSource permanently if a response has
// any status other than 200, but reconnects if a stream ends.

import { problemOfResponse, type RequestHeaderMap } from '../../http/index.ts'
import { encodeErrorStream } from '../../frontends/subscriptions/index.ts'

/**
 * Converts a temporary error to a 200 response if the client is an EventSource. The response stream sets the
 * reconnection delay, reports the error and then ends. Returns any other response unchanged.
 */
export function keepEventSourceOpen(method: string, headers: RequestHeaderMap, response: Response): Response {
  if (response.status < 429 || method !== 'GET' || headers['accept'] !== 'text/event-stream') return response
  const problem = problemOfResponse(response)
  if (problem === null || !problem.body().retryable) return response
  const retryAfterMs = 1_000 * Number(response.headers.get('retry-after'))
  const stream = new Response(encodeErrorStream(problem, retryAfterMs), { headers: response.headers })
  stream.headers.set('content-type', 'text/event-stream')
  return stream
}
