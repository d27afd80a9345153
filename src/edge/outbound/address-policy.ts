// Decides which IP addresses a push request may be sent to. The host name is resolved once, and the request goes to an
// address that was checked. A change of the DNS record after the check therefore has no effect.

import { isIP } from 'node:net'
import { isLoopbackAddress, normalizeAddress, formatHostNotAllowedReason, type PushAllowlist } from './allowlist.ts'

export interface AddressPolicyOptions {
  readonly allowlist: PushAllowlist
  /** Resolves a host name to IP addresses. Rejects if the name cannot be resolved. */
  readonly resolve: (host: string) => Promise<readonly string[]>
  /** The port on which this broker listens. */
  readonly ownPort: number
  /** Returns the addresses of this host's network interfaces. */
  readonly ownAddresses: () => readonly string[]
}

export type AddressDecision =
  /** `addresses` is not empty. IPv4 addresses come first, because many hosts have no IPv6 route. */
  | { readonly kind: 'allowed'; readonly addresses: readonly string[] }
  | { readonly kind: 'denied' | 'unreachable'; readonly reason: string }

/** The host and port of a URL. The host has no brackets and no trailing dot. */
export interface HostAndPort {
  readonly host: string
  readonly port: number
}

const CLUSTER_PORT_REASON = "the ports of the cluster's own brokers are always denied"

export function hostAndPortOf({ hostname, port, protocol }: URL): HostAndPort {
  const defaultPort = protocol === 'https:' ? 443 : 80
  return { host: hostname.replace(/^\[|\]$|\.$/g, ''), port: port === '' ? defaultPort : Number(port) }
}

export class AddressPolicy {
  readonly #options: AddressPolicyOptions

  constructor(options: AddressPolicyOptions) {
    this.#options = options
  }

  /** Resolves the host and returns those of its addresses that are allowed. Never rejects. */
  async decide({ host, port }: HostAndPort, brokerUrls: readonly string[]): Promise<AddressDecision> {
    const { allowlist } = this.#options
    if (!allowlist.mayAllow(host)) return { kind: 'denied', reason: formatHostNotAllowedReason(host) }
    const brokerHosts = brokerUrls
      .filter((url) => URL.canParse(url))
      .map((url) => hostAndPortOf(new URL(url)))
      .flatMap((broker) => (broker.port === port ? [broker.host] : []))
    if (brokerHosts.includes(host)) return { kind: 'denied', reason: CLUSTER_PORT_REASON }
    const [resolved, isClusterAddress] = await Promise.all([
      this.#lookUp(host),
      this.#clusterMatcher(port, brokerHosts),
    ])
    if (resolved.length === 0) return { kind: 'unreachable', reason: `the host name ${host} could not be resolved` }
    const reasons = resolved.map((given) => {
      const address = normalizeAddress(given)
      return isClusterAddress(address) ? CLUSTER_PORT_REASON : allowlist.checkAddress(host, address)
    })
    const addresses = resolved.filter((_, i) => reasons[i] === null)
    if (addresses.length === 0) return { kind: 'denied', reason: reasons[0]! }
    return { kind: 'allowed', addresses: addresses.sort((a, b) => isIP(a) - isIP(b)) }
  }

  /**
   * Returns a predicate that tests whether a normalized address, combined with `port`, is the address of a broker in
   * the cluster.
   */
  async #clusterMatcher(port: number, brokerHosts: readonly string[]): Promise<(address: string) => boolean> {
    const { ownPort, ownAddresses } = this.#options
    const resolved = await Promise.all(brokerHosts.map((host) => this.#lookUp(host)))
    const addresses = [...resolved.flat(), ...(port === ownPort ? ownAddresses() : [])].map(normalizeAddress)
    const includesLoopback = port === ownPort || addresses.some(isLoopbackAddress)
    return (address) => addresses.includes(address) || (includesLoopback && isLoopbackAddress(address))
  }

  /** Returns the addresses of a host, or an empty list if it cannot be resolved. */
  async #lookUp(host: string): Promise<readonly string[]> {
    if (isIP(host) !== 0) return [host]
    const addresses = await this.#options.resolve(host).catch(() => [])
    return addresses.filter((address) => isIP(address) !== 0)
  }
}
