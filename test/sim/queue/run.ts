// Simulates one queue on a standalone broker, with the workload shape and the limits of a seed. Every request has a
// known outcome, so the responses must match the model exactly. In addition to the invariants of model.ts, it checks:
//
//   M5  No receiver waits while a job can be delivered.
//   M6  A receipt is valid while its lease lasts, also after a restart, unless its job is cancelled.
//   M7  At the end, every job is acknowledged or dead, and the dead-letter topic has one copy for each death.
//   M8  A fair queue serves a key with the fewest leased jobs.
//   M9  The counts of the queue, of a redrive and of a retry are exact.
//
// Each seed also runs the simulations of progress.ts and merging.ts, and every third seed that of provisional.ts.

import { type InjectedBug, limits } from '../../../src/core/foundation/base/index.ts'
import type { QueueDelivery, QueueSettlement } from '../../../src/core/services/queues/index.ts'
import { decodeDelivery, JOBS_QUEUE, QueueRig, type ReceivedQueueRecord } from '../../core/services/queues/queue-rig.ts'
import { assertGuarantee } from '../broker/ledger.ts'
import { withInjectedBug } from '../injected-bugs.ts'
import { SimRandom } from '../random.ts'
import { drawLimits, withLimits } from '../small-limits.ts'
import { drawWorkloadShape, type WorkloadShape } from '../workload-shapes.ts'
import { ATTEMPTS_MAX, BACKOFF_MS, LONG_BACKOFF_MS, QueueModel } from './model.ts'
import { ProgressSimulation } from './progress.ts'
import { withDepartureCheck } from './departure-check.ts'
import { simulateMerging } from './merging.ts'
import { simulateProvisionalAcks } from './provisional.ts'

export interface QueueSimResult {
  /** The failure message, or null if the run passed. */
  readonly failure: string | null
  readonly events: number
  /** The number of restarts, and of checks that found deferred jobs or more than `QUEUE_HELD_MAX`. */
  readonly faults: ReadonlyMap<string, number>
  readonly jobs: number
}

export interface QueueSimOptions {
  readonly bug?: InjectedBug
  readonly print?: (line: string) => void
}

const STEPS = 100
/** The duration of leases and long polls. It is longer than any run. */
const HOUR_MS = 3_600_000
/** After this time without requests, all retries are due and all leases are stored. */
const QUIET_MS = 500
const ACK: QueueSettlement = { kind: 'ack' }
const NACK = { kind: 'nack', delayMs: null, isDead: false, reason: null } as const
const OTHER_SETTLEMENTS: readonly QueueSettlement[] = [
  NACK,
  { ...NACK, isDead: true },
  { ...NACK, delayMs: LONG_BACKOFF_MS },
  { kind: 'release' },
  { kind: 'postpone', delayMs: 100 },
  { kind: 'extend', leaseMs: HOUR_MS },
  { kind: 'set-visibility', leaseMs: 0 },
  { kind: 'set-visibility', leaseMs: 100 },
]

export function runQueueSim(seed: number, { bug, print }: QueueSimOptions = {}): QueueSimResult {
  const simulation = new QueueSimulation(seed, print)
  const drawn = drawLimits(seed)
  print?.(`limits ${JSON.stringify(drawn)}`)
  try {
    withLimits(drawn, () => withInjectedBug(bug, () => withDepartureCheck(() => simulation.run())))
    withInjectedBug(bug, () => new ProgressSimulation(seed, print).run())
    if (bug === undefined) simulateMerging(seed)
    if (seed % 3 === 0)
      for (const [event, count] of withInjectedBug(bug, () => simulateProvisionalAcks(seed)))
        simulation.faults.set(`${event} (provisional)`, count)
  } catch (error) {
    simulation.fail(error)
  }
  const { failure, events, faults, model } = simulation
  return { failure, events, faults, jobs: model.jobs.length }
}

class QueueSimulation {
  readonly model: QueueModel
  readonly faults = new Map<string, number>()
  failure: string | null = null
  events = 0
  readonly #random: SimRandom
  readonly #cancelRandom: SimRandom
  readonly #shape: WorkloadShape
  readonly #rig: QueueRig
  readonly #print: QueueSimOptions['print']
  readonly #isFair: boolean
  #held: ReceivedQueueRecord[] = []
  /** The long polls that are waiting at the running broker. */
  readonly #polls = new Set<Promise<unknown>>()

