// Simulates a queue in which some jobs return forever, in every possible way, while its limits change and its broker
// restarts. It checks the rule of progress and the limits:
//
//   P1  A deliverable job is delivered within a bounded number of other responses.
//   P2  Neither the queue nor a key exceeds its rate, and no key exceeds `inFlightPerKeyMax`.
//   P3  A limit on one key delays no other: no response is empty while the limits allow a job.
//   P4  A job that must run alone does so within a bounded number of other jobs, even if the only worker is always busy.

import type { QueueSettings, QueueSettlement } from '../../../src/core/services/queues/index.ts'
import { decodeDelivery, JOBS_QUEUE, QueueRig, type ReceivedQueueRecord } from '../../core/services/queues/queue-rig.ts'
import { assertGuarantee } from '../broker/ledger.ts'
import { SimRandom } from '../random.ts'

const STEPS = 120
const KEYS = ['a', 'b', 'c']
const RETURNING_JOBS = 3
const PENDING_JOBS_MAX = 6
const PARTITIONS_MAX = 2
/** A job waits for the jobs of its kind, each after a turn of the other kind and of every other key. */
const RESPONSES_MAX = 2 * PENDING_JOBS_MAX * KEYS.length
/** The lowest rate leaves the dispatcher idle for long enough to be closed. */
const RATES = [null, null, 2, 0.025]
/** Longer than the delay of every return, and than the wait for a high rate. */
const SETTLE_MS = 700
/** The burst of a rate limiter, and the time between a lease and its response. */
const RATE_TOLERANCE_MS = 150
const NACK = { kind: 'nack', delayMs: 0, isDead: false, reason: null } as const
const RETURNS = {
  release: { kind: 'release' },
  postpone: { kind: 'postpone', delayMs: 100 },
  retry: NACK,
  expiry: { kind: 'set-visibility', leaseMs: 100 },
  'retry-now': { ...NACK, delayMs: 86_400_000 },
  redrive: { ...NACK, isDead: true },
} satisfies Record<string, QueueSettlement>

interface PendingJob {
  readonly key: string
  readonly value: string
  readonly returnsBy: keyof typeof RETURNS | null
  /** The number of further responses that may pass over the job. */
  patience: number
}

type Limits = Pick<QueueSettings, 'fair' | 'ratePerS' | 'ratePerKeyPerS' | 'inFlightPerKeyMax'>

export class ProgressSimulation {
  readonly #random: SimRandom
  readonly #rig: QueueRig
  readonly #print: ((line: string) => void) | undefined
  readonly #isOrdered: boolean
  readonly #pending = new Map<string, PendingJob>()
  /** The time of the latest delivery of each key, and of the queue under the empty key. */
  readonly #servedAt = new Map<string, number>()
  #limits: Limits = { fair: false, ratePerS: null, ratePerKeyPerS: null, inFlightPerKeyMax: null }
  #limitsSince = 0
  #jobCount = 0

  constructor(seed: number, print?: (line: string) => void) {
    this.#random = new SimRandom(seed, 'queue progress')
    this.#rig = new QueueRig({ seed })
    this.#print = print
    this.#isOrdered = this.#random.chance(0.3)
  }

  run(): void {
    const random = this.#random
    this.#rig.start().create('jobs', random.int(1, PARTITIONS_MAX))
    this.#rig.put({ order: this.#isOrdered ? 'key' : 'none', attemptsMax: 0, backoffMs: [0], deadLetter: null })
    for (let i = 0; i < RETURNING_JOBS; i++)
      this.#add(random.pick(KEYS.slice(1)), random.pick(Object.keys(RETURNS) as (keyof typeof RETURNS)[]))
    const recordsMax = random.pick([1, 1, 2, 5])
    const firstChange = random.int(0, 5)
    for (let step = 0; step < STEPS; step++) {
      if (step === firstChange || random.chance(0.01)) this.#changeLimits()
      if (random.chance(0.03)) this.#restart()
      if (this.#pending.size < PENDING_JOBS_MAX && random.chance(0.7)) this.#add(random.pick(KEYS), null)
      this.#rig.pass(random.chance(0.02) ? 65_000 : SETTLE_MS)
      this.#receive(recordsMax)
    }
    this.#checkIsolatedJob()
  }

  /** Like the client's worker, this one releases an isolated job while it is busy, and starts any other job that it gets. */
  #checkIsolatedJob(): void {
    const rig = this.#rig
    const { ratePerS, ratePerKeyPerS } = this.#limits
    rig.run(rig.broker.queues.purge(JOBS_QUEUE))
    rig.put({ ratePerS: null, ratePerKeyPerS: null }).add(1, () => 'busy')
    let running = rig.receive(1)
    rig.add(1, () => 'isolated')
    for (let expiries = 0; expiries < 2; expiries++) {
      rig.receive(1, { leaseMs: 100 })
      rig.pass(SETTLE_MS)
    }
    rig.put({ ratePerS: ratePerS && 20, ratePerKeyPerS: ratePerKeyPerS && 2 }).add(2 * RESPONSES_MAX, String)
    for (let responses = 0; responses < RESPONSES_MAX; responses++) {
      const delivery = rig.run(rig.receiving(1))
      const records = decodeDelivery(delivery)
      const isAlone = delivery.kind === 'delivery' && delivery.isAlone
      if (isAlone && running.length === 0) return
      if (isAlone) rig.settle(records, RETURNS.release)
      rig.settle(running)
      running = isAlone ? [] : records
      rig.pass(100)
    }
    assertGuarantee(false, 'P4: the isolated job is starving')
  }

