// Simulates a merging queue under failures, cancellations, purges, expiry, tags and crashes.
//
//   G1  For each merged job, a job with the same key was first delivered after it was sent, and was then acknowledged.
//   G2  A merged job has not run, and its result names such a job.
//   G3  Every other job has run, or was cancelled, purged, expired or dead.

import { JOBS_QUEUE, QueueRig, type ReceivedQueueRecord } from '../../core/services/queues/queue-rig.ts'
import type { QueueSettlement } from '../../../src/core/services/queues/index.ts'
import { SimRandom } from '../random.ts'
import { assertGuarantee } from '../broker/ledger.ts'
import { withDepartureCheck } from './departure-check.ts'
import { withLimits } from '../small-limits.ts'

const STEPS = 120
/** The first two keys have the same 32-bit hash. */
const KEYS = ['user-36153', 'user-226846', 'a', 'b', undefined]

interface Job {
  readonly key: string | undefined
  readonly sentAt: number
  readonly isSelected: boolean
  firstDeliveredAt?: number
  isAcknowledged?: true
  /** Whether the job may end without a run. */
  isExcused: boolean
}

/** Returns the number of merged jobs. */
export function simulateMerging(seed: number): number {
  const random = new SimRandom(seed, 'merging')
  const limits = random.chance(0.5) ? { QUEUE_RECORDS_PER_KEY_MAX: 2, QUEUE_MERGE_MARKS_MAX: 3 } : {}
  return withLimits(limits, () => withDepartureCheck(() => new MergingSimulation(seed, random).run()))
}

class MergingSimulation {
  readonly #rig: QueueRig
  readonly #random: SimRandom
  /** By offset. */
  readonly #jobs: Job[] = []
  #held: ReceivedQueueRecord[] = []
  #step = 0

  constructor(seed: number, random: SimRandom) {
    this.#rig = new QueueRig({ seed })
    this.#random = random
  }

  run(): number {
    const [rig, random] = [this.#rig, this.#random]
    const results = random.chance(0.5) ? 'results' : null
    rig.start().create('jobs').create('results', 1, { keyIndex: 'on' })
    rig.put({
      order: 'key',
      merge: true,
      mergeKeepsLast: false,
      fair: random.chance(0.3),
      tags: ['t'],
      backoffMs: [0],
      leaseMs: 5_000,
      results,
    })
    for (; this.#step < STEPS; this.#step++) {
      const action = random.unit()
      if (action < 0.3) this.#produce()
      else if (action < 0.6) this.#receive()
      else if (action < 0.9) this.#settle(random.chance(0.75))
      else if (action < 0.94) this.#cancel()
      else if (action < 0.95) this.#purge()
      else if (action < 0.98) rig.pass(6_000)
      else this.#crash()
    }
    for (rig.pass(6_000); this.#receive() + this.#held.length > 0; this.#step++) this.#settle(true)
    assertGuarantee(rig.halts.length === 0, rig.halts.join())
    return this.#jobs.filter((job, offset) => this.#check(job, offset, results !== null)).length
  }

  #produce(): void {
    const random = this.#random
    const records = Array.from({ length: random.int(1, 12) }, () => {
      const [key, tag, ttlMs] = [random.pick(KEYS), random.chance(0.9) ? 't' : 'other', random.chance(0.05) ? 5_000 : 0]
      this.#jobs.push({ key, sentAt: this.#step, isSelected: tag === 't', isExcused: ttlMs > 0 })
      return { key, value: 'v', tags: [tag], ttlMs }
    })
    this.#rig.produce('jobs', records)
  }

  #receive(): number {
    const received = this.#rig.receive(this.#random.int(1, 4), { perKeyMax: 5 })
    for (const { offset } of received) this.#jobs[offset].firstDeliveredAt ??= this.#step
    this.#held.push(...received)
    return received.length
  }

  #settle(succeeds: boolean): void {
    const receipts = this.#held.splice(0, this.#random.int(1, 3))
    const failure = { kind: 'nack', delayMs: null, isDead: this.#random.chance(0.2), reason: null } as const
    const other = this.#random.pick<QueueSettlement>([failure, { kind: 'release' }])
    const lost = this.#rig.settle(receipts, succeeds ? { kind: 'ack' } : other)
    for (const [i, { offset }] of receipts.entries())
      if (succeeds && !lost.includes(i)) this.#jobs[offset].isAcknowledged = true
  }

  #cancel(): void {
    if (this.#jobs.length === 0) return
    const offset = this.#random.int(Math.max(0, this.#jobs.length - 10), this.#jobs.length - 1)
    this.#rig.run(this.#rig.broker.queues.cancel({ ...JOBS_QUEUE, job: { partition: 0, offset } }))
    this.#jobs[offset].isExcused = true
  }

  /** A standalone broker stores a lease shortly after the delivery, and would otherwise not know the first one. */
  #crash(): void {
    this.#rig.pass(500)
    this.#rig.crash()
  }

  #purge(): void {
    this.#rig.run(this.#rig.broker.queues.purge(JOBS_QUEUE))
    for (const job of this.#jobs) job.isExcused = true
  }

  /** Returns whether the job is merged. */
  #check(job: Job, offset: number, hasResults: boolean): boolean {
    const found = this.#rig.run(this.#rig.broker.queues.jobs.findAt(JOBS_QUEUE, { partition: 0, offset }))
    assertGuarantee('job' in found, `the lookup of job ${offset} fails`)
    if (found.job?.ending?.cause !== 'merged') {
      const hasEnded = job.isAcknowledged ?? (job.isExcused || !job.isSelected || found.job?.state === 'dead')
      assertGuarantee(hasEnded, `G3: job ${offset} has not run, and reads ${JSON.stringify(found.job?.ending)}`)
      return false
    }
    const covers = ({ key, isAcknowledged, firstDeliveredAt = 0 }: Job): boolean =>
      key !== undefined && key === job.key && isAcknowledged === true && firstDeliveredAt > job.sentAt
    assertGuarantee(this.#jobs.some(covers), `G1: job ${offset} is merged, but no later run has covered it`)
    assertGuarantee(job.isAcknowledged === undefined, `G2: job ${offset} is merged, but has run`)
    if (!hasResults) return true
    const { mergedInto } = JSON.parse(found.result!.text) as { mergedInto: string }
    assertGuarantee(
      covers(this.#jobs[Number(mergedInto.split('-')[1])]),
      `G2: job ${offset} names the wrong run, ${mergedInto}`,
    )
    return true
  }
}
