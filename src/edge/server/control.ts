// Adapts a control operation to a route handler. The handler reads the query and body as the operation declares them,
// rejects invalid requests and runs the operation.

import { limits } from '../../core/foundation/base/index.ts'
import { transcodeToUtf8ByBom, Problem } from '../wire/index.ts'
import {
  problemResponse,
  parseContentLength,
  mediaTypeOf,
  validateJsonCharset,
  type HttpRequestContext,
  type RequestHeaderMap,
  QueryParams,
  type RouteParams,
  type ControlOperation,
  isForwardedRequest,
  withSizeAdvice,
  CONTROL_SIZE_ADVICE,
} from '../http/index.ts'
import { OPERATIONS } from '../operations/index.ts'
import type { RouteContext, Route } from './route.ts'
import { runAudited } from './audited-operation.ts'

export function createControlHandler(operation: ControlOperation): Route['handle'] {
  const known = (operation.query ?? []).map(({ name }) => name)
  return (edge, address, call) => runOperation(operation, known, edge, address, call)
}

async function runOperation(
  operation: ControlOperation,
  known: readonly string[],
  { data: { bodies, bodyMemory, isAuditing }, control }: RouteContext,
  address: RouteParams,
  { request, caller, permit, headers, queryText, connection }: HttpRequestContext,
): Promise<Response> {
  const declared = parseContentLength(headers['content-length'])
  const query = QueryParams.parse(queryText, known)
  if (query instanceof Problem) return bodies.refuse(request, declared, query)
  const share = bodyMemory.reserve(address.topic)
  try {
    const binary = operation.body?.binary
    const content = await bodies.readContent(
      request,
      headers,
      binary?.bytesMax ?? limits.CONTROL_REQUEST_BYTES_MAX,
      share,
    )
    if (content instanceof Problem)
      return await bodies.refuse(request, declared, withSizeAdvice(content, CONTROL_SIZE_ADVICE))
    const body = binary === undefined ? transcodeToUtf8ByBom(content) : content
    const error = validateBody(operation, headers, body)
    if (error !== null) return problemResponse(error)
    const call = { address, caller, permit, query, headers, body, request, connection }
    // The broker that has forwarded a request may have an audit log although this one has none.
    const { audit, lists } = OPERATIONS[operation.id]
    const isAudited = audit !== undefined && (isAuditing || isForwardedRequest(call))
    const response = await (isAudited || lists !== undefined
      ? runAudited(operation, control, call, isAudited)
      : operation.run(control, call))
    return operation.method === 'HEAD' ? new Response(null, response) : response
  } finally {
    share.end()
  }
}

function validateBody(operation: ControlOperation, headers: RequestHeaderMap, body: Uint8Array): Problem | null {
  if (operation.body === undefined) {
    return body.length === 0 ? null : new Problem('malformed', `This ${operation.method} request must not have a body`)
  }
  if (body.length === 0) {
    return operation.body.isOptional ? null : new Problem('malformed', 'This request requires a JSON body')
  }
  const contentType = headers['content-type']
  if (contentType === undefined) return null
  const { binary } = operation.body
  if (binary !== undefined) {
    if (mediaTypeOf(contentType) === binary.mediaType) return null
    return new Problem('unsupported-media-type', `This operation requires Content-Type: ${binary.mediaType}.`)
  }
  if (mediaTypeOf(contentType) === 'application/json') return validateJsonCharset(contentType)
  return new Problem(
    'unsupported-media-type',
    'This operation requires Content-Type: application/json. With curl, use --json.',
  )
}
