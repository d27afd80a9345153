// The worker's view of one record's lease. The lease is lost if the broker reports it as lost, or if the worker does
// not extend it in time.

export class WorkerLease {
  readonly receipt: string
  readonly #job = new AbortController()
  #timer: ReturnType<typeof setTimeout> | undefined

  /** Starts a lease that expires after `leaseMs`. */
  constructor(receipt: string, leaseMs: number) {
    this.receipt = receipt
    this.extend(leaseMs)
  }

  /** The signal for the job handler. It aborts when the lease is lost or `abortJob` is called. */
  get signal(): AbortSignal {
    return this.#job.signal
  }

  /** Aborts the handler's signal. The lease stays valid. */
  abortJob(reason: unknown): void {
    this.#job.abort(reason)
  }

  /** Resets the lease to expire `leaseMs` from now. */
  extend(leaseMs: number): void {
    clearTimeout(this.#timer)
    this.#timer = setTimeout(() => this.lose(), leaseMs)
  }

  lose(
    reason = new Error('the lease expired, so the job may be redelivered to another worker, or the job was cancelled'),
  ): void {
    this.end()
    this.abortJob(reason)
  }

  /** Stops the expiry timer once the record is settled. */
  end(): void {
    clearTimeout(this.#timer)
  }
}
