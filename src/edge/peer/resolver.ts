// Resolves the host names of other brokers. Bun caches a name for 30 seconds, but a restarted container keeps its name
// and gets a new IP address. Connections to brokers therefore go to an address that was resolved here, and carry the
// name only in the Host header and the TLS handshake.

import { lookup } from 'node:dns/promises'
import { connect, isIP } from 'node:net'
import { isLoopback } from './trust/hello.ts'

/** How long a resolved address is used without a new lookup. */
const ADDRESS_TTL_MS = 500
/** If a lookup takes longer than this, the previous address is used, so that slow DNS does not stall the cluster. */
const LOOKUP_WAIT_MS = 200
/** Timeout for the test connections that are opened to choose among several addresses. */
const SELECTION_TIMEOUT_MS = 1_000
const HOSTS_MAX = 4_096

interface ResolvedHost {
  address: string | null
  expiresAtMs: number
  pending: Promise<string> | null
}

export class PeerResolver {
  readonly #lookUp: (hostname: string) => Promise<readonly string[]>
  readonly #hosts = new Map<string, ResolvedHost>()

  constructor(lookUp: (hostname: string) => Promise<readonly string[]> = lookUpAddresses) {
    this.#lookUp = lookUp
  }

  /**
   * Returns a copy of `url` with an IP address as its host. If the lookup fails or is slow, uses the previous address.
   * Rejects if the name has never been resolved.
   */
  async resolve(url: URL): Promise<URL> {
    if (!needsDnsLookup(url)) return url
    const address = await this.#addressOf(url)
    const resolved = new URL(url)
    resolved.hostname = isIP(address) === 6 ? `[${address}]` : address
    return resolved
  }

  async #addressOf(url: URL): Promise<string> {
    if (this.#hosts.size >= HOSTS_MAX) this.#hosts.clear()
    const host = this.#hosts.get(url.host) ?? { address: null, expiresAtMs: 0, pending: null }
    this.#hosts.set(url.host, host)
    const previous = host.address
    if (previous !== null && performance.now() < host.expiresAtMs) return previous
    const pending = (host.pending ??= this.#refresh(url, host))
    if (previous === null) return pending
    return Promise.race([pending.catch(() => previous), Bun.sleep(LOOKUP_WAIT_MS).then(() => previous)])
  }

  async #refresh(url: URL, host: ResolvedHost): Promise<string> {
    try {
      const addresses = await this.#lookUp(url.hostname)
      // The previous address is preferred while it works, so that round-robin DNS does not change the result.
      const ordered = addresses.toSorted((a, b) => Number(b === host.address) - Number(a === host.address))
      host.address = ordered.length === 1 ? ordered[0] : await selectReachable(ordered, portOf(url))
      return host.address
    } finally {
      host.expiresAtMs = performance.now() + ADDRESS_TTL_MS
      host.pending = null
    }
  }
}

export const systemResolver = new PeerResolver()

/** Returns true if the host of `url` is a name whose address can change. */
export function needsDnsLookup({ hostname }: URL): boolean {
  return !hostname.startsWith('[') && isIP(hostname) === 0 && !isLoopback(hostname)
}

/** Opens and closes a TCP connection. Resolves to `connected`, `timeout` or the error code. */
export function probeTcp(host: string, port: number, timeoutMs: number): Promise<string> {
  return new Promise((resolve) => {
    const socket = connect({ host, port, timeout: timeoutMs })
    const end = (result: string): void => {
      socket.destroy()
      resolve(result)
    }
    socket.once('connect', () => end('connected'))
    socket.once('timeout', () => end('timeout'))
    socket.once('error', (error: NodeJS.ErrnoException) => end(error.code ?? 'failed'))
  })
}

export function portOf({ port, protocol }: URL): number {
  return Number(port) || (protocol === 'https:' || protocol === 'wss:' ? 443 : 80)
}

async function lookUpAddresses(hostname: string): Promise<string[]> {
  return (await lookup(hostname, { all: true })).map(({ address }) => address)
}

/**
 * Returns the first address that accepts a connection. If none does, returns the first address in the list. A
 * dual-stack host, for example, has several addresses.
 */
async function selectReachable(addresses: readonly string[], port: number): Promise<string> {
  for (const address of addresses) {
    if ((await probeTcp(address, port, SELECTION_TIMEOUT_MS)) === 'connected') return address
  }
  return addresses[0]
}
