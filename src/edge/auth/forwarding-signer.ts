// The forwarding signature, which identifies the caller of a request that one broker forwards to another. The client's
// credential is not forwarded. Instead its identity is signed with a key derived from the cluster secret, and the
// receiving broker authorizes it again with its own metadata.
//
// A signature is valid for one method and target. It is not encrypted and has no timestamp, because brokers on
// different hosts communicate over TLS or encrypted channels, and their clocks may differ.

import { createHmac, hkdfSync, timingSafeEqual } from 'node:crypto'

export interface SignedRequestTarget {
  readonly method: string
  /** The path and query, exactly as sent. */
  readonly target: string
}

const VERSION = '1'
const KEY_BYTES = 32

export class ForwardingSigner {
  readonly #currentSecrets: () => readonly string[]
  /** Caches the keys derived from each cluster secret. */
  readonly #keys = new Map<string, { readonly forward: Buffer; readonly ticket: string }>()

  /**
   * `currentSecrets` returns the current cluster secrets. All are accepted for verification, and the first is used for
   * signing.
   */
  constructor(currentSecrets: () => readonly string[]) {
    this.#currentSecrets = currentSecrets
  }

  /**
   * The keys that sign and verify tickets if the caller has no API key. All brokers have the same keys, and the first
   * one is used for signing.
   */
  get ticketKeys(): readonly string[] {
    return this.#currentSecrets().map((secret) => this.#deriveKeys(secret).ticket)
  }

  sign(identity: string, request: SignedRequestTarget): string {
    const [secret] = this.#currentSecrets()
    return `${VERSION}.${Buffer.from(identity).toString('base64url')}.${this.#signature(secret, identity, request)}`
  }

  /**
   * Verifies a forwarding signature and returns its identity. Returns null if no broker of this cluster signed it for
   * this request.
   */
  verify(mark: string, request: SignedRequestTarget): string | null {
    const [version, named, signature = ''] = mark.split('.')
    if (version !== VERSION || named === undefined) return null
    const identity = Buffer.from(named, 'base64url').toString()
    const given = Buffer.from(signature)
    const isSigned = this.#currentSecrets().some((secret) => {
      const expected = Buffer.from(this.#signature(secret, identity, request))
      return given.length === expected.length && timingSafeEqual(given, expected)
    })
    return isSigned ? identity : null
  }

  #signature(secret: string, identity: string, { method, target }: SignedRequestTarget): string {
    const { forward } = this.#deriveKeys(secret)
    return createHmac('sha256', forward).update(`${method}\n${target}\n${identity}`).digest('base64url')
  }

  #deriveKeys(secret: string): { readonly forward: Buffer; readonly ticket: string } {
    let keys = this.#keys.get(secret)
    if (keys === undefined) {
      const keyFor = (what: string): Buffer => Buffer.from(hkdfSync('sha256', secret, '', what, KEY_BYTES))
      keys = { forward: keyFor('naru/forward'), ticket: keyFor('naru/ticket').toString('hex') }
      this.#keys.set(secret, keys)
    }
    return keys
  }
}
