// What is asked of every request before anything else looks at it: that it names a host of ours, that no web page makes it which may
// not. It stands before clients, sockets, other brokers and the answers of a broker that is starting; who asks is for edge/auth.

import { Problem } from '../../wire/index.ts'
import { pathStart } from '../router.ts'
import type { HeaderBag } from '../../http/index.ts'
import type { Hosts } from './hosts.ts'

export interface DoorRules {
  readonly hosts: Hosts
  /** Origins of pages that may change things, beside the own; `*` for all. */
  readonly allowedOrigins: readonly string[]
  /** Of the port: the own origin is this, the Host and its port. */
  readonly scheme: 'http' | 'https'
  /** Whether this request can succeed only with a valid credential. A rebinding page has none, so any Host is safe. */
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

  /** Null: the request may go on. */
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

  /** Another broker is no page: what carries an Origin is refused whatever it is. */
  peerRefusalOf(request: Request, headers: HeaderBag): Problem | null {
    // Browsers send an Origin with every WebSocket, and a peer proves the cluster secret, so it may use any name.
    const isUpgrade = headers['upgrade'] !== undefined && headers['origin'] === undefined
    if (isUpgrade && this.#hosts.judge(headers['host']) === 'foreign') return null
    return this.refusalOf(request, headers) ?? (headers['origin'] === undefined ? null : foreignPage())
  }

  /** Whether pages of this origin may change things, and read what they asked for. */
  trusts(origin: string, host: string | undefined): boolean {
    return this.#allowed.has(origin) || this.#allowed.has('*') || origin === `${this.#scheme}://${host}`
  }

  #isFromOurPage(request: Request, { host }: HeaderBag, origin: string): boolean {
    // What is asked by GET a foreign page cannot read; a socket it could, and write to.
    return this.trusts(origin, host) || (SAFE_METHODS.has(request.method) && !isSocket(request.url))
  }

  /**
   * Of browsers that say where a request comes from, but no Origin: links that are followed, forms of old browsers, and what a page
   * embeds. An embedded answer would tell by whether it loads what there is; so it is refused before anything is looked up.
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
