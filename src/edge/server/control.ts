// Adapts a control operation to a route handler. The handler reads the query and body as the operation declares them,
// rejects invalid requests and runs the operation.

import { limits } from '../../core/base/index.ts'
import { Problem } from '../wire/index.ts'
import {
  problemAnswer,
  declaredBytes,
  mediaTypeOf,
  otherCharset,
  type Call,
  type HeaderBag,
  Query,
  type Address,
  type Operation,
} from '../http/index.ts'
import type { Edge, Route } from './route.ts'

export function controlHandler(operation: Operation): Route['handle'] {
  const known = (operation.query ?? []).map(({ name }) => name)
  return (edge, address, call) => run(operation, known, edge, address, call)
}

async function run(
  operation: Operation,
  known: readonly string[],
  { data: { bodies, room }, control }: Edge,
  address: Address,
  { request, caller, headers, queryText, connection }: Call,
): Promise<Response> {
  const declared = declaredBytes(headers['content-length'])
  const query = Query.parse(queryText, known)
  if (query instanceof Problem) return bodies.refuse(request, declared, query)
  const share = room.share()
  try {
    const body = await bodies.whole(request, declared, limits.CONTROL_REQUEST_BYTES_MAX, share)
    if (body instanceof Problem) return await bodies.refuse(request, declared, body)
    const fault = bodyFault(operation, headers, body)
    if (fault !== null) return problemAnswer(fault)
    const answer = await operation.run(control, { address, caller, query, headers, body, request, connection })
    return operation.method === 'HEAD' ? new Response(null, answer) : answer
  } finally {
    share.end()
  }
}

function bodyFault(operation: Operation, headers: HeaderBag, body: Uint8Array): Problem | null {
  if (operation.body === undefined) {
    return body.length === 0 ? null : new Problem('malformed', `This ${operation.method} request must not have a body`)
  }
  if (body.length === 0) {
    return operation.body.isOptional ? null : new Problem('malformed', 'This request requires a JSON body')
  }
  const contentType = headers['content-type']
  if (contentType === undefined) return null
  if (mediaTypeOf(contentType) === 'application/json') return otherCharset(contentType)
  return new Problem(
    'unsupported-media-type',
    'This operation requires Content-Type: application/json. With curl, use --json.',
  )
}
