// Implements the `PushSender` port: applies the address policy, encodes the request and passes it to the transport.

import { lookup } from 'node:dns/promises'
import { networkInterfaces } from 'node:os'
import type { Clock, Codec, PushRequest, PushResult, PushSender } from '../../core/foundation/ports/index.ts'
import {
  type AddressDecision,
  AddressPolicy,
  type AddressPolicyOptions,
  type HostAndPort,
  hostAndPortOf,
} from './address-policy.ts'
import { HttpConnectionPool, type HttpTransport } from './connection-pool.ts'
import { PushRequestEncoder } from './request-encoder.ts'
import { parseRetryAfterMs } from './response-parser.ts'
import { hasOneLargeRecord } from '../../core/storage/record/index.ts'

export interface HttpPushSenderOptions extends AddressPolicyOptions {
  readonly transport: HttpTransport
  readonly clock: Clock
  readonly codec: Codec
}

/** How long the allowed addresses of a URL are cached. After this time its host name is resolved again. */
const ADDRESS_CACHE_MS = 5_000
const CACHED_URLS_MAX = 10_000
/** Maximum time to wait for DNS resolution while a queue's push URL is being configured. */
const CHECK_TIMEOUT_MS = 3_000
/** Connection timeout for one address. Applies only if the host has more addresses to try. */
const FALLBACK_TIMEOUT_MS = 2_000

/** A parsed URL and the decision of the address policy. Concurrent requests share one name resolution. */
interface CachedEndpoint extends HostAndPort {
  readonly url: URL
  readonly deciding: Promise<AddressDecision>
  decision: AddressDecision | null
  expiresAtMs: number
  /** The index of the address to try first. It advances if a connection fails. */
  firstAddress: number
}

export class HttpPushSender implements PushSender {
  readonly #policy: AddressPolicy
  readonly #transport: HttpTransport
  readonly #clock: Clock
  readonly #encoder: PushRequestEncoder
  readonly #endpoints = new Map<string, CachedEndpoint>()

  constructor(options: HttpPushSenderOptions) {
    this.#policy = new AddressPolicy(options)
    this.#transport = options.transport
    this.#clock = options.clock
    this.#encoder = new PushRequestEncoder(options.codec)
  }

  /**
   * Checks a URL against the address policy. A host name that cannot be resolved yet is accepted, because its addresses
   * are checked before each request.
   */
  async check(url: string, brokerUrls: readonly string[]): Promise<string | null> {
    const decision = await this.#within(CHECK_TIMEOUT_MS, this.#policy.decide(hostAndPortOf(new URL(url)), brokerUrls))
    return decision.kind === 'denied' ? decision.reason : null
  }

  async send(request: PushRequest): Promise<PushResult> {
    const clock = this.#clock
    const deadlineMs = clock.monotonic() + request.timeoutMs
    const endpoint = this.#endpointOf(request)
    const decision = endpoint.decision ?? (await this.#within(request.timeoutMs, endpoint.deciding))
    if (decision.kind !== 'allowed') return decision
    const bytes = hasOneLargeRecord(request.batch, 0)
      ? await this.#encoder.encodeLarge(request, endpoint.url, clock.now()).catch(encodingFailure)
      : this.#encode(request, endpoint.url)
    if (!(bytes instanceof Uint8Array)) return bytes
    const { addresses } = decision
    const { port, host, url, firstAddress } = endpoint
    const tlsHost = url.protocol === 'https:' ? host : null
    for (let tried = 1; ; tried++) {
      const at = (firstAddress + tried - 1) % addresses.length
      const leftMs = deadlineMs - clock.monotonic()
      const isLast = tried === addresses.length
      const connectMs = isLast ? leftMs : Math.min(FALLBACK_TIMEOUT_MS, leftMs / 2)
      const result = await this.#transport.exchange(
        { address: addresses[at], port, tlsHost },
        bytes,
        leftMs,
        connectMs,
        request.isSentOnce,
      )
      if (result.kind === 'response') {
        const retryAfterMs = parseRetryAfterMs(result.retryAfter, clock.now())
        return { kind: 'response', status: result.status, retryAfterMs, ...(result.body && { body: result.body }) }
      }
      if (result.kind === 'no-response' || isLast || clock.monotonic() >= deadlineMs) return result
      endpoint.firstAddress = at + 1
    }
  }

  #encode(request: PushRequest, url: URL): Uint8Array | PushResult {
    try {
      return this.#encoder.encode(request, url, this.#clock.now())
    } catch (error) {
      return encodingFailure(error)
    }
  }

  #endpointOf(request: PushRequest): CachedEndpoint {
    const cached = this.#endpoints.get(request.url)
    if (cached !== undefined && cached.expiresAtMs > this.#clock.monotonic()) return cached
    if (this.#endpoints.size >= CACHED_URLS_MAX) this.#endpoints.clear()
    const url = new URL(request.url)
    const target = hostAndPortOf(url)
    const deciding = this.#policy.decide(target, request.brokerUrls()).then((decision) => {
      endpoint.decision = decision
      endpoint.expiresAtMs = decision.kind === 'allowed' ? this.#clock.monotonic() + ADDRESS_CACHE_MS : 0
      return decision
    })
    const firstAddress = cached?.firstAddress ?? 0
    const endpoint: CachedEndpoint = { ...target, url, deciding, decision: null, expiresAtMs: Infinity, firstAddress }
    this.#endpoints.set(request.url, endpoint)
    return endpoint
  }

  #within(timeoutMs: number, deciding: Promise<AddressDecision>): Promise<AddressDecision> {
    return new Promise((resolve) => {
      const cancel = this.#clock.wakeAt(this.#clock.monotonic() + timeoutMs, () =>
        resolve({ kind: 'unreachable', reason: 'the host name was not resolved before the timeout' }),
      )
      void deciding.then(resolve).finally(cancel)
    })
  }
}

/** Creates a sender that uses the resolver and the network of the operating system. */
export function createNetworkPushSender(
  options: Pick<HttpPushSenderOptions, 'allowlist' | 'ownPort' | 'clock' | 'codec'>,
): PushSender {
  return new HttpPushSender({
    ...options,
    transport: new HttpConnectionPool(),
    resolve: async (host) => (await lookup(host, { all: true })).map(({ address }) => address),
    ownAddresses: () => Object.values(networkInterfaces()).flatMap((all = []) => all.map(({ address }) => address)),
  })
}

function encodingFailure(error: unknown): PushResult {
  return { kind: 'no-response', reason: `the request could not be encoded: ${(error as Error).message}` }
}
