// Tracks the deliveries and acknowledgements of each job in a queue, and checks the queue's guarantees against them.

export class JobLedger {
  deliveries = 0
  /** Number of jobs whose acknowledgement the broker confirmed. */
  doneCount = 0
  readonly #attemptsMax: number
  /** The time at which each job's acknowledgement was confirmed, or 0 if it has not been. */
  readonly #doneAt: Float64Array
  /** Set to 1 for each job for which an acknowledgement was sent, whether or not it was confirmed. */
  readonly #mayBeDone: Uint8Array
  #violation: string | null = null

  constructor(jobs: number, attemptsMax: number) {
    this.#attemptsMax = attemptsMax
    this.#doneAt = new Float64Array(jobs)
    this.#mayBeDone = new Uint8Array(jobs)
  }

  /** Records one delivery of a job. `askedAt` is the time at which the receive request was sent. */
  received(job: number, attempt: number, askedAt: number): void {
    this.deliveries++
    const doneAt = this.#doneAt[job]
    if (doneAt > 0 && doneAt < askedAt)
      this.#violation ??= `job ${job} was redelivered ${askedAt - doneAt} ms after its acknowledgement`
    if (attempt > this.#attemptsMax)
      this.#violation ??= `job ${job} was delivered with the unexpected attempt number ${attempt}`
  }

  acknowledging(job: number): void {
    this.#mayBeDone[job] = 1
  }

  acknowledged(job: number): void {
    if (this.#doneAt[job] > 0) return
    this.#doneAt[job] = performance.now()
    this.doneCount++
  }

  judge(): void {
    if (this.#violation !== null) throw new Error(this.#violation)
  }

  /** Returns the jobs for which no acknowledgement was sent. They must end up in the dead-letter topic. */
  unfinished(): number[] {
    return [...this.#mayBeDone.keys()].filter((job) => this.#mayBeDone[job] === 0)
  }

  /**
   * Runs the final checks against `dead`, the jobs in the dead-letter topic. Throws if a job was lost, dead-lettered
   * twice, or both acknowledged and dead-lettered.
   */
  finish(dead: readonly number[]): void {
    this.judge()
    const copies = new Set(dead)
    if (copies.size < dead.length) throw new Error(`${dead.length - copies.size} jobs were dead-lettered twice`)
    const lost = this.unfinished().filter((job) => !copies.has(job))
    if (lost.length > 0) throw new Error(`${lost.length} jobs are lost: ${lost.slice(0, 10).join(' ')}`)
    const both = dead.filter((job) => this.#doneAt[job] > 0)
    if (both.length > 0)
      throw new Error(`${both.length} jobs were both acknowledged and dead-lettered: ${both.slice(0, 10).join(' ')}`)
  }
}
