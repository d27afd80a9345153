// Tracks addresses that send many invalid credentials. Further failed attempts from such an address receive status 429
// and a Retry-After header. Valid credentials are always accepted, because clients behind a proxy or NAT share an
// address. Repeated attempts with the same invalid key count only once.

const WINDOW_MS = 60_000
/** Maximum number of distinct invalid credentials per address and window. */
const TRIES_MAX = 20
const ADDRESSES_MAX = 10_000

interface FailedAttempts {
  readonly sinceMs: number
  readonly presentedCredentials: Set<number | bigint>
}

export class AuthFailureThrottle {
  readonly #nowMs: () => number
  readonly #tries = new Map<string, FailedAttempts>()

  constructor(nowMs: () => number) {
    this.#nowMs = nowMs
  }

  /** Returns how long the address remains throttled, or 0 if it is not throttled. */
  waitMs(address: string): number {
    const tries = this.#tries.get(address)
    if (tries === undefined || tries.presentedCredentials.size < TRIES_MAX) return 0
    return Math.max(0, Math.ceil(tries.sinceMs + WINDOW_MS - this.#nowMs()))
  }

  recordFailure(address: string, credential: string): void {
    const nowMs = this.#nowMs()
    let tries = this.#tries.get(address)
    if (tries === undefined || nowMs - tries.sinceMs >= WINDOW_MS) {
      if (this.#tries.size >= ADDRESSES_MAX) this.#tries.clear()
      tries = { sinceMs: nowMs, presentedCredentials: new Set() }
      this.#tries.set(address, tries)
    }
    // Keep only a short hash of the credential in memory.
    if (tries.presentedCredentials.size < TRIES_MAX) tries.presentedCredentials.add(Bun.hash(credential))
  }
}
