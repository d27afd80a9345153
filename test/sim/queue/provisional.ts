// Simulates workers with provisional acknowledgements, under crashes, power loss, graceful stops, a full disk and slow syncs.
// Workers also crash. Leases outlast every pause, so only those events can repeat a job.
//
//   A1  No job or result is lost. Every job ends with the value of one of its runs, unless a last attempt was cut short.
//   A2  No job runs again after its acknowledgement was confirmed.
//   A3  A crash or a full disk repeats at most `PROVISIONAL_ACKS_MAX` provisionally acknowledged jobs, which finished within
//       `PROVISIONAL_ACKS_SPAN_MS`. A graceful stop of the broker and the crash of a worker repeat none.
//   A4  The acknowledgement of a last attempt is never provisional, because a crash would then make a finished job dead.

import { limits } from '../../../src/core/foundation/base/index.ts'
import { decodeDelivery, JOBS_QUEUE, QueueRig, type ReceivedQueueRecord } from '../../core/services/queues/queue-rig.ts'
import { assertGuarantee } from '../broker/ledger.ts'
import { randomPowerLossPolicy } from '../disk.ts'
import { SimRandom } from '../random.ts'
import { withLimits } from '../small-limits.ts'

const STEPS = 600
const JOBS = 400
const LEASE_MS = 600_000
const ATTEMPTS_MAX = 20

interface Run extends ReceivedQueueRecord {
  readonly result: string
  readonly isLastAttempt: boolean
  /** Set if its acknowledgement was provisional. */
  accepted?: { readonly period: Period; readonly atMs: number }
}

/** The time between two faults. It has the times at which its repeated jobs were acknowledged. */
interface Period {
  endedBy: string | null
  readonly repeats: number[]
}

interface Worker {
  running: Run[]
  unconfirmed: Run[]
  /** The requests in flight. */
  readonly busy: Set<'work' | 'confirm'>
}

/** Returns how often each event has happened. */
export function simulateProvisionalAcks(seed: number): ReadonlyMap<string, number> {
  const random = new SimRandom(seed, 'provisional acknowledgements')
  const drawn = { PROVISIONAL_ACKS_MAX: random.pick([4, 10, limits.PROVISIONAL_ACKS_MAX]) }
  return withLimits(drawn, () => new ProvisionalSimulation(seed, random).run())
}

class ProvisionalSimulation {
  readonly #rig: QueueRig
  readonly #random: SimRandom
  readonly #hasResults: boolean
  readonly #events = new Map<string, number>()
  /** The runs of each job, by offset. */
  readonly #runs: Run[][] = Array.from({ length: JOBS }, () => [])
  readonly #confirmed = new Set<number>()
  readonly #periods: Period[] = [{ endedBy: null, repeats: [] }]
  #workers: Worker[]
  #syncMs = 0.2
  #isFull = false
  #failure: unknown = null

  constructor(seed: number, random: SimRandom) {
    this.#random = random
    this.#rig = new QueueRig({ seed, isJournaled: random.chance(0.5), syncMs: () => this.#syncMs })
    this.#hasResults = random.chance(0.75)
    this.#workers = Array.from({ length: random.int(1, 3) }, newWorker)
  }

