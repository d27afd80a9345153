// The worker's view of one record's lease. The lease is lost if the broker reports so, or if it is not extended in
// time.

export class WorkerLease {
  readonly #lost = new AbortController()
  #timer: ReturnType<typeof setTimeout> | undefined

  /** Starts a lease that expires after `leaseMs`. */
  constructor(leaseMs: number) {
    this.extend(leaseMs)
  }

  /** An abort signal that fires when the lease is lost. */
  get signal(): AbortSignal {
    return this.#lost.signal
  }

  /** Resets the lease to expire `leaseMs` from now. */
  extend(leaseMs: number): void {
    clearTimeout(this.#timer)
    this.#timer = setTimeout(() => this.lose(), leaseMs)
  }

  lose(): void {
    this.end()
    this.#lost.abort(new Error('the lease expired, so the job may be redelivered to another worker'))
  }

  /** Stops the expiry timer once the record is settled. */
  end(): void {
    clearTimeout(this.#timer)
  }
}
