// Assigns request ids, which correlate a response with log lines, and writes the access log if it is enabled.
//
// A client can supply its own id. Otherwise, error responses and logged requests get an id of the form
// `<broker>-<start>-<number>`. Other successful requests get none, to avoid the overhead.

import type { EventLogger } from '../../core/foundation/ports/index.ts'
import { redactWebhookUrl } from '../frontends/api/webhooks/index.ts'
import type { Config } from '../config.ts'
import type { HttpRequestContext } from '../http/index.ts'
import type { RouteMatch } from './route.ts'

/** Log events never contain record keys. */
const RECORD_KEY_IN_PATH = /^(\/v1\/topics\/[^/]+\/keys\/)[^/]+/

export const REQUEST_ID_HEADER = 'naru-request-id'
const CLIENT_REQUEST_ID_PATTERN = /^[A-Za-z0-9._-]{1,64}$/
/** Maximum number of rejected origins that are logged. Each origin is logged once. */
const LOGGED_ORIGINS_MAX = 100

export class RequestLog {
  readonly #events: EventLogger
  readonly #mode: Config['accessLog']
  readonly #slowMs: number
  readonly #prefix: string
  readonly #rejectedOrigins = new Set<string>()
  #count = 0

  constructor(
    nodeId: number,
    events: EventLogger,
    { accessLog, slowRequestMs }: Pick<Config, 'accessLog' | 'slowRequestMs'>,
  ) {
    this.#events = events
    this.#mode = accessLog
    this.#slowMs = slowRequestMs
    this.#prefix = `${nodeId}-${Date.now().toString(36)}-`
  }

  /** Returns the client's request id if it is safe to log, otherwise a new id. */
  idOf({ headers }: Pick<HttpRequestContext, 'headers'>): string {
    const given = headers[REQUEST_ID_HEADER]
    return given !== undefined && CLIENT_REQUEST_ID_PATTERN.test(given)
      ? given
      : this.#prefix + (this.#count++).toString(36)
  }

  /**
   * Called for every response. Sets the request id header if needed and writes the access log entry if enabled.
   * `seconds` is NaN for long polls and streams.
   */
  recordResponse(
    found: RouteMatch | null,
    call: HttpRequestContext,
    response: Response,
    code: string | null,
    seconds: number,
  ): void {
    const { status } = response
    if (code === 'forbidden-origin') this.#logRejectedOrigin(call.headers['origin'])
    const isLogged = this.#mode !== 'off' && this.#shouldLog(status, seconds * 1_000)
    if (status < 400 && !isLogged && call.headers[REQUEST_ID_HEADER] === undefined) return
    // A forwarded request may already have an id from the leader.
    const requestId = response.headers.get(REQUEST_ID_HEADER) ?? this.idOf(call)
    response.headers.set(REQUEST_ID_HEADER, requestId)
    if (!isLogged) return
    this.#events.info('request', {
      requestId,
      operation: found?.route.operation?.id ?? call.request.method,
      path: redactWebhookUrl(call.path).replace(RECORD_KEY_IN_PATH, '$1{recordKey}').slice(0, 256),
      status,
      code,
      ms: Number.isNaN(seconds) ? null : Math.round(seconds * 1e6) / 1_000,
      principal: call.caller.principal,
    })
  }

  #logRejectedOrigin(header: string | undefined): void {
    const origin = header?.slice(0, 256)
    if (origin === undefined || this.#rejectedOrigins.has(origin) || this.#rejectedOrigins.size >= LOGGED_ORIGINS_MAX)
      return
    this.#rejectedOrigins.add(origin)
    this.#events.warn('origin-rejected', { origin, flag: '--allow-origins' })
  }

  #shouldLog(status: number, ms: number): boolean {
    if (this.#mode === 'all') return true
    return this.#mode === 'errors' ? status >= 400 : ms >= this.#slowMs
  }
}
