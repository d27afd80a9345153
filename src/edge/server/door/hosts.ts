// The host names this broker answers to. A web page can be given a name of its own site that resolves to this machine (DNS
// rebinding); its requests then look like those of an own page, and only the Host header tells them apart. So a Host is taken when
// no other site can own it: an IP address, a single-label name, this machine's host name, or a name that the
// operator gave (--hosts, --advertise, --host).
//
// Bun drops the authority of an absolute-form target and keeps the Host header, which every browser sends equal to it; over HTTP/2 the
// Host header is `:authority`. So one header is judged for all of them.

import { hostname } from 'node:os'
import type { Config } from '../../config.ts'

export type HostVerdict = 'ours' | 'foreign' | 'malformed'

/** Two Host headers arrive as one, joined by a comma, which no host holds. */
const PLAIN = /^[A-Za-z0-9._~:[\]-]*$/
const KNOWN_MAX = 256

export class Hosts {
  readonly #names = new Set(['localhost'])
  /** Each begins with a dot. */
  readonly #suffixes = ['.localhost']
  /** Each ends with a dot. */
  readonly #prefixes: string[] = []
  /** Host headers that were found to be ours, as sent. Clients send the same few over and over. */
  readonly #known = new Set<string>()

  /** Entries are names in lower case; one that begins with `*.` or ends with `.*` stands for all names with that end or beginning. */
  constructor(entries: readonly string[] = []) {
    for (const entry of entries) {
      if (entry.startsWith('*.')) this.#suffixes.push(entry.slice(1))
      else if (entry.endsWith('.*')) this.#prefixes.push(entry.slice(0, -1))
      else this.#names.add(entry)
    }
  }

  static of({ hosts, advertise, host }: Config): Hosts {
    const named = [...hosts.map((entry) => entry.toLowerCase()), host.toLowerCase(), hostname().toLowerCase()]
    return new Hosts(advertise === '' ? named : [...named, new URL(advertise).hostname])
  }

  /** A request without a Host passes: HTTP/1.0 has none, and every browser sends one. */
  judge(host: string | undefined): HostVerdict {
    if (host === undefined || host === '' || this.#known.has(host)) return 'ours'
    if (!PLAIN.test(host) || !URL.canParse(`http://${host}`)) return 'malformed'
    const name = new URL(`http://${host}`).hostname
    // A name without a dot, such as that of a container or a Kubernetes service, is resolved by the local network only.
    if (name.includes('.') && !this.#isOurs(name.replace(/\.$/, ''))) return 'foreign'
    if (this.#known.size >= KNOWN_MAX) this.#known.clear()
    this.#known.add(host)
    return 'ours'
  }

  /** `name` is as URLs write it: in lower case, IPv4 addresses as four numbers, IPv6 addresses in brackets. */
  #isOurs(name: string): boolean {
    if (name.startsWith('[') || /^[0-9]+(?:\.[0-9]+){3}$/.test(name) || this.#names.has(name)) return true
    return (
      this.#suffixes.some((suffix) => name.endsWith(suffix)) || this.#prefixes.some((prefix) => name.startsWith(prefix))
    )
  }
}
