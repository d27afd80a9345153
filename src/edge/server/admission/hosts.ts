// The host names that this broker accepts. In a DNS rebinding attack, a web page's own domain resolves to this host,
// and only the Host header distinguishes its requests from same-origin ones. A Host is therefore accepted only if no
// other site can own it: an IP address, a single-label name, this machine's host name, or a name from --hosts,
// --advertise or --host.
//
// Checking the Host header covers every request form. Bun discards the authority of an absolute-form target and retains
// the Host header, which browsers set to the same value. Over HTTP/2, the Host header is `:authority`.

import { hostname } from 'node:os'
import type { Config } from '../../config.ts'

export type HostCheckResult = 'ours' | 'foreign' | 'malformed'

/** Characters allowed in a Host header. Duplicate headers arrive joined by a comma, which this pattern rejects. */
const HOST_HEADER_PATTERN = /^[A-Za-z0-9._~:[\]-]*$/
const CACHED_HOSTS_MAX = 256

export class HostAllowlist {
  readonly #names = new Set(['localhost'])
  /** Allowed host name suffixes. Each starts with a dot. */
  readonly #suffixes = ['.localhost']
  /** Allowed host name prefixes. Each ends with a dot. */
  readonly #prefixes: string[] = []
  /** Cache of accepted Host header values, exactly as sent. Clients repeat the same few values. */
  readonly #acceptedCache = new Set<string>()

  /**
   * `entries` are lower-case host names. An entry that starts with `*.` or ends with `.*` matches all names with that
   * suffix or prefix.
   */
  constructor(entries: readonly string[] = []) {
    for (const entry of entries) {
      if (entry.startsWith('*.')) this.#suffixes.push(entry.slice(1))
      else if (entry.endsWith('.*')) this.#prefixes.push(entry.slice(0, -1))
      else this.#names.add(entry)
    }
  }

  static fromConfig({ hosts, advertise, host }: Config): HostAllowlist {
    const named = [...hosts.map((entry) => entry.toLowerCase()), host.toLowerCase(), hostname().toLowerCase()]
    return new HostAllowlist(advertise === '' ? named : [...named, new URL(advertise).hostname])
  }

  /**
   * Classifies a Host header. A missing header is accepted, because HTTP/1.0 does not require one and browsers always
   * send it.
   */
  classify(host: string | undefined): HostCheckResult {
    if (host === undefined || host === '' || this.#acceptedCache.has(host)) return 'ours'
    if (!HOST_HEADER_PATTERN.test(host) || !URL.canParse(`http://${host}`)) return 'malformed'
    const name = new URL(`http://${host}`).hostname
    // A name without a dot, such as that of a container or a Kubernetes service, is resolved by the local network only.
    if (name.includes('.') && !this.#isAllowedName(name.replace(/\.$/, ''))) return 'foreign'
    if (this.#acceptedCache.size >= CACHED_HOSTS_MAX) this.#acceptedCache.clear()
    this.#acceptedCache.add(host)
    return 'ours'
  }

  /**
   * Returns true if `name` is an IP address or an allowed name. It must be normalized as in a URL: lower case, dotted
   * IPv4 and bracketed IPv6.
   */
  #isAllowedName(name: string): boolean {
    if (name.startsWith('[') || /^[0-9]+(?:\.[0-9]+){3}$/.test(name) || this.#names.has(name)) return true
    return (
      this.#suffixes.some((suffix) => name.endsWith(suffix)) || this.#prefixes.some((prefix) => name.startsWith(prefix))
    )
  }
}
