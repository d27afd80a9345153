// A reference model of a queue. It sees only requests and responses, and checks these invariants:
//
//   M1  A job is not delivered while it is leased or waiting for a retry, or after it is acknowledged or dead.
//   M2  With key order, a response holds the oldest unfinished jobs of a key, in order.
//   M3  The attempt number is one more than the number of failed attempts.
//   M4  A response respects `recordsMax` and `perKeyMax`, and no key exceeds `inFlightPerKeyMax`.
//   M10 With key order, two handlers of one key never overlap while their leases last, even if a job is cancelled.

import type { QueueReceiveRequest, QueueSettlement } from '../../../src/core/services/queues/index.ts'
import type { ReceivedQueueRecord } from '../../core/services/queues/queue-rig.ts'
import { assertGuarantee } from '../broker/ledger.ts'

export const ATTEMPTS_MAX = 3
export const BACKOFF_MS = [0, 100]
/** A backoff that is longer than any run. */
export const LONG_BACKOFF_MS = 30 * 86_400_000

export interface Job {
  /** The index of the job in `QueueModel.jobs`. */
  readonly value: string
  readonly key: string
  readonly alwaysFails: boolean
  state: 'pending' | 'leased' | 'done' | 'dead' | 'cancelled'
  /** A cancelled job stays `leased` for as long as its handler limits its key. */
  isCancelled?: true
  failures: number
  /** The job must not be delivered before this time. */
  dueAtMs: number
}

export type ReceiveOptions = Pick<QueueReceiveRequest, 'recordsMax' | 'perKeyMax' | 'isDone'>

export class QueueModel {
  readonly jobs: Job[] = []
  /** Contains a job once for each time that it was redriven. */
  readonly redriven: Job[] = []

  constructor(
    readonly isOrdered: boolean,
    readonly inFlightPerKeyMax: number | null = null,
  ) {}

  add(fields: Pick<Job, 'key' | 'alwaysFails'>): Job {
    const job: Job = { ...fields, value: `${this.jobs.length}`, state: 'pending', failures: 0, dueAtMs: 0 }
    this.jobs.push(job)
    return job
  }

  jobOf({ value }: ReceivedQueueRecord): Job {
    return this.jobs[Number(value)]
  }

  inState(state: Job['state']): Job[] {
    return this.jobs.filter((job) => job.state === state)
  }

  /** Returns a job that can be delivered once all short retries are due. */
  findDeliverable(): Job | undefined {
    return this.allDeliverable()[0]
  }

  allDeliverable(): Job[] {
    const busyKeys = this.#busyKeys()
    const leased = Map.groupBy(this.inState('leased'), ({ key }) => key)
    return this.inState('pending').filter(({ key, dueAtMs }) => {
      if (dueAtMs === Infinity && this.isOrdered) busyKeys.add(key)
      return (
        dueAtMs < Infinity &&
        !busyKeys.has(key) &&
        (leased.get(key)?.length ?? 0) < (this.inFlightPerKeyMax ?? Infinity)
      )
    })
  }

  leasedCount(key: string): number {
    return this.jobs.filter((job) => job.key === key && job.state === 'leased').length
  }

  /** Ends the long backoffs, and returns their number. */
  retryNow(): number {
    const waiting = this.inState('pending').filter(({ dueAtMs }) => dueAtMs === Infinity)
    for (const job of waiting) job.dueAtMs = 0
    return waiting.length
  }

  redrive(): number {
    const dead = this.inState('dead')
    for (const job of dead) Object.assign(job, { state: 'pending', failures: 0, dueAtMs: 0 })
    this.redriven.push(...dead)
    return dead.length
  }

  cancel(job: Job): void {
    job.isCancelled = true
    if (job.state !== 'leased' || (!this.isOrdered && this.inFlightPerKeyMax === null)) job.state = 'cancelled'
  }

  #busyKeys(): Set<string> {
    return new Set(this.isOrdered ? this.inState('leased').map(({ key }) => key) : [])
  }

  deliver(records: readonly ReceivedQueueRecord[], options: ReceiveOptions, nowMs: number): void {
    const { recordsMax, perKeyMax = 1, isDone } = options
    assertGuarantee(records.length <= recordsMax, `M4: a response has ${records.length} of at most ${recordsMax} jobs`)
    const busyKeys = this.#busyKeys()
    for (const record of records) {
      const job = this.jobOf(record)
      const event = `job ${job.value} was delivered`
      assertGuarantee(job.state === 'pending', `M1: ${event}, but is ${job.state}`)
      assertGuarantee(job.dueAtMs <= nowMs, `M1: ${event} ${job.dueAtMs - nowMs} ms early`)
      assertGuarantee(
        record.attempt === job.failures + 1,
        `M3: ${event} as attempt ${record.attempt} after ${job.failures} failures`,
      )
      if (this.isOrdered) {
        const oldest = this.jobs.find(({ key, state }) => key === job.key && state === 'pending')!
        assertGuarantee(oldest === job, `M2: ${event} before job ${oldest.value}`)
        assertGuarantee(!busyKeys.has(job.key), `M10: ${event} while a handler has its key`)
        // A job that is acknowledged on delivery does not block its key.
        const count = records.filter((other) => this.jobOf(other).key === job.key).length
        assertGuarantee(isDone || count <= perKeyMax, `M4: a response has ${count} jobs with the key ${job.key}`)
      }
      job.state = isDone ? 'done' : 'leased'
      const isWithinLimit = this.inFlightPerKeyMax === null || this.leasedCount(job.key) <= this.inFlightPerKeyMax
      assertGuarantee(isWithinLimit, `M4: ${event} beyond the in-flight limit of its key`)
    }
  }

  /** Applies a settlement before it is sent. A lease that is shortened by `set-visibility` is left to expire. */
  settle(job: Job, settlement: QueueSettlement, nowMs: number): void {
    if (settlement.kind === 'extend') return
    if (job.isCancelled) return void (job.state = 'cancelled')
    job.state = settlement.kind === 'ack' ? 'done' : 'pending'
    if (settlement.kind === 'postpone') job.dueAtMs = nowMs + settlement.delayMs
    if (settlement.kind !== 'nack' && settlement.kind !== 'set-visibility') return
    job.failures++
    if (job.failures === ATTEMPTS_MAX || (settlement.kind === 'nack' && settlement.isDead)) job.state = 'dead'
    else if (settlement.kind === 'nack' && settlement.delayMs === LONG_BACKOFF_MS) job.dueAtMs = Infinity
    else job.dueAtMs = nowMs + (settlement.kind === 'nack' ? 0 : settlement.leaseMs) + BACKOFF_MS[job.failures - 1]
  }
}
