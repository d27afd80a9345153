// Finds the address of a client behind reverse proxies, from `Forwarded` (RFC 7239) or `X-Forwarded-For`.
//
// Each proxy appends the address from which it received the request, and a client can send any prefix. The list is
// therefore read from the right, and the first address that is not a trusted proxy is the client.

import { BlockList, isIP } from 'node:net'

export class TrustedProxies {
  readonly #networks = new BlockList()

  /** `networks` contains valid IP addresses and CIDR ranges. */
  constructor(networks: readonly string[]) {
    for (const network of networks) {
      const [address, prefix] = network.split('/')
      if (prefix === undefined) this.#networks.addAddress(address, familyOf(address))
      else this.#networks.addSubnet(address, Number(prefix), familyOf(address))
    }
  }

  /** Returns the client's address for a request whose connection comes from the address `peer`. */
  resolveClientAddress(peer: string, headers: Headers): string {
    if (!this.isTrusted(peer)) return peer
    const clients = [
      headers.get('forwarded')?.split(',').map(parseForwardedElement),
      headers.get('x-forwarded-for')?.split(','),
    ].flatMap((hops) => (hops === undefined ? [] : [this.#findClient(peer, hops)]))
    // Most proxies write only one of the two headers and forward the other unchanged. If the headers disagree, the
    // client has forged one of them.
    return new Set(clients).size === 1 ? clients[0] : peer
  }

  #findClient(peer: string, hops: readonly string[]): string {
    let client = peer
    for (let at = hops.length - 1; at >= 0 && this.isTrusted(client); at--) {
      const address = removePort(hops[at].trim())
      if (isIP(address) === 0) break
      client = address
    }
    return client
  }

  isTrusted(address: string): boolean {
    return isIP(address) !== 0 && this.#networks.check(address, familyOf(address))
  }
}

/** Whether a request says that it has passed through a proxy. A client can forge this. */
export function hasForwardingHeader(headers: Headers): boolean {
  return headers.has('forwarded') || headers.has('x-forwarded-for')
}

function familyOf(address: string): 'ipv4' | 'ipv6' {
  return isIP(address) === 6 ? 'ipv6' : 'ipv4'
}

/** Returns the `for` parameter of one element of a `Forwarded` header, or an empty string if it has none. */
function parseForwardedElement(element: string): string {
  return /(?:^|;)\s*for="?([^";]*)/i.exec(element)?.[1] ?? ''
}

function removePort(node: string): string {
  return /^\[(.*)\](?::[\w.-]+)?$/.exec(node)?.[1] ?? /^([\d.]+):[\w.-]+$/.exec(node)?.[1] ?? node
}