  constructor(seed: number, print: QueueSimOptions['print']) {
    this.#random = new SimRandom(seed, 'queue workers')
    this.#cancelRandom = new SimRandom(seed, 'cancellations')
    this.#shape = drawWorkloadShape(seed)
    this.#rig = new QueueRig({ seed })
    this.#print = print
    const isOrdered = this.#random.chance(0.6)
    this.#isFair = this.#random.chance(isOrdered ? 0.25 : 0.7)
    this.model = new QueueModel(isOrdered, this.#isFair && !isOrdered ? this.#random.pick([null, null, 2, 10]) : null)
  }

  run(): void {
    const partitions = this.#random.pick([1, 1, 3])
    const order = this.model.isOrdered ? 'key' : 'none'
    this.#say(`shape ${this.#shape.name}, order ${order}, fair ${this.#isFair}, partitions ${partitions}`)
    this.#rig.start().create('jobs', partitions)
    this.#rig.put({
      order,
      fair: this.#isFair,
      inFlightPerKeyMax: this.model.inFlightPerKeyMax,
      leaseMs: HOUR_MS,
      attemptsMax: ATTEMPTS_MAX,
      backoffMs: BACKOFF_MS,
    })
    for (let step = 0; step < STEPS && this.failure === null; step++) this.#step()
    this.#drain()
  }

  fail(error: unknown): void {
    this.failure ??= String(error)
  }

  #step(): void {
    const random = this.#random
    while (this.#polls.size < this.#shape.idlePollers) this.#poll()
    if (this.#held.length > 0 && this.#cancelRandom.chance(0.1)) this.#cancel(this.#cancelRandom.pick(this.#held))
    const action = random.unit()
    if (action < 0.15) this.#produce()
    else if (action < 0.45) this.#rig.run(Promise.all(Array.from({ length: random.int(1, 3) }, () => this.#receive(0))))
    // Jobs that are acknowledged on delivery do not block their key, so a concurrent response could overtake them.
    else if (action < 0.48)
      this.#rig.run(this.#receive(0, this.#polls.size === 0 && this.model.inFlightPerKeyMax === null))
    else if (action < 0.52) this.#poll()
    else if (action < 0.86) {
      const share = random.pick([0.5, 1])
      this.#work(
        this.#held.filter(() => random.chance(share)),
        random.chance(0.6) ? ACK : random.pick(OTHER_SETTLEMENTS),
      )
    } else if (action < 0.89) this.#runBulkOperation(random.pick(['retry', 'redrive'] as const))
    else if (action < 0.98) this.#checkProgress()
    else this.#restart()
  }

  #produce(): void {
    const length = this.#random.int(1, this.#shape.burstMax)
    const jobs = Array.from({ length }, () => this.model.add(this.#shape.nextJob()))
    this.#say(`produce ${jobs.map(({ key, value }) => `${value}:${key}`).join(' ')}`)
    const { refusal } = this.#rig.produce('jobs', jobs, { partition: null })
    assertGuarantee(refusal === null, `a produce request failed with ${refusal?.kind}`)
  }

  #cancel(record: ReceivedQueueRecord): void {
    this.#say(`cancel ${record.value}`)
    this.model.cancel(this.model.jobOf(record))
    const result = this.#rig.run(this.#rig.broker.queues.cancel({ ...JOBS_QUEUE, job: record }))
    assertGuarantee('job' in result && result.isCancelled, `a cancellation returned ${JSON.stringify(result)}`)
  }

  #poll(): void {
    const poll: Promise<unknown> = this.#receive(HOUR_MS).then(
      () => this.#polls.delete(poll),
      (error) => this.fail(error),
    )
    this.#polls.add(poll)
  }

  async #receive(waitMs: number, isDone = false): Promise<QueueDelivery> {
    const random = this.#random
    const options = {
      recordsMax: random.pick([1, 3, 10, 50]),
      perKeyMax: Math.min(random.pick([1, 3, 10]), limits.QUEUE_RECORDS_PER_KEY_MAX),
      bytesMax: random.chance(0.1) ? 50 : 1 << 20,
      isDone,
    }
    const receiver = { name: `worker${random.int(1, 5)}`, transport: 'http' } as const
    const delivery = await this.#rig.receiving(options.recordsMax, { ...options, receiver, waitMs })
    assertGuarantee(delivery.kind === 'delivery', `a receive request failed with ${JSON.stringify(delivery)}`)
    const records = decodeDelivery(delivery)
    this.#say(`receive ${JSON.stringify(options)}: ${formatValues(records)}`)
    this.model.deliver(records, options, this.#rig.clock.now())
    if (!isDone) this.#held.push(...records)
    return delivery
  }

  /** Fails the jobs that always fail, and applies `settlement` to the others. */
  #work(records: readonly ReceivedQueueRecord[], settlement: QueueSettlement): void {
    const groups = Map.groupBy(records, (record) => {
      const { alwaysFails, isCancelled } = this.model.jobOf(record)
      // The lease of a cancelled job cannot be shortened.
      return alwaysFails || (isCancelled && settlement.kind === 'set-visibility') ? NACK : settlement
    })
    for (const [outcome, receipts] of groups) {
      this.#say(`${JSON.stringify(outcome)} ${formatValues(receipts)}`)
      if (outcome.kind !== 'extend') this.#held = this.#held.filter((record) => !receipts.includes(record))
      for (const receipt of receipts) this.model.settle(this.model.jobOf(receipt), outcome, this.#rig.clock.now())
      const lost = this.#rig.settle(receipts, outcome).map((index) => receipts[index])
      const cancelled = receipts.filter((one) => this.model.jobOf(one).isCancelled)
      assertGuarantee(
        formatValues(lost) === formatValues(cancelled),
        `M6: the leases of the jobs ${formatValues(lost)} were lost`,
      )
    }
  }

  #checkProgress(): void {
    this.#rig.pass(QUIET_MS)
    this.#checkCounts()
    const deliverable = this.model.allDeliverable()
    const job = deliverable.at(0)
    if (job === undefined) return
    const pollCount = this.#polls.size
    assertGuarantee(pollCount === 0, `M5: job ${job.value} waited beside ${pollCount} long polls`)
    const leased = new Map(
      Array.from(new Set(deliverable.map(({ key }) => key)), (key) => [key, this.model.leasedCount(key)]),
    )
    const records = decodeDelivery(this.#rig.run(this.#receive(QUIET_MS)))
    assertGuarantee(records.length > 0, `M5: job ${job.value} is ready, but a response was empty`)
    const fewest = Math.min(...leased.values())
    const isFair = records.some((record) => leased.get(this.model.jobOf(record).key) === fewest)
    assertGuarantee(isFair || !this.#isFair, `M8: a key with ${fewest} leased jobs was passed over`)
  }

  #checkCounts(): void {
    const described = this.#rig.run(this.#rig.broker.queues.describe(JOBS_QUEUE))
    assertGuarantee('places' in described, 'the queue could not be described')
    const counts = {
      pending: 0,
      leased: 0,
      dead: 0,
      done: described.totals!.completed,
      cancelled: described.totals!.cancelled ?? 0,
    }
    for (const { backlog, deferredCount, held } of described.places) {
      counts.pending += backlog! + held.ready + held.waiting
      counts.leased += held.leased
      counts.dead += held.dead
      if (deferredCount > 0) this.#count('deferred')
      if (held.ready + held.waiting + held.leased + held.dead > limits.QUEUE_HELD_MAX) this.#count('beyond-guarantee')
    }
    for (const state of ['pending', 'leased', 'dead', 'done', 'cancelled'] as const) {
      const { length } = this.model.inState(state)
      assertGuarantee(
        counts[state] === length,
        `M9: ${length} jobs are ${state}, but the queue counts ${counts[state]}`,
      )
    }
  }

  #runBulkOperation(action: 'retry' | 'redrive'): void {
    this.#rig.pass(QUIET_MS)
    this.#say(action)
    const { queues } = this.#rig.broker
    const expected = action === 'retry' ? this.model.retryNow() : this.model.redrive()
    const result = this.#rig.run(
      action === 'retry' ? queues.retryNow(JOBS_QUEUE) : queues.settleDead(JOBS_QUEUE, action, Infinity),
    )
    assertGuarantee(
      !('kind' in result) && result.count === expected,
      `M9: the ${action} of ${expected} jobs returned ${JSON.stringify(result)}`,
    )
  }

  #restart(): void {
    this.#rig.pass(QUIET_MS)
    this.#say('kill and restart')
    this.#count('kill')
    this.#polls.clear()
    this.#rig.crash()
  }

  #drain(): void {
    this.#runBulkOperation('retry')
    while (this.failure === null && this.#held.length + this.model.inState('pending').length > 0) {
      if (this.#held.length > 0) this.#work(this.#held, ACK)
      else if (this.#rig.run(this.#receive(0)).parts.length === 0) this.#checkProgress()
    }
    this.#rig.run(this.#receive(4 * QUIET_MS))
    const dead = formatValues(
      [...this.model.inState('dead'), ...this.model.redriven].sort((a, b) => Number(a.value) - Number(b.value)),
    )
    const copies =
      this.#rig.broker.image.topicNamed('jobs.q.dead') === null ? [] : this.#rig.records('jobs.q.dead').flat()
    const copied = formatValues(copies.toSorted((a, b) => Number(a.value) - Number(b.value)))
    assertGuarantee(copied === dead, `M7: the jobs ${dead} are dead, but the dead-letter topic has ${copied}`)
  }

  #count(fault: string): void {
    this.faults.set(fault, (this.faults.get(fault) ?? 0) + 1)
  }

  #say(event: string): void {
    this.events++
    this.#print?.(`${this.#rig.clock.now()} ${event}`)
  }
}

function formatValues(records: readonly { value: string }[]): string {
  return records.map(({ value }) => value).join(' ')
}
