// Encodes results and errors in the protocol of their request. This includes the errors with which the server rejects a
// request before it reaches the SQS API.

import { parseContentLength, problemOfResponse, type RequestHeaderMap, withProblem } from '../../http/index.ts'
import { COMMON_RESPONSE_HEADERS } from '../../wire/index.ts'
import { targetActionOf } from './endpoint.ts'
import { SqsError } from './errors.ts'
import { encodeQueryError, encodeQueryResponse } from './query-protocol.ts'
import { RETRY_INTERVAL_MS } from './sqs-call.ts'

export const REQUEST_ID_HEADER = 'x-amzn-requestid'
/** The largest form that is read to find the action of a rejected request. */
const REJECTED_FORM_BYTES_MAX = 8 * 1024

export class SqsResponder {
  readonly isJson: boolean
  readonly requestId: string = crypto.randomUUID()
  /** The action that the client names. In the Query protocol, it is empty until the body has been read. */
  action: string

  constructor(headers: RequestHeaderMap) {
    const action = targetActionOf(headers)
    this.isJson = action !== undefined
    this.action = action ?? ''
  }

  get contentType(): string {
    return this.isJson ? 'application/x-amz-json-1.0' : 'text/xml; charset=utf-8'
  }

  encode(result: object | null): string {
    return this.isJson ? JSON.stringify(result ?? {}) : encodeQueryResponse(this.action, result, this.requestId)
  }

  succeed(result: object | null): Response {
    return new Response(this.encode(result), { headers: this.#headers() })
  }

  /** Whether the client gets no messages instead of this error, because some workers exit if a receive fails. */
  hides({ isTransient, problem }: SqsError): boolean {
    const isOverQuota = problem.code === 'quota' && problem.numbers['quota'] !== 'credentials'
    return this.action === 'ReceiveMessage' && (isTransient || isOverQuota)
  }

  fail(error: SqsError): Response {
    if (this.hides(error)) return this.succeed({})
    const { type, code, fault, message, status, problem } = error
    const body = this.isJson
      ? JSON.stringify({ __type: `com.amazonaws.sqs#${type}`, message })
      : encodeQueryError(error, this.requestId)
    const headers = { ...this.#headers(), 'x-amzn-query-error': `${code};${fault}` }
    return withProblem(new Response(body, { status, headers }), problem)
  }

  /** Converts a native error response, and keeps its other headers. Returns any other response unchanged. */
  convert(native: Response): Response {
    const problem = problemOfResponse(native)
    if (problem === null || native.headers.has(REQUEST_ID_HEADER)) return native
    const response = this.fail(SqsError.of(problem))
    for (const [name, value] of native.headers) if (!name.startsWith('content-')) response.headers.set(name, value)
    return response
  }

  #headers(): Record<string, string> {
    return { ...COMMON_RESPONSE_HEADERS, 'content-type': this.contentType, [REQUEST_ID_HEADER]: this.requestId }
  }
}

/**
 * Converts the error response of a broker that cannot serve requests. The pause keeps a worker from polling in a tight
 * loop, and bounds the wait for a form.
 */
export async function convertUnavailableResponse(
  request: Request,
  headers: RequestHeaderMap,
  native: Response,
): Promise<Response> {
  const responder = new SqsResponder(headers)
  const pause = Bun.sleep(RETRY_INTERVAL_MS)
  const bytes = parseContentLength(headers['content-length'])
  if (!responder.isJson && bytes > 0 && bytes <= REJECTED_FORM_BYTES_MAX) {
    const form = await Promise.race([request.text().catch(() => ''), pause.then(() => '')])
    responder.action = new URLSearchParams(form).get('Action') ?? ''
  }
  const response = responder.convert(native)
  if (response.ok) await pause
  return response
}
