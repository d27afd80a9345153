// The HTTP client that commands use to call a broker. It uses only the public API, so curl can do anything that a
// command can. Error responses are thrown with the broker's message, and connection failures with advice for the user.
//
// If several brokers are given, the client uses the first that is ready and chooses again if it stops responding. If
// none is ready, each request goes to one that responds. A request without a response is never repeated, because it
// may have been applied.

import { followSecureRedirects, InsecureRedirectError, stringifyRequest } from '../../core/foundation/base/index.ts'
import { checkBrokerResponse } from './broker-response.ts'
import { explainTlsError } from './certificate-error.ts'
import { openKeyFile, type RenewableKey } from './key-file.ts'
import { CommandError, EXIT_CODES, UsageError } from './output.ts'
import { type ConnectionProfile, loadActiveProfile } from './profile.ts'

/** The environment variable that provides the default for `--key-file`. */
export const KEY_FILE_VARIABLE = 'NARU_KEY_FILE'
const SERVER_VARIABLE = process.env['NARU_SERVER'] || null
const profile = SERVER_VARIABLE === null ? loadActiveProfile() : null
/** URL of a local broker on the default port. */
export const LOCAL_BROKER_URL = 'http://localhost:7070'
/** Default value of `--server`: `NARU_SERVER`, then the selected profile, then the local broker. */
export const DEFAULT_SERVER_URL =
  SERVER_VARIABLE ?? (profile instanceof CommandError ? null : profile?.server) ?? LOCAL_BROKER_URL

/** Timeout for the readiness probes that choose one of several brokers. */
const READINESS_PROBE_TIMEOUT_MS = 5_000
const LOADING_RETRY_INTERVAL_MS = 200
/** The statuses with which a proxy reports that it cannot reach the broker. Cloudflare uses those from 520. */
const GATEWAY_STATUSES = [502, 503, 504, 520, 521, 522, 523, 524]

let expectsOutages = false

/** Makes a gateway's error count as an unreachable broker. `program.ts` calls this for a command that waits or follows. */
export function expectOutages(): void {
  expectsOutages = true
}

/** Maps an HTTP error status to an exit code. The status alone determines whether a retry is worthwhile. */
export function exitCodeForStatus(status: number | undefined): number {
  if (status === 401 || status === 403) return EXIT_CODES.notAllowed
  return status === 429 || status === 503 || status === 504 ? EXIT_CODES.tryAgain : EXIT_CODES.failed
}

/** Returns the header by which the broker recognizes a request that a proxy repeats. */
export function newIdempotencyHeader(): Record<string, string> {
  return { 'idempotency-key': crypto.randomUUID() }
}

/** An error response from the broker, with the broker's message. */
export class BrokerResponseError extends CommandError {
  constructor(
    /** The problem code, or an empty string if the response was not a problem document. */
    readonly code: string,
    /** Whether the same request may succeed later. */
    readonly isRetryable: boolean,
    message: string,
    status: number,
    /** The ID that identifies the request in the broker's log. */
    readonly requestId: string | null = null,
    /** The reason for a conflict, if the problem document gives one. */
    readonly why: string | null = null,
    readonly outcome = 'unknown',
    /** The backup whose unfinished restore has caused a conflict. */
    readonly restoreId: string | null = null,
  ) {
    super(message, exitCodeForStatus(status))
  }
}

export interface ApiClientOptions {
  /** One or more comma-separated broker URLs as entered by the user. The scheme is optional. */
  server: string
  /**
   * Path of the API key file. Defaults to `NARU_KEY_FILE`, then to the profile's key file. Without one, no key is sent.
   */
  keyFile?: string
  /** Timeout for each request, in milliseconds. Unlimited if omitted. */
  timeout?: number
  /** How long to repeat a request that is rejected with `loading`, unless its body is a stream. Default: 0. */
  loadingWaitMs?: number
  /** Whether to use HTTP/2 exclusively. Bun's client supports it only over TLS. */
  http2?: boolean
  /** Replaces the network, for a broker in this process. */
  fetch?: (url: string, init: RequestInit) => Response | Promise<Response>
}

