// The public keys of a JWT issuer (JWKS), from a file or a URL.
//
// Keys from a URL are refreshed every ten minutes, and when a token refers to an unknown key. If the issuer is
// unreachable, its cached keys stay valid for a day, so that an outage does not lock out token holders.

import { createLocalJWKSet, type JSONWebKeySet, type JWK } from 'jose'
import { classifyTlsError } from '../host/index.ts'

const CACHE_MS_MAX = 24 * 60 * 60_000
const REFRESH_INTERVAL_MS = 10 * 60_000
const FETCH_TIMEOUT_MS = 5_000
/** Minimum interval between fetches, because an unauthenticated client can send any number of unknown key ids. */
const FETCH_COOLDOWN_MS = 5_000
const RESPONSE_BYTES_MAX = 1 << 20

export interface JwksRefreshListener {
  /** Called after a fetch has added or removed keys. */
  onChanged(): void
  /** Called when a fetch fails, unless the previous fetch failed for the same reason. */
  onFetchFailed(why: string): void
}

/** Identifies a public key by its RSA modulus or curve point, because an issuer may reuse or omit key ids. */
export function fingerprintOf({ n, x }: JWK): string {
  const encoded = n ?? x
  // Some issuers pad the base64 text, or write the modulus with a leading zero byte.
  return typeof encoded === 'string'
    ? Buffer.from(encoded, 'base64')
        .toString('hex')
        .replace(/^(00)+/, '')
    : ''
}

/** An immutable set of public keys. */
export class JwtPublicKeySet {
  readonly findKey: ReturnType<typeof createLocalJWKSet>
  readonly fingerprints: ReadonlySet<string>

  /** Throws if `json` is not a JSON Web Key Set. */
  constructor(json: unknown) {
    this.findKey = createLocalJWKSet(json as JSONWebKeySet)
    this.fingerprints = new Set((json as JSONWebKeySet).keys.map(fingerprintOf))
  }
}

export class RemoteJwtPublicKeySet {
  readonly url: URL
  readonly #listener: JwksRefreshListener
  #keys: JwtPublicKeySet | null = null
  #fetchedAtMs = 0
  #attemptedAtMs = 0
  #pending: Promise<void> | null = null
  #failure: string | null = null

  constructor(url: URL, listener: JwksRefreshListener) {
    this.url = url
    this.#listener = listener
  }

  /** The result of the last successful fetch, or null if there was none. */
  get cached(): JwtPublicKeySet | null {
    return this.#keys
  }

  /** Returns the keys, fetching them first if none are cached. Returns null if that fetch fails. */
  async load(nowMs: number): Promise<JwtPublicKeySet | null> {
    const isUsable = (): boolean => this.#keys !== null && nowMs - this.#fetchedAtMs <= CACHE_MS_MAX
    if (isUsable()) this.refreshIfDue(nowMs)
    else await this.#fetch(nowMs)
    return isUsable() ? this.#keys : null
  }

  /** Fetches the keys again because a token refers to an unknown key. Returns null if the issuer is unreachable. */
  async reload(nowMs: number): Promise<JwtPublicKeySet | null> {
    await (nowMs - this.#attemptedAtMs >= FETCH_COOLDOWN_MS ? this.#fetch(nowMs) : this.#pending)
    return this.#failure === null ? this.#keys : null
  }

  /** Starts a background fetch if the cached keys are older than the refresh interval. */
  refreshIfDue(nowMs: number): void {
    if (this.#keys !== null && nowMs - this.#attemptedAtMs > REFRESH_INTERVAL_MS) void this.#fetch(nowMs)
  }

  #fetch(nowMs: number): Promise<void> {
    this.#pending ??= this.#update(nowMs).finally(() => (this.#pending = null))
    return this.#pending
  }

  async #update(nowMs: number): Promise<void> {
    this.#attemptedAtMs = nowMs
    const before = this.#keys
    try {
      this.#keys = new JwtPublicKeySet(await fetchJson(this.url))
    } catch (error) {
      const why = classifyTlsError(error)?.cause ?? (error instanceof Error ? error.message : String(error))
      if (why !== this.#failure) this.#listener.onFetchFailed(why)
      this.#failure = why
      return
    }
    this.#failure = null
    this.#fetchedAtMs = nowMs
    if (before !== null && !Bun.deepEquals(before.fingerprints, this.#keys.fingerprints)) this.#listener.onChanged()
  }
}

async function fetchJson(url: URL): Promise<unknown> {
  const response = await fetch(url, {
    headers: { accept: 'application/json, application/jwk-set+json' },
    // Do not follow redirects, because a redirect could point to a plain HTTP URL.
    redirect: 'manual',
    signal: AbortSignal.timeout(FETCH_TIMEOUT_MS),
    // Plain HTTP is allowed only on loopback. Bypass any proxy, because it would send the request unencrypted over the
    // network.
    ...(url.protocol === 'http:' && { proxy: false }),
  })
  if (response.status !== 200) {
    await response.body?.cancel()
    throw new Error(`the server returned status ${response.status}`)
  }
  const parts: Uint8Array[] = []
  let bytes = 0
  for await (const part of response.body ?? []) {
    bytes += part.length
    if (bytes > RESPONSE_BYTES_MAX) throw new Error(`the key set is larger than ${RESPONSE_BYTES_MAX} bytes`)
    parts.push(part)
  }
  return JSON.parse(new TextDecoder().decode(Buffer.concat(parts)))
}