  #add(key: string, returnsBy: PendingJob['returnsBy']): void {
    const job = { key, value: String(this.#jobCount++), returnsBy, patience: RESPONSES_MAX }
    this.#pending.set(job.value, job)
    this.#print?.(`add ${JSON.stringify(job)}`)
    this.#rig.produce('jobs', [job])
  }

  #changeLimits(): void {
    const random = this.#random
    const fair = random.chance(0.7)
    this.#limits = {
      fair,
      ratePerS: random.chance(0.3) ? random.pick(RATES) : null,
      ratePerKeyPerS: fair ? random.pick(RATES) : null,
      inFlightPerKeyMax: fair && !this.#isOrdered ? random.pick([null, 1]) : null,
    }
    this.#print?.(`limits ${JSON.stringify(this.#limits)}`)
    this.#rig.put(this.#limits)
    this.#limitsSince = this.#rig.clock.now()
    for (const job of this.#pending.values()) job.patience = RESPONSES_MAX
  }

  /** The turns start again after a restart. That costs a new job one round of the keys, and a returning job its pass. */
  #restart(): void {
    this.#print?.('restart')
    if (this.#random.chance(0.5)) this.#rig.restart(this.#random.pick([0, 30_000, 60_000]))
    else this.#rig.crash()
    // A lease that was left to expire restarts, and then the high rates allow a delivery again.
    this.#rig.pass(SETTLE_MS)
    for (const job of this.#pending.values())
      job.patience = job.returnsBy === null ? job.patience + 2 * KEYS.length : RESPONSES_MAX
  }

  /** Returns the time until a rate allows the next delivery of a key. */
  #waitMs(key: string): number {
    const rate = key === '' ? this.#limits.ratePerS : this.#limits.ratePerKeyPerS
    return (this.#servedAt.get(key) ?? -Infinity) + 1_000 / (rate ?? Infinity) - this.#rig.clock.now()
  }

  #receive(recordsMax: number): void {
    const byKey = Map.groupBy(this.#pending.values(), ({ key }) => key)
    const heads = [...byKey.values()].flatMap((jobs) => (this.#isOrdered ? jobs.slice(0, 1) : jobs))
    const waitOf = ({ key }: PendingJob): number => Math.max(this.#waitMs(key), this.#waitMs('')) + RATE_TOLERANCE_MS
    if (this.#random.chance(0.7)) this.#rig.pass(Math.max(0, Math.min(...heads.map(waitOf))))
    const deliverable = heads.filter((job) => waitOf(job) <= 0)
    const records = this.#rig.receive(recordsMax)
    this.#print?.(`${this.#rig.clock.now()} receive ${records.map(({ value }) => value).join(' ')}`)
    assertGuarantee(records.length > 0 || deliverable.length === 0, `P3: job ${deliverable[0]?.value} was held back`)
    for (const job of deliverable) assertGuarantee(job.patience-- > 0, `P1: job ${job.value} is starving`)
    this.#checkLimits(records.map(({ value }) => this.#pending.get(value)!.key))
    for (const record of records) this.#settle(record)
  }

  #checkLimits(keys: readonly string[]): void {
    const isWithinLimit = this.#limits.inFlightPerKeyMax === null || new Set(keys).size === keys.length
    assertGuarantee(isWithinLimit, `P2: a response with the keys ${keys.join()} exceeds the in-flight limit`)
    for (const key of keys.flatMap((one) => [one, ''])) {
      const isLimited = (this.#servedAt.get(key) ?? 0) > this.#limitsSince
      assertGuarantee(!isLimited || this.#waitMs(key) <= RATE_TOLERANCE_MS, `P2: key "${key}" exceeded its rate`)
      this.#servedAt.set(key, this.#rig.clock.now())
    }
  }

  #settle(record: ReceivedQueueRecord): void {
    const rig = this.#rig
    const job = this.#pending.get(record.value)!
    job.patience = RESPONSES_MAX
    rig.settle([record], job.returnsBy === null ? { kind: 'ack' } : RETURNS[job.returnsBy])
    if (job.returnsBy === null) this.#pending.delete(job.value)
    if (job.returnsBy === 'retry-now') rig.run(rig.broker.queues.retryNow(JOBS_QUEUE))
    if (job.returnsBy === 'redrive') rig.run(rig.broker.queues.settleDead(JOBS_QUEUE, 'redrive', Infinity))
  }
}
