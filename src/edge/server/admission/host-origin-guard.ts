// The first checks on every request: the Host header must name this broker, and the request must not come from an
// untrusted web page. They apply to clients, WebSockets and other brokers, and also while the broker is starting.
// Authentication is in edge/auth.

import { WEBHOOK_PATH_PREFIX } from '../../frontends/api/webhooks/index.ts'
import { Problem } from '../../wire/index.ts'
import { urlPathStartIndex } from '../router.ts'
import type { RequestHeaderMap } from '../../http/index.ts'
import type { HostAllowlist } from './hosts.ts'

export interface HostOriginGuardOptions {
  readonly hosts: HostAllowlist
  /**
   * Web pages from these origins may send state-changing requests, as may pages from the broker's own origin. `*`
   * allows all origins.
   */
  readonly allowedOrigins: readonly string[]
  /** The listener's URL scheme. Together with the Host header, it forms the broker's own origin. */
  readonly scheme: 'http' | 'https'
  /**
   * Returns true if this request can succeed only with a valid credential. Any Host header is then safe, because a page
   * that uses DNS rebinding has no credential.
   */
  readonly needsCredential?: (headers: RequestHeaderMap) => boolean
}

const SAFE_METHODS: ReadonlySet<string> = new Set(['GET', 'HEAD'])
const PROBE_PATH = /^\/(?:healthz|readyz)(?:$|\?)/
/** Matches an Origin that no browser sends. A CloudEvents sender may identify itself with a DNS name in this header. */
const SENDER_ORIGIN = /^(?!null$)[A-Za-z0-9._-]+$/
const SOCKET_PATH = '/v1/ws'

export class HostOriginGuard {
  readonly #hosts: HostAllowlist
  readonly #allowedOrigins: ReadonlySet<string>
  readonly #scheme: string
  readonly #needsCredential: (headers: RequestHeaderMap) => boolean

  constructor({ hosts, allowedOrigins, scheme, needsCredential = () => false }: HostOriginGuardOptions) {
    this.#needsCredential = needsCredential
    this.#hosts = hosts
    this.#allowedOrigins = new Set(allowedOrigins)
    this.#scheme = scheme
  }

  /** Checks the Host and Origin of a client request. Returns null if the request is allowed. */
  checkRequest(request: Request, headers: RequestHeaderMap): Problem | null {
    const { host, origin } = headers
    const result = this.#hosts.classify(host)
    if (result === 'malformed') return hostProblem(host!, result)
    if (result === 'foreign' && !isProbe(request.url) && !isWebhookUrl(request.url) && !this.#needsCredential(headers))
      return hostProblem(host!, result)
    if (origin !== undefined) return this.#isOriginAllowed(request, headers, origin) ? null : forbiddenOriginProblem()
    const site = headers['sec-fetch-site']
    return site === undefined || this.#isAllowedWithoutOrigin(request, headers, site) ? null : forbiddenOriginProblem()
  }

  /** Checks a request from another broker. Brokers never send an Origin header, so any request with one is rejected. */
  checkPeerRequest(request: Request, headers: RequestHeaderMap): Problem | null {
    // A peer's WebSocket upgrade may use any Host header. It cannot come from a web page, because browsers always send
    // an Origin with a WebSocket request. The peer must also authenticate with the cluster secret.
    const isUpgrade = headers['upgrade'] !== undefined && headers['origin'] === undefined
    if (isUpgrade && this.#hosts.classify(headers['host']) === 'foreign') return null
    return this.checkRequest(request, headers) ?? (headers['origin'] === undefined ? null : forbiddenOriginProblem())
  }

  /** Returns true if pages from `origin` may send state-changing requests and read the responses. */
  isTrustedOrigin(origin: string, host: string | undefined): boolean {
    return this.#allowedOrigins.has(origin) || this.#allowedOrigins.has('*') || origin === `${this.#scheme}://${host}`
  }

  #isOriginAllowed(request: Request, { host }: RequestHeaderMap, origin: string): boolean {
    if (isWebhookUrl(request.url) && SENDER_ORIGIN.test(origin)) return true
    // An untrusted page cannot read the response to a GET request, but it could read from and write to a WebSocket.
    return this.isTrustedOrigin(origin, host) || (SAFE_METHODS.has(request.method) && !isWebSocketUrl(request.url))
  }

  /**
   * Checks a browser request that has a Sec-Fetch-Site header but no Origin header. Such a request comes from a link,
   * an embedded resource or a form in an old browser. Cross-site embeds are rejected before any lookup. Otherwise a
   * page could detect whether a resource exists by checking whether the embed loads.
   */
  #isAllowedWithoutOrigin({ method }: Request, headers: RequestHeaderMap, site: string): boolean {
    if ((site !== 'cross-site' && site !== 'same-site') || this.#allowedOrigins.has('*')) return true
    if (!SAFE_METHODS.has(method)) return false
    if (site === 'same-site') return true
    return (
      (headers['sec-fetch-mode'] ?? 'navigate') === 'navigate' &&
      (headers['sec-fetch-dest'] ?? 'document') === 'document'
    )
  }
}

function hostProblem(host: string, result: 'foreign' | 'malformed'): Problem {
  const close = { connection: 'close' }
  if (result === 'malformed')
    return new Problem(
      'malformed',
      'The request must have exactly one Host header with a valid host name',
      {},
      'none',
      close,
    )
  const name = host.slice(0, 255)
  const detail = `The host name ${name} is not allowed. To allow it, add it to --hosts without the port.`
  return new Problem('forbidden-host', detail, { host: name }, 'none', close)
}

function forbiddenOriginProblem(): Problem {
  return new Problem(
    'forbidden-origin',
    'Requests from this origin are not allowed. To allow them, add the origin to --allow-origins.',
  )
}

function isProbe(url: string): boolean {
  return PROBE_PATH.test(url.slice(urlPathStartIndex(url)))
}

/**
 * The URL of a webhook is itself a credential. A page that uses DNS rebinding does not know that URL, so any Host
 * header is safe.
 */
function isWebhookUrl(url: string): boolean {
  return url.startsWith(WEBHOOK_PATH_PREFIX, urlPathStartIndex(url))
}

function isWebSocketUrl(url: string): boolean {
  const start = urlPathStartIndex(url)
  return url.startsWith(SOCKET_PATH, start) && /^(?:$|\?)/.test(url.slice(start + SOCKET_PATH.length))
}
