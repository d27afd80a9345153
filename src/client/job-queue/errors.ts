// The errors with which a wait for the result of a job ends.

/** The job is dead, was cancelled or was purged. */
export class JobFailedError extends Error {
  override readonly name: string = 'JobFailedError'
  readonly id: string
  /** The message of the last failed attempt, or how the job has left the queue, such as `cancelled` or `purged`. */
  readonly reason: string | null
  readonly attempts: number

  constructor(id: string, reason: string | null, attempts: number) {
    super(`The job "${id}" has failed${reason === null ? '' : `: ${reason}`}`)
    this.id = id
    this.reason = reason
    this.attempts = attempts
  }
}

/** The wait has ended without a result. The job may still run. */
export class JobTimeoutError extends Error {
  override readonly name: string = 'JobTimeoutError'
  readonly id: string

  constructor(id: string, message: string) {
    super(message)
    this.id = id
  }
}
