// The first checks on every request: the Host header must name this broker, and the request must not come from an
// untrusted web page. They apply to clients, WebSockets and other brokers, and also while the broker is starting.
// Authentication is in edge/auth.

import { Problem } from '../../wire/index.ts'
import { pathStart } from '../router.ts'
import type { HeaderBag } from '../../http/index.ts'
import type { Hosts } from './hosts.ts'

export interface DoorRules {
  readonly hosts: Hosts
  /** Origins, in addition to the broker's own, whose pages may send state-changing requests. `*` allows all origins. */
  readonly allowedOrigins: readonly string[]
  /** The listener's URL scheme. Together with the Host header, it forms the broker's own origin. */
  readonly scheme: 'http' | 'https'
  /**
   * Returns true if this request can succeed only with a valid credential. A DNS rebinding page has none, so any Host
   * is then safe.
   */
  readonly needsCredential?: (headers: HeaderBag) => boolean
}

const SAFE_METHODS: ReadonlySet<string> = new Set(['GET', 'HEAD'])
const PROBE_PATH = /^\/(?:healthz|readyz)(?:$|\?)/
const SOCKET_PATH = '/v1/ws'

export class Door {
  readonly #hosts: Hosts
  readonly #allowed: ReadonlySet<string>
  readonly #scheme: string
  readonly #needsCredential: (headers: HeaderBag) => boolean

  constructor({ hosts, allowedOrigins, scheme, needsCredential = () => false }: DoorRules) {
    this.#needsCredential = needsCredential
    this.#hosts = hosts
    this.#allowed = new Set(allowedOrigins)
    this.#scheme = scheme
  }

  /** Checks the Host and Origin of a client request. Returns null if the request is allowed. */
  refusalOf(request: Request, headers: HeaderBag): Problem | null {
    const { host, origin } = headers
    const verdict = this.#hosts.judge(host)
    if (verdict === 'malformed') return refusedHost(host!, verdict)
    if (verdict === 'foreign' && !isProbe(request.url) && !this.#needsCredential(headers))
      return refusedHost(host!, verdict)
    if (origin !== undefined) return this.#isFromOurPage(request, headers, origin) ? null : foreignPage()
    const site = headers['sec-fetch-site']
    return site === undefined || this.#mayDoUnnamed(request, headers, site) ? null : foreignPage()
  }

  /** Checks a request from another broker. Brokers never send an Origin header, so any request with one is rejected. */
  peerRefusalOf(request: Request, headers: HeaderBag): Problem | null {
    // Browsers send an Origin with every WebSocket request, and a peer must prove the cluster secret, so a peer may use
    // any host name.
    const isUpgrade = headers['upgrade'] !== undefined && headers['origin'] === undefined
    if (isUpgrade && this.#hosts.judge(headers['host']) === 'foreign') return null
    return this.refusalOf(request, headers) ?? (headers['origin'] === undefined ? null : foreignPage())
  }

  /** Returns true if pages from `origin` may send state-changing requests and read the responses. */
  trusts(origin: string, host: string | undefined): boolean {
    return this.#allowed.has(origin) || this.#allowed.has('*') || origin === `${this.#scheme}://${host}`
  }

  #isFromOurPage(request: Request, { host }: HeaderBag, origin: string): boolean {
    // An untrusted page cannot read the response to a GET request, but it could read from and write to a WebSocket.
    return this.trusts(origin, host) || (SAFE_METHODS.has(request.method) && !isSocket(request.url))
  }

  /**
   * Checks a browser request that has Sec-Fetch-Site but no Origin: a followed link, a form in an old browser or an
   * embedded resource. A page could detect which resources exist from whether an embed loads, so cross-site embeds are
   * rejected before any lookup.
   */
  #mayDoUnnamed({ method }: Request, headers: HeaderBag, site: string): boolean {
    if ((site !== 'cross-site' && site !== 'same-site') || this.#allowed.has('*')) return true
    if (!SAFE_METHODS.has(method)) return false
    if (site === 'same-site') return true
    return (
      (headers['sec-fetch-mode'] ?? 'navigate') === 'navigate' &&
      (headers['sec-fetch-dest'] ?? 'document') === 'document'
    )
  }
}

function refusedHost(host: string, verdict: 'foreign' | 'malformed'): Problem {
  const close = { connection: 'close' }
  if (verdict === 'malformed')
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

function foreignPage(): Problem {
  return new Problem(
    'forbidden-origin',
    'Requests from this origin are not allowed. To allow them, add the origin to --allow-origins.',
  )
}

function isProbe(url: string): boolean {
  return PROBE_PATH.test(url.slice(pathStart(url)))
}

function isSocket(url: string): boolean {
  const start = pathStart(url)
  return url.startsWith(SOCKET_PATH, start) && /^(?:$|\?)/.test(url.slice(start + SOCKET_PATH.length))
}
