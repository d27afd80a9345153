// The brokers of a cluster, and one request to them: done, refused with a problem, or lost on the way. Any broker takes any request; when
// one does not answer, the next request goes to the next in the list.

import { type Client, createClient } from '../../openapi/client/client/index.ts'
import type { Problem } from '../../openapi/client/index.ts'
import { NaruError } from './naru-error.ts'
import type { StopSignal } from './stop.ts'
import { Watch } from './watch.ts'
import { withinMs } from './within.ts'

const RETRY_AFTER_MS_MAX = 30_000
/** How long a named broker that did not answer is left alone. */
const UNREACHABLE_MS = 30_000

export type Answer<Data> =
  | { readonly kind: 'done'; readonly data: Data; readonly leaderUrl: string | null }
  | {
      readonly kind: 'refused'
      readonly problem: Problem
      readonly retryAfterMs: number
      /** The URL of the broker to ask instead. Null when the answer named none. */
      readonly leaderUrl: string | null
    }
  /** The request may or may not have arrived. */
  | { readonly kind: 'lost'; readonly error: unknown }

/** The result of a call of the generated client. */
interface Result<Data> {
  data?: Data | undefined
  error?: unknown
  response?: Response | undefined
}

/**
 * An API key or JWT, or a function that returns one. The function is called for every request and connection, so a
 * rotated key takes effect immediately.
 */
export type Key = string | (() => string)

/** The brokers of one producer or consumer. Each has its own, because each follows the leaders that it is told of. */
export class Brokers {
  readonly #urls: readonly string[]
  readonly #clients = new Map<string, Client>()
  #at = 0
  /** The broker that another one has named; it is asked until it fails. */
  #named: string | null = null
  /** When brokers outside the list did not answer. */
  readonly #failedAtMs = new Map<string, number>()
  readonly #key: Key | undefined

