// Sends HTTP requests to other brokers during a rolling upgrade. It uses their current IP address and never a proxy.

import { needsDnsLookup, type PeerResolver } from '../resolver.ts'

/**
 * Bun resends requests with these write methods on a new connection if a reused connection breaks. It then reports only
 * the error of the second attempt. A refused connection therefore does not prove that the request had no effect.
 */
const RESENT_WRITE_METHODS: ReadonlySet<string> = new Set(['PUT', 'DELETE'])

export class PeerHttpClient {
  readonly #resolver: PeerResolver
  /** One connection pool per host name, so that the trusted CAs are not processed again for each request. */
  readonly #sessions = new Map<string, Bun.FetchSession>()
  /** The TLS options with which the sessions were created. */
  #tls: BunFetchRequestInit['tls']

  constructor(resolver: PeerResolver) {
    this.#resolver = resolver
  }

  /**
   * Sends a request. If Bun may already have sent a write request in an earlier attempt, the error for a failure
   * carries no connection error code.
   */
  async fetch(url: URL, init: BunFetchRequestInit): Promise<Response> {
    try {
      return await this.#send(url, init)
    } catch (cause) {
      if (!RESENT_WRITE_METHODS.has(init.method ?? 'GET')) throw cause
      throw new Error('the connection failed, possibly after the request was sent', { cause })
    }
  }

  async #send(url: URL, { tls, ...init }: BunFetchRequestInit): Promise<Response> {
    const session = this.#sessionFor(url, tls)
    if (!needsDnsLookup(url)) return session.fetch(url, init)
    const headers = new Headers(init.headers)
    headers.set('host', url.host)
    return session.fetch(await this.#resolver.resolve(url), { ...init, headers })
  }

  #sessionFor(url: URL, tls: BunFetchRequestInit['tls']): Bun.FetchSession {
    if (tls !== this.#tls) {
      for (const session of this.#sessions.values()) session.close()
      this.#sessions.clear()
      this.#tls = tls
    }
    let session = this.#sessions.get(url.hostname)
    if (session === undefined) {
      session = new Bun.FetchSession({
        proxy: false,
        tls: needsDnsLookup(url) ? { ...tls, serverName: url.hostname } : tls,
      })
      this.#sessions.set(url.hostname, session)
    }
    return session
  }
}
