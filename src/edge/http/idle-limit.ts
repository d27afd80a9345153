// Controls a connection's idle timeout. Long polls and streams disable it and rely on their own deadlines. The handler
// must restore it before the last byte of the response, or Bun would keep an idle connection open forever.

import type { Call } from './call.ts'

/** Idle timeout between requests and within ordinary requests. Bun measures it in steps of four seconds. */
export const IDLE_S = 32

type Asked = Pick<Call, 'request' | 'connection'>

export function liftIdleLimit({ request, connection }: Asked): void {
  connection?.timeout(request, 0)
}

export function setIdleLimit({ request, connection }: Asked): void {
  connection?.timeout(request, IDLE_S)
}