export class ApiClient {
  /** Base URLs of the brokers, without a trailing slash. */
  readonly bases: readonly string[]
  /** Returns the API key. Undefined if none is configured. */
  readonly keySource: RenewableKey | undefined
  readonly #keyFile: string
  readonly #timeoutMs: number | undefined
  readonly #protocol: { protocol: 'http2' } | null
  readonly #fetch: ApiClientOptions['fetch']
  readonly #loadingWaitMs: number
  #chosen: BrokerChoice | null = null

  constructor(options: ApiClientOptions) {
    const {
      server,
      keyFile = process.env[KEY_FILE_VARIABLE] ?? profileOf(server)?.keyFile,
      timeout,
      http2 = false,
    } = options
    this.#protocol = http2 ? { protocol: 'http2' } : null
    this.#timeoutMs = timeout
    this.#fetch = options.fetch
    this.#loadingWaitMs = Math.min(options.loadingWaitMs ?? 0, timeout ?? Infinity)
    // The profile could not be loaded, so the intended cluster is unknown.
    if (profile instanceof CommandError && server === DEFAULT_SERVER_URL) throw profile
    this.#keyFile = keyFile ?? ''
    this.keySource = this.#keyFile === '' ? undefined : openKeyFile(this.#keyFile)
    this.bases = server.split(',').map(parseBaseUrl)
    for (const base of this.bases) bypassProxyForLoopback(base)
    if (http2 && !this.bases.every(usesTls)) throw new UsageError('--http2 requires an https:// broker URL')
  }

  /** Base URL of the broker that currently receives requests. */
  get base(): string {
    return this.#chosen?.base ?? this.bases[0]
  }