  constructor(urls: string | readonly string[], key?: Key) {
    this.#key = key
    this.#urls = (typeof urls === 'string' ? [urls] : urls).map((url) => url.replace(/\/+$/, ''))
    if (this.#urls.length === 0)
      throw new TypeError('brokers must contain at least one URL, such as http://localhost:7070')
    for (const url of this.#urls)
      if (!/^https?:\/\//.test(url))
        throw new TypeError(`brokers must contain only http:// or https:// URLs, got "${url}"`)
  }

  /** The broker to ask next: the one that was named, or the current one of the list. */
  get url(): string {
    return this.#named ?? this.#urls[this.#at]
  }

  /** Whether the current broker was named by another one, and is not in the list as such. */
  get isNamed(): boolean {
    return this.#named !== null
  }

  /** Called when an answer names the broker that leads all that was asked for. */
  goTo(leaderUrl: string | null): void {
    const url = this.reachable(leaderUrl)
    if (url !== null && url !== this.url) this.#named = url
  }

  /** Called when a broker refused a request and named the one that takes it. Returns false when the error names none. */
  follow(error: unknown): boolean {
    const named = error instanceof NaruError ? namedUrl(error.problem?.['leader']) : null
    if (named === null || named === this.url || this.reachable(named) === null) return false
    this.#named = named
    return true
  }

  /** The generated client for a broker, made once for each URL. */
  client(url = this.url): Client {
    let client = this.#clients.get(url)
    if (client === undefined) {
      client = createClient({ baseUrl: url })
      client.interceptors.request.use((request) => this.#signed(request))
      this.#clients.set(url, client)
    }
    return client
  }

  /** The URL of a broker that is not waited for when it hangs, since there is another one to ask. Null: it is the only one. */
  watched(url: string): string | null {
    return this.#urls.some((other) => other !== url) ? url : null
  }

  /** For a connection to the current broker that lasts. Where it hangs, the next one goes to another broker. */
  watch(onHang: () => void): Watch | null {
    const { url } = this
    if (this.watched(url) === null) return null
    return new Watch(url, () => {
      this.failed(url)
      onHang()
    })
  }

  /**
   * One request to the current broker, which may take `ms`. Where there is another to ask, a broker that hangs is given up within some five
   * seconds, however long it was asked to wait. Without an answer the next request goes to the next broker.
   */
  async ask<Data>(
    ms: number,
    stopping: StopSignal,
    send: (client: Client, signal: AbortSignal) => Promise<Result<Data>>,
  ): Promise<Answer<Exclude<Data, undefined>>> {
    const { url } = this
    const run = (signal: AbortSignal) => answerOf(send(this.client(url), signal))
    const answer = await withinMs(ms, stopping, run, this.watched(url))
    if (answer.kind === 'lost' && !stopping.aborted) this.failed(url)
    return answer
  }

  /** The WebSocket subprotocol that shows the key, because a browser lets no header be set for one; without a key there is none. */
  get keyProtocols(): string[] {
    const key = this.#shownKey
    return key === null ? [] : [`bearer.${btoa(key).replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '')}`]
  }

  #signed(request: Request): Request {
    const key = this.#shownKey
    if (key !== null) request.headers.set('authorization', `Bearer ${key}`)
    return request
  }

  get #shownKey(): string | null {
    return typeof this.#key === 'function' ? this.#key() : (this.#key ?? null)
  }

  /** The URL that a broker has named, or null where it failed lately: a client may not reach every broker by the name it goes by there. */
  reachable(named: string | null | undefined): string | null {
    // Brokers of earlier versions name nothing.
    if (typeof named !== 'string') return null
    const failedAtMs = this.#failedAtMs.get(named)
    return failedAtMs === undefined || Date.now() - failedAtMs > UNREACHABLE_MS ? named : null
  }

  /** Called when the current broker did not answer: the next request goes to the next broker. */
  failed(url: string): void {
    if (!this.#urls.includes(url)) this.#failedAtMs.set(url, Date.now())
    if (url !== this.url) return
    if (this.#named === null) this.#at = (this.#at + 1) % this.#urls.length
    this.#named = null
  }

  /** The error of a request without an answer. What was asked may have been done. */
  lost(error: unknown): NaruError {
    const hint = 'Check that a broker is running and that the URL is correct.'
    const message = `No response from ${this.#urls.join(', ')} (${textOf(error)}). ${hint}`
    return new NaruError('unreachable', message, { outcome: 'unknown', retryable: true, cause: error })
  }
}

export async function answerOf<Data>(asked: Promise<Result<Data>>): Promise<Answer<Exclude<Data, undefined>>> {
  const { data, error, response } = await asked
  if (response === undefined) return { kind: 'lost', error }
  if (response.ok) {
    // A body that broke off does not say what was done.
    return error === undefined
      ? { kind: 'done', data: data as Exclude<Data, undefined>, leaderUrl: leaderUrl(response.headers) }
      : { kind: 'lost', error }
  }
  const { headers } = response
  if (isProblem(error)) {
    return { kind: 'refused', problem: error, retryAfterMs: retryAfterMs(headers), leaderUrl: leaderUrl(headers) }
  }
  return {
    kind: 'lost',
    error: new Error(`received status ${response.status} from a server that is not a Naru broker`),
  }
}

/** Whether a body is a problem of a broker, and not a page of a proxy. */
export function isProblem(value: unknown): value is Problem {
  return typeof value === 'object' && value !== null && 'code' in value && 'outcome' in value && 'retryable' in value
}

function retryAfterMs(headers: Headers): number {
  const seconds = Number(headers.get('retry-after') ?? 0)
  return Number.isFinite(seconds) ? Math.min(seconds * 1000, RETRY_AFTER_MS_MAX) : 0
}

function leaderUrl(headers: Headers): string | null {
  return httpUrl(headers.get('naru-leader'))
}

/** A problem names the broker to ask instead as `leader: {nodeId, address}`. */
function namedUrl(leader: unknown): string | null {
  return typeof leader === 'object' && leader !== null && 'address' in leader ? httpUrl(leader.address) : null
}

function httpUrl(value: unknown): string | null {
  const url = typeof value === 'string' ? value.replace(/\/+$/, '') : ''
  return /^https?:\/\//.test(url) ? url : null
}

/** The message of anything that was thrown. */
export function textOf(error: unknown): string {
  try {
    return String(error instanceof Error ? error.message : error)
  } catch {
    return 'a value was thrown that cannot be converted to a string'
  }
}
