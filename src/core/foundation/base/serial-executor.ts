// Runs asynchronous jobs one at a time, in submission order. A failed job rejects only its own promise, and later jobs
// still run.

export class SerialExecutor {
  #last: Promise<unknown> = Promise.resolve()

  /**
   * Queues `job` and returns its result. The job starts in a later microtask, even if the queue is idle. If the caller
   * does not handle a failure, it remains an unhandled rejection.
   */
  run<T>(job: () => T | Promise<T>): Promise<T> {
    const ran = this.#last.then(job)
    this.#last = ran.then(ignoreOutcome, ignoreOutcome)
    return ran
  }

  /** Resolves when all jobs submitted so far have succeeded or failed. */
  async idle(): Promise<void> {
    await this.#last
  }
}

function ignoreOutcome(): void {}
