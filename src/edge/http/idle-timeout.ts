// Controls a connection's idle timeout. Long polls and streams disable it and rely on their own deadlines. The handler
// must restore it before the last byte of the response, or Bun would keep an idle connection open forever.

import type { HttpRequestContext } from './call.ts'

/** Idle timeout between requests and within ordinary requests. Bun measures it in steps of four seconds. */
export const CONNECTION_IDLE_TIMEOUT_S = 32

type RequestConnection = Pick<HttpRequestContext, 'request' | 'connection'>

export function disableIdleTimeout({ request, connection }: RequestConnection): void {
  connection?.timeout(request, 0)
}

export function restoreIdleTimeout({ request, connection }: RequestConnection): void {
  connection?.timeout(request, CONNECTION_IDLE_TIMEOUT_S)
}
