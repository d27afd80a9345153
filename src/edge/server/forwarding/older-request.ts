// Rewrites a request that is about to be forwarded to a broker that may run an earlier version. Such a broker rejects
// unknown fields, so the optional fields that it does not know are removed from the body.

import { limits, schema, stringifyRequest } from '../../../core/foundation/base/index.ts'
import { type HttpRequestContext, parseContentLength } from '../../http/index.ts'
import { Problem, transcodeToUtf8ByBom } from '../../wire/index.ts'
import type { ForwardedRequestDeps } from './forwarded-request.ts'

/** Calls `send` with a copy of the call whose JSON body lacks the given fields. */
export async function sendWithoutFields(
  { bodies, bodyMemory }: ForwardedRequestDeps,
  call: HttpRequestContext,
  fields: readonly string[],
  send: (call: HttpRequestContext) => Promise<Response>,
): Promise<Response> {
  const { request } = call
  const share = bodyMemory.reserve()
  try {
    const content = await bodies.readContent(request, call.headers, limits.CONTROL_REQUEST_BYTES_MAX, share)
    if (content instanceof Problem)
      return await bodies.refuse(request, parseContentLength(call.headers['content-length']), content)
    const given = schema.parseJson(transcodeToUtf8ByBom(content))
    const hasField = schema.isObject(given) && fields.some((field) => field in given)
    const body = hasField
      ? Buffer.from(
          stringifyRequest(Object.fromEntries(Object.entries(given).filter(([name]) => !fields.includes(name)))),
        )
      : Buffer.from(content)
    const { 'content-encoding': _, 'transfer-encoding': __, ...kept } = call.headers
    const headers = { ...kept, 'content-length': String(body.length) }
    const { method, url, signal } = request
    return await send({
      ...call,
      headers,
      request: new Request(url, { method, headers, body, signal }),
      connection: null,
    })
  } finally {
    share.end()
  }
}
