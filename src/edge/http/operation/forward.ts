// Forwards a control request whose body has already been read.

import type { ControlPathDeps, ControlRequestContext } from './table.ts'

export function forwardControlRequest(
  path: Pick<ControlPathDeps, 'forwardToBroker'>,
  { caller, request, body }: Pick<ControlRequestContext, 'caller' | 'request' | 'body'>,
  address: string,
): Promise<Response> {
  const headers = new Headers(request.headers)
  headers.delete('content-encoding')
  headers.delete('transfer-encoding')
  headers.set('content-length', String(body.length))
  const copy = new Request(request.url, {
    method: request.method,
    headers,
    body: body.length === 0 ? null : body.slice(),
  })
  return path.forwardToBroker(copy, caller, address)
}
