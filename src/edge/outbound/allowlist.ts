// The hosts and networks to which the broker may send push requests, as listed in `--push-allow`.

import { BlockList, isIP } from 'node:net'

const HOST_PATTERN = /^(?:\*\.)?(?:[a-z0-9_-]+\.)*[a-z0-9_-]*[a-z_-][a-z0-9_-]*$/
const NETWORK_PATTERN = /^([^/%]+)(?:\/(\d{1,3}))?$/

/** A set of IP networks. The families are stored separately, because `BlockList` lets `::/0` match IPv4 addresses. */
class NetworkSet {
  isEmpty = true
  readonly #lists = { ipv4: new BlockList(), ipv6: new BlockList() }

  constructor(networks: readonly string[] = []) {
    for (const network of networks) this.add(network)
  }

  /** Adds an address or a network in CIDR notation. Returns false if `text` is neither. */
  add(text: string): boolean {
    const [, address = '', prefix] = NETWORK_PATTERN.exec(text) ?? []
    const version = isIP(address)
    const bitsMax = version === 4 ? 32 : 128
    const bits = prefix === undefined ? bitsMax : Number(prefix)
    if (version === 0 || bits > bitsMax) return false
    const family = version === 4 ? 'ipv4' : 'ipv6'
    this.#lists[family].addSubnet(address, bits, family)
    this.isEmpty = false
    return true
  }

  /** `address` must be normalized with `normalizeAddress`. */
  has(address: string): boolean {
    const family = address.includes(':') ? 'ipv6' : 'ipv4'
    return this.#lists[family].check(address, family)
  }
}

const LOOPBACK_NETWORKS = ['127.0.0.0/8', '::1']
const LOOPBACK = new NetworkSet(LOOPBACK_NETWORKS)

/**
 * Link-local networks, plus the addresses of cloud metadata services that are not link-local. Metadata services expose
 * the credentials of the host.
 */
const LINK_LOCAL = new NetworkSet([
  ...['169.254.0.0/16', 'fe80::/10'],
  // AWS, Google Cloud, Alibaba Cloud, and the host address of Azure, which lies in a public range.
  ...['fd00:ec2::254', 'fd20:ce::254', '100.100.100.200', '168.63.129.16'],
])

/** Unspecified, multicast and reserved addresses. A connection to an unspecified address reaches the local host. */
const NOT_UNICAST = new NetworkSet(['0.0.0.0/8', '224.0.0.0/3', '::', 'ff00::/8'])

const NON_PUBLIC = new NetworkSet([
  ...['10.0.0.0/8', '100.64.0.0/10', '127.0.0.0/8', '172.16.0.0/12', '192.0.0.0/24', '192.168.0.0/16', '198.18.0.0/15'],
  // Teredo and 6to4 addresses embed an IPv4 address, which may be private.
  ...['2001::/32', '2002::/16'],
])
const GLOBAL_IPV6 = new NetworkSet(['2000::/3'])

/** Matches an IPv4-mapped or NAT64 address in the canonical form of a URL, and captures the embedded IPv4 address. */
const EMBEDDED_IPV4 = /^(?:::ffff:|64:ff9b::)(?:([0-9a-f]{1,4}):)?([0-9a-f]{1,4})$/

/** Returns the canonical form of an IP address. An IPv4-mapped or NAT64 address becomes the embedded IPv4 address. */
export function normalizeAddress(address: string): string {
  if (!address.includes(':')) return address
  const canonical = new URL(`http://[${address.replace(/%.*$/, '')}]`).hostname.slice(1, -1)
  const match = EMBEDDED_IPV4.exec(canonical)
  if (match === null) return canonical
  const [high, low] = [Number.parseInt(match[1] ?? '0', 16), Number.parseInt(match[2], 16)]
  return `${high >> 8}.${high & 255}.${low >> 8}.${low & 255}`
}

export function isLoopbackAddress(address: string): boolean {
  return LOOPBACK.has(address)
}

export class PushAllowlist {
  readonly #names = new Set<string>()
  /** Allowed host name suffixes. Each starts with a dot. */
  readonly #suffixes: string[] = []
  readonly #networks = new NetworkSet()
  #allowsPublic = false

  /** Parses the entries of `--push-allow`. Returns an error message if one of them is invalid. */
  static parse(entries: readonly string[]): PushAllowlist | string {
    const list = new PushAllowlist()
    for (const given of entries) {
      const entry = given.trim().toLowerCase()
      if (entry === 'none') {
        if (entries.length > 1) return '"none" cannot be combined with other entries'
      } else if (entry === 'public') list.#allowsPublic = true
      else if (entry === 'loopback') for (const network of LOOPBACK_NETWORKS) list.#networks.add(network)
      else if (list.#networks.add(entry)) continue
      else if (!HOST_PATTERN.test(entry)) {
        return (
          `"${given}" is not valid. Expected a host name without a scheme or port (hooks.example.org, ` +
          '*.example.org), an IP address, a network (10.0.0.0/8), public, loopback or none'
        )
      } else if (entry.startsWith('*.')) list.#suffixes.push(entry.slice(1))
      else list.#names.add(entry)
    }
    return list
  }

  /** Returns true if this host could resolve to an allowed address. If it returns false, no DNS lookup is needed. */
  mayAllow(host: string): boolean {
    return this.#allowsPublic || !this.#networks.isEmpty || this.#listsName(host)
  }

  /** Checks an `address` that `host` resolved to. Returns the reason why it is denied, or null if it is allowed. */
  checkAddress(host: string, address: string): string | null {
    if (LINK_LOCAL.has(address)) return 'link-local and cloud metadata addresses are always denied'
    if (NOT_UNICAST.has(address)) return 'unspecified, multicast and reserved addresses are always denied'
    if (this.#networks.has(address) || (this.#allowsPublic && isPublic(address))) return null
    // The owner of an allowlisted host name must not be able to reach the broker's own host by changing a DNS record.
    if (this.#listsName(host) && (host === 'localhost' || !isLoopbackAddress(address))) return null
    return formatHostNotAllowedReason(host)
  }

  #listsName(host: string): boolean {
    return this.#names.has(host) || this.#suffixes.some((suffix) => host.endsWith(suffix))
  }
}

export function formatHostNotAllowedReason(host: string): string {
  return `the broker's --push-allow setting does not allow ${host}`
}

function isPublic(address: string): boolean {
  return !NON_PUBLIC.has(address) && (!address.includes(':') || GLOBAL_IPV6.has(address))
}