  run(): ReadonlyMap<string, number> {
    const [rig, random] = [this.#rig, this.#random]
    rig.start().create('jobs', 1, { keep: random.pick(['recent', 'both'] as const) })
    rig.create('results', random.int(1, 2), { keyIndex: 'on' })
    const results = this.#hasResults ? 'results' : null
    rig.put({ leaseMs: LEASE_MS, attemptsMax: ATTEMPTS_MAX, backoffMs: [0], deadLetter: null, results })
    const headersOf = (offset: number): Record<string, string> => ({
      'job-id': `${offset}`,
      ...(hasOneAttempt(offset) && { 'naru-attempts-max': '1' }),
    })
    rig.produce(
      'jobs',
      this.#runs.map((_, offset) => ({ value: `${offset}`, headers: headersOf(offset) })),
    )
    for (let step = 0; step < STEPS; step++) this.#step()
    this.#syncMs = 0.2
    if (this.#isFull) this.#toggleFull()
    this.#drain()
    this.#checkEnd()
    return this.#events
  }

  #step(): void {
    const [rig, random] = [this.#rig, this.#random]
    const worker = random.pick(this.#workers)
    const action = random.unit()
    if (action < 0.85) this.#start(worker, 'work')
    else if (action < 0.95) this.#start(worker, 'confirm')
    else if (action < 0.965) this.#syncMs = random.pick([0.2, 5, 300])
    else if (action < 0.97) this.#workers[this.#workers.indexOf(worker)] = newWorker()
    else if (action < 0.975 || this.#isFull) this.#toggleFull()
    else if (action < 0.983) this.#restart('graceful stop', () => rig.restart())
    else if (action < 0.991) this.#restart('kill', () => rig.crash())
    else this.#restart('power loss', () => rig.crash(randomPowerLossPolicy(random)))
    this.#pass(random.pick([0.2, 0.2, 1, 10]))
  }

  #pass(ms: number): void {
    this.#rig.pass(ms)
    if (this.#failure !== null) throw this.#failure
  }

  #start(worker: Worker, request: 'work' | 'confirm'): void {
    if (worker.busy.has(request)) return
    worker.busy.add(request)
    const sending = request === 'work' ? this.#work(worker) : this.#confirm(worker, worker.unconfirmed)
    sending.then(
      () => worker.busy.delete(request),
      (error: unknown) => (this.#failure ??= error),
    )
  }

  /** Acknowledges the worker's jobs, provisionally if the broker allows it, and receives others. */
  async #work(worker: Worker): Promise<void> {
    const { running } = worker
    const { broker, clock } = this.#rig
    if (broker.queues.acknowledgeProvisionally(this.#ackOf(running))) {
      assertGuarantee(!running.some((run) => run.isLastAttempt), 'A4: a last attempt was acknowledged provisionally')
      for (const run of running) run.accepted = { period: this.#periods.at(-1)!, atMs: clock.monotonic() }
      worker.unconfirmed.push(...running.splice(0))
      this.#count('provisional')
    } else await this.#confirm(worker, running)
    if (running.length > 0) return
    const delivery = await this.#rig.receiving(this.#random.pick([1, 1, 1, 3]))
    if (delivery.kind === 'delivery') running.push(...decodeDelivery(delivery).map((record) => this.#run(record)))
  }

  /** Acknowledges the runs in the ordinary way, and removes them from the list if the broker has answered for them. */
  async #confirm(worker: Worker, runs: Run[]): Promise<void> {
    const sent = [...runs]
    if (sent.length === 0) return
    const settled = await this.#rig.broker.queues.settle(this.#ackOf(sent))
    if ('kind' in settled) return this.#count(settled.kind)
    runs.splice(0, sent.length)
    if (!this.#workers.includes(worker)) return
    for (const [i, { offset }] of sent.entries()) if (!settled.lost.includes(i)) this.#confirmed.add(offset)
  }

  #ackOf(receipts: readonly Run[]): Parameters<QueueRig['broker']['queues']['settle']>[0] {
    const values = this.#hasResults ? receipts.map(({ result }) => result) : undefined
    return { ...JOBS_QUEUE, receipts: [...receipts], settlement: { kind: 'ack', values } }
  }

  #run(record: ReceivedQueueRecord): Run {
    const { offset, attempt } = record
    assertGuarantee(!this.#confirmed.has(offset), `A2: job ${offset} runs after its confirmation`)
    const runs = this.#runs[offset]
    const accepted = runs.at(-1)?.accepted
    if (accepted !== undefined) {
      accepted.period.repeats.push(accepted.atMs)
      this.#count('repeat')
    }
    const isLastAttempt = attempt === (hasOneAttempt(offset) ? 1 : ATTEMPTS_MAX)
    runs.push({ ...record, result: `"${offset}/${runs.length}"`, isLastAttempt })
    return runs.at(-1)!
  }

  #restart(event: string, restart: () => void): void {
    this.#syncMs = Math.min(this.#syncMs, 5)
    restart()
    this.#endPeriod(event)
    // A worker may have lost its power too.
    if (event === 'power loss' && this.#random.chance(0.5)) this.#workers = this.#workers.map(newWorker)
    for (const { busy } of this.#workers) busy.clear()
  }

  #toggleFull(): void {
    this.#isFull = !this.#isFull
    if (this.#isFull) return this.#rig.fill()
    this.#rig.makeRoom()
    this.#endPeriod('full disk')
  }

  #endPeriod(event: string): void {
    this.#count(event)
    this.#periods.at(-1)!.endedBy = event
    this.#periods.push({ endedBy: null, repeats: [] })
  }

  /** Finishes all jobs, including those whose workers have crashed. */
  #drain(): void {
    for (let idleSteps = 0, hasExpired = false; idleSteps < 20 || !hasExpired; idleSteps++) {
      if (idleSteps === 20) {
        this.#pass(LEASE_MS + 1_000)
        ;[idleSteps, hasExpired] = [0, true]
      }
      for (const worker of this.#workers) {
        this.#start(worker, 'work')
        this.#start(worker, 'confirm')
      }
      this.#pass(50)
      if (this.#workers.some((one) => one.running.length + one.unconfirmed.length + one.busy.size > 0)) idleSteps = 0
    }
  }

  #checkEnd(): void {
    for (const { endedBy, repeats } of this.#periods) {
      const countMax = endedBy === null || endedBy === 'graceful stop' ? 0 : limits.PROVISIONAL_ACKS_MAX
      assertGuarantee(repeats.length <= countMax, `A3: ${repeats.length} jobs were repeated after ${endedBy}`)
      const spanMs = Math.max(...repeats) - Math.min(...repeats)
      assertGuarantee(spanMs <= limits.PROVISIONAL_ACKS_SPAN_MS, `A3: ${endedBy} repeated the jobs of ${spanMs} ms`)
    }
    const { places, totals } = this.#rig.describe()
    const queue = this.#rig.broker.queues.localQueue({ topicId: this.#rig.leader.topicId, queue: 'q' })!
    const results = new Map(this.#rig.records('results').flatMap((all) => all.map(({ key, value }) => [key, value])))
    for (const [offset, runs] of this.#runs.entries()) {
      assertGuarantee(runs.length > 0, `A1: job ${offset} has not run`)
      if (queue.partitions.get(0)!.at(offset)?.state === 'dead') {
        assertGuarantee(runs.at(-1)!.isLastAttempt && !this.#confirmed.has(offset), `A1: job ${offset} is dead`)
        continue
      }
      const stored = results.get(`jobs:q:${offset}`)
      const isOfRun = runs.some(({ result }) => stored === `{"status":"completed","value":${result}}`)
      assertGuarantee(isOfRun || !this.#hasResults, `A1: job ${offset} has the result ${stored}`)
    }
    const ended = totals!.completed + places[0].held.dead
    assertGuarantee(ended === JOBS, `A1: ${ended} of ${JOBS} jobs have ended`)
  }

  #count(event: string): void {
    this.#events.set(event, (this.#events.get(event) ?? 0) + 1)
  }
}

function newWorker(): Worker {
  return { running: [], unconfirmed: [], busy: new Set() }
}

function hasOneAttempt(offset: number): boolean {
  return offset % 200 >= 160 && offset % 2 === 0
}