  /**
   * Creates a client for another broker of the same cluster. Throws if this client sends an API key over TLS and the
   * new client would send it unencrypted.
   */
  forBroker(server: string, timeoutMs: number): ApiClient {
    if (this.keySource !== undefined && usesTls(this.base) && !usesTls(server)) {
      throw new CommandError(`refusing to send the API key to ${server}, which does not use TLS`)
    }
    return new ApiClient({ server, keyFile: this.#keyFile, timeout: this.#timeoutMs ?? timeoutMs })
  }

  /**
   * Sends a request and returns the parsed JSON response. Throws `BrokerResponseError` if the broker rejects the
   * request.
   */
  async call<Result>(
    method: string,
    path: string,
    body?: unknown,
    parse: (text: string) => unknown = JSON.parse,
    headers?: Readonly<Record<string, string>>,
  ): Promise<Result> {
    const response = await this.send(path, {
      method,
      ...(body === undefined
        ? headers && { headers }
        : { body: stringifyRequest(body), headers: { ...headers, 'content-type': 'application/json' } }),
    })
    const text = await response.text().catch(() => {
      throw new CommandError(`the response from ${this.base} was interrupted`, EXIT_CODES.tryAgain)
    })
    try {
      return (text === '' ? null : parse(text)) as Result
    } catch {
      throw new CommandError(`the server at ${this.base} is not a Naru broker: its response is not JSON`)
    }
  }

  /**
   * Sends a request and returns the response with its body unread. Throws `BrokerResponseError` if the status is not
   * 2xx.
   */
  async send(path: string, init: RequestInit): Promise<Response> {
    const deadlineMs = performance.now() + (init.body instanceof ReadableStream ? 0 : this.#loadingWaitMs)
    for (; ; await Bun.sleep(LOADING_RETRY_INTERVAL_MS)) {
      const sentKey = this.keySource?.()
      const response = await this.#sendOnce(path, init)
      if (response.ok) {
        const checked = await checkBrokerResponse(init.method ?? 'GET', path, response)
        if (typeof checked !== 'string') return checked
        this.#chosen = null
        const outcomeHint = init.method === 'GET' ? '' : '; a broker may still have applied the request'
        const message = `the server at ${this.base} is not a Naru broker: ${checked}${outcomeHint}`
        throw new CommandError(message, expectsOutages ? EXIT_CODES.tryAgain : EXIT_CODES.failed)
      }
      const error = await parseErrorResponse(response)
      if (expectsOutages && error.code === '' && GATEWAY_STATUSES.includes(response.status)) {
        const message = `the proxy at ${this.base} cannot reach a broker: it returned status ${response.status}`
        this.#chosen = null
        throw new CommandError(message, EXIT_CODES.tryAgain)
      }
      const hasNewKey = response.status === 401 && this.keySource?.renew() === true && this.keySource() !== sentKey
      if (hasNewKey && error.outcome === 'none' && !(init.body instanceof ReadableStream)) continue
      if (error.code !== 'loading' || error.outcome !== 'none' || performance.now() >= deadlineMs) throw error
      this.#chosen = null
    }
  }

  async #sendOnce(path: string, init: RequestInit): Promise<Response> {
    const signal = this.#timeoutMs === undefined ? null : AbortSignal.timeout(this.#timeoutMs)
    const either = signal && init.signal ? AbortSignal.any([signal, init.signal]) : (init.signal ?? signal)
    if (this.bases.length > 1 && this.#chosen?.isReady !== true) this.#chosen = await chooseBroker(this.bases, either)
    const { base } = this
    const target = this.#chosen?.base ?? this.bases.join(' or ')
    try {
      return await (this.#fetch ?? (usesTls(base) || init.method !== 'GET' ? fetchWithSafeRedirects : fetch))(
        base + path,
        this.#withAuthorization({ ...this.#protocol, ...init, signal: either }),
      )
    } catch (error) {
      this.#chosen = null
      if (signal?.aborted === true) {
        const outcomeHint = init.method === 'GET' ? '' : '; the broker may still have applied the request'
        throw new CommandError(
          `request to ${target} timed out after ${this.#timeoutMs} ms${outcomeHint}`,
          EXIT_CODES.tryAgain,
        )
      }
      if (error instanceof InsecureRedirectError) throw new CommandError(error.message)
      if (error instanceof CommandError) throw error
      if (error instanceof Error && error.name === 'AbortError') throw error
      if (error instanceof Error && 'code' in error && error.code === 'HTTP2Unsupported') {
        throw new CommandError(`the server at ${base} does not support HTTP/2`)
      }
      const tlsError = await explainTlsError(base, error)
      if (tlsError !== null) throw tlsError
      const hint =
        'check that the broker is running (naru serve) and that --server is correct (https:// if the broker uses TLS)'
      throw new CommandError(`cannot connect to a broker at ${target}: ${hint}`, EXIT_CODES.tryAgain)
    }
  }

  #withAuthorization(init: RequestInit): RequestInit {
    if (this.keySource === undefined) return init
    const headers = new Headers(init.headers)
    headers.set('authorization', `Bearer ${this.keySource()}`)
    return { ...init, headers }
  }
}

/** Follows only the redirects that keep TLS and the request's method. */
async function fetchWithSafeRedirects(url: string, init: RequestInit): Promise<Response> {
  const { method = 'GET', body = null } = init
  const send = (to: string, changes?: RequestInit): Promise<Response> => {
    if ((changes?.method ?? method) === method) return fetch(to, { ...init, ...changes, redirect: 'manual' })
    const origin = new URL(to).origin
    throw new CommandError(
      `refusing a redirect to ${origin}, which turns a ${method} into a GET: set --server to the broker's final URL`,
    )
  }
  return followSecureRedirects(await send(url), url, { method, headers: [...new Headers(init.headers)], body }, send)
}

function usesTls(base: string): boolean {
  return /^https:/i.test(base)
}

function parseBaseUrl(server: string): string {
  const base = (server.includes('://') ? server.trim() : `http://${server.trim()}`).replace(/\/+$/, '')
  if (/^https?:\/\//i.test(base) && URL.canParse(base)) return base
  throw new CommandError(
    `invalid --server URL "${server}": expected a URL such as http://localhost:7070`,
    EXIT_CODES.usage,
  )
}

/**
 * The problem codes of a failed readiness probe. If no broker is ready, the client prefers the broker whose code comes
 * first in this list. A broker that has not joined a cluster returns `loading`.
 */
const FALLBACK_ORDER = ['no-leader', 'shutting-down', 'loading']

interface BrokerChoice {
  readonly base: string
  readonly isReady: boolean
}

/**
 * Probes all brokers concurrently and returns the first one that is ready. If none is ready, chooses among those that
 * responded, according to `FALLBACK_ORDER`. Returns null if none responded.
 */
function chooseBroker(bases: readonly string[], given: AbortSignal | null): Promise<BrokerChoice | null> {
  const signal = AbortSignal.any([AbortSignal.timeout(READINESS_PROBE_TIMEOUT_MS), ...(given === null ? [] : [given])])
  const codes = new Map<string, string>()
  const ifReady = async (base: string): Promise<BrokerChoice> => {
    const response = await fetch(`${base}/readyz`, { signal })
    if (response.ok) return { base, isReady: true }
    const refusal = await parseErrorResponse(response)
    codes.set(base, refusal.code)
    throw refusal
  }
  return Promise.any(bases.map(ifReady)).catch(() => {
    const ranked = FALLBACK_ORDER.flatMap((code) => bases.filter((base) => codes.get(base) === code))
    const base = ranked.at(0) ?? bases.find((other) => codes.has(other))
    return base === undefined ? null : { base, isReady: false }
  })
}

/** Returns the selected profile, but only if `server` is that profile's broker. */
export function profileOf(server: string | undefined): ConnectionProfile | null {
  return profile instanceof CommandError || server !== profile?.server ? null : profile
}

const LOOPBACK = /^(localhost|.*\.localhost|127(\.[0-9]+){3}|\[::1\])$/

/**
 * Adds a loopback address to `NO_PROXY`, because a proxy cannot reach this host's loopback interface. Bun reads the
 * variable for every request.
 */
export function bypassProxyForLoopback(base: string): void {
  const { hostname } = new URL(base)
  if (!LOOPBACK.test(hostname)) return
  const before = process.env['NO_PROXY'] ?? process.env['no_proxy'] ?? ''
  const after = [before, hostname].filter((part) => part !== '').join(',')
  process.env['NO_PROXY'] = after
  process.env['no_proxy'] = after
}

/** Builds an error from a problem document (RFC 9457) or from any other error response, such as a proxy's. */
async function parseErrorResponse(response: Response): Promise<BrokerResponseError> {
  const text = await response.text().catch(() => '')
  try {
    const problem = JSON.parse(text) as ProblemFields
    const summary = problem.detail ?? problem.title ?? `status ${response.status}`
    // The message of the first field error often repeats the problem's `detail`, so omit duplicates.
    const others = (problem.errors ?? []).filter(
      ({ pointer, message }) => !summary.includes(pointer) || !summary.includes(message),
    )
    return new BrokerResponseError(
      // The JSON of a gateway can have a numeric code.
      typeof problem.code === 'string' ? problem.code : '',
      problem.retryable === true,
      [summary, ...others.map(({ pointer, message }) => `${pointer}: ${message}`)].join('; '),
      response.status,
      response.headers.get('naru-request-id'),
      problem.why ?? null,
      problem.outcome,
      problem.restoreId,
    )
  } catch {
    return new BrokerResponseError(
      '',
      false,
      `the server returned status ${response.status}: ${text.slice(0, 200).replaceAll(/\s+/g, ' ')}`,
      response.status,
    )
  }
}

/** The fields of a problem document that the CLI uses. */
interface ProblemFields {
  code?: unknown
  why?: string
  outcome?: string
  restoreId?: string
  retryable?: boolean
  title?: string
  detail?: string
  errors?: ProblemError[]
}

interface ProblemError {
  pointer: string
  message: string
}
