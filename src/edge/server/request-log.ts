// By what an answer and the lines of the log are known to be of one request, and a line for each request where the operator asks for that.
//
// A client may name its request itself. Otherwise refusals and all that is logged get a name, `<broker>-<start>-<number>`; a plain success
// without one is not worth its price.

import type { Events } from '../../core/ports/index.ts'
import type { Config } from '../config.ts'
import type { Call } from '../http/index.ts'
import type { Found } from './route.ts'

export const REQUEST_ID = 'naru-request-id'
const GIVEN = /^[A-Za-z0-9._-]{1,64}$/

export class RequestLog {
  readonly #events: Events
  readonly #wanted: Config['accessLog']
  readonly #slowMs: number
  readonly #prefix: string
  #count = 0

  constructor(
    nodeId: number,
    events: Events,
    { accessLog, slowRequestMs }: Pick<Config, 'accessLog' | 'slowRequestMs'>,
  ) {
    this.#events = events
    this.#wanted = accessLog
    this.#slowMs = slowRequestMs
    this.#prefix = `${nodeId}-${Date.now().toString(36)}-`
  }

  /** What a client names it, in a form that can be logged; else a new name. */
  idOf({ headers }: Pick<Call, 'headers'>): string {
    const given = headers[REQUEST_ID]
    return given !== undefined && GIVEN.test(given) ? given : this.#prefix + (this.#count++).toString(36)
  }

  /**
   * Called for every answer. Names it where that is due, and logs it where that is wanted. `seconds` is NaN where the request may have
   * waited on purpose.
   */
  answered(found: Found | null, call: Call, response: Response, code: string | null, seconds: number): void {
    const { status } = response
    const isLogged = this.#wanted !== 'off' && this.#isWanted(status, seconds * 1_000)
    if (status < 400 && !isLogged && call.headers[REQUEST_ID] === undefined) return
    // The leader that a request was passed on to has named it already.
    const requestId = response.headers.get(REQUEST_ID) ?? this.idOf(call)
    response.headers.set(REQUEST_ID, requestId)
    if (!isLogged) return
    this.#events.info('request', {
      requestId,
      operation: found?.route.operation?.id ?? call.request.method,
      path: call.path.slice(0, 256),
      status,
      code,
      ms: Number.isNaN(seconds) ? null : Math.round(seconds * 1e6) / 1_000,
      principal: call.caller.principal,
    })
  }

  #isWanted(status: number, ms: number): boolean {
    if (this.#wanted === 'all') return true
    return this.#wanted === 'errors' ? status >= 400 : ms >= this.#slowMs
  }
}
