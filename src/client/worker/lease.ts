// The lease of one record, as its worker knows it: lost when the broker says so, and also when nobody has extended it in time.

export class Lease {
  readonly #lost = new AbortController()
  #timer: ReturnType<typeof setTimeout> | undefined

  /** `leaseMs` from now on. */
  constructor(leaseMs: number) {
    this.extended(leaseMs)
  }

  /** Aborts when the lease is lost. */
  get signal(): AbortSignal {
    return this.#lost.signal
  }

  /** It lasts for `leaseMs` from now on. */
  extended(leaseMs: number): void {
    clearTimeout(this.#timer)
    this.#timer = setTimeout(() => this.lose(), leaseMs)
  }

  lose(): void {
    this.end()
    this.#lost.abort(new Error('the lease expired, so the job may be redelivered to another worker'))
  }

  /** The record is settled. */
  end(): void {
    clearTimeout(this.#timer)
  }
}
