// Controls a connection's idle timeout. Long polls and streams disable it and rely on their own deadlines. The handler
// must restore it before the last byte of the response, or Bun would keep an idle connection open forever.

import type { HttpRequestContext } from './call.ts'

/** Idle timeout between requests and within ordinary requests. Bun measures it in steps of four seconds. */
export const CONNECTION_IDLE_TIMEOUT_S = 32
/**
 * Idle timeout after a response to a trusted proxy. A proxy that reuses a connection while the broker closes it returns
 * 502, so the proxy must close it first. Bun allows no longer timeout, and resets it for the next request.
 */
const PROXY_IDLE_TIMEOUT_S = 255

type RequestConnection = Pick<HttpRequestContext, 'request' | 'connection' | 'idleTimeout'>

export function disableIdleTimeout({ request, connection, idleTimeout }: RequestConnection): void {
  if (idleTimeout !== undefined) idleTimeout.isDisabled = true
  connection?.timeout(request, 0)
}

export function restoreIdleTimeout({ request, connection, idleTimeout }: RequestConnection): void {
  if (idleTimeout !== undefined) idleTimeout.isDisabled = false
  connection?.timeout(request, idleTimeout?.isExtended === true ? PROXY_IDLE_TIMEOUT_S : CONNECTION_IDLE_TIMEOUT_S)
}

/** Extends the timeout of a trusted proxy's connection. Call it once the handler has returned its response. */
export function extendIdleTimeout(call: RequestConnection): void {
  if (call.idleTimeout === undefined) return
  call.idleTimeout.isExtended = true
  if (!call.idleTimeout.isDisabled) restoreIdleTimeout(call)
}
