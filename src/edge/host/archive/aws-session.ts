// Caches the temporary credentials of a role. Concurrent requests share one renewal, and the rate of renewals is limited.

export interface AwsCredentials {
  readonly accessKeyId: string
  readonly secretAccessKey: string
  readonly sessionToken?: string
}

export interface RoleSession {
  readonly credentials: AwsCredentials
  readonly expiresAtMs: number
}

/** Temporary credentials are renewed this long before they expire. */
const RENEWAL_MARGIN_MS = 5 * 60_000
/** The least time between two renewals while there is a session. Its source may keep returning the same one. */
const RENEWAL_INTERVAL_MS = 10_000
/** The same without a session. Requests wait for the next renewal. */
const RETRY_INTERVAL_MS = 1_000

export class RoleSessionCache {
  readonly #fetchSession: () => Promise<RoleSession>
  #session: RoleSession | null = null
  #renewal: Promise<AwsCredentials> | null = null
  /** The monotonic time at which the last renewal succeeded or failed. */
  #renewedAtMs = -Infinity

  constructor(fetchSession: () => Promise<RoleSession>) {
    this.#fetchSession = fetchSession
  }

  async get(): Promise<AwsCredentials> {
    const session = this.#session
    const isRecent = performance.now() < this.#renewedAtMs + RENEWAL_INTERVAL_MS
    if (session !== null && (isRecent || Date.now() < session.expiresAtMs - RENEWAL_MARGIN_MS))
      return session.credentials
    return (this.#renewal ??= this.#renew().finally(() => (this.#renewal = null)))
  }

  /** Discards credentials that the storage has rejected, unless they have been replaced already. */
  invalidate(rejected: AwsCredentials): void {
    if (this.#session?.credentials === rejected) this.#session = null
  }

  async #renew(): Promise<AwsCredentials> {
    await Bun.sleep(Math.max(0, this.#renewedAtMs + RETRY_INTERVAL_MS - performance.now()))
    try {
      this.#session = await this.#fetchSession()
    } catch (error) {
      if (this.#session === null || Date.now() >= this.#session.expiresAtMs) throw error
    } finally {
      this.#renewedAtMs = performance.now()
    }
    return this.#session.credentials
  }
}
