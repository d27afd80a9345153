// Takes jobs out of a queue in every way, and looks up every record after each step.
//
//   L12  The answer is the job's true ending, or `unknown` for a reason that has occurred. That includes the answer
//        from a replica that still has a compacted record, and the jobs that reuse the offsets of a lost tail.

import type { JobEnding } from '../../../src/core/services/queues/index.ts'
import { classifyJob } from '../../../src/core/services/queues/ids/job-ending.ts'
import { type JobRecord, readJobAt } from '../../../src/core/services/queues/ids/job-finder.ts'
import { decodeDelivery, JOBS_QUEUE, QueueRig, type ReceivedQueueRecord } from '../../core/services/queues/queue-rig.ts'
import { assertGuarantee } from '../broker/ledger.ts'
import { loseAllUnsynced } from '../disk.ts'
import { SimRandom } from '../random.ts'
import { withLimits } from '../small-limits.ts'
import type { DepartureCause } from '../../../src/core/services/queues/machine/decisions/departures.ts'
import { withDepartureCheck } from '../queue/departure-check.ts'

const STEPS = 30
const TTL_MS = 3_600_000
const TAG_SETS = [[], ['a'], ['b'], ['a', 'b']]

interface Job {
  readonly partition: number
  readonly offset: number
  readonly tag: string
  readonly hasTtl: boolean
  fate: JobEnding['cause'] | 'pending' | 'dead'
  /** Only the queue knows which tags it had when it read the record. */
  readonly alternatives: Set<string>
  /** The record on a replica that never compacts. */
  copy?: JobRecord
}

/** Checks the lookup of a stored record. Returns the answer. */
export function checkEnding(
  rig: QueueRig,
  { partition, offset, copy }: Pick<Job, 'partition' | 'offset' | 'copy'>,
  truths: Iterable<string>,
  reasons: Iterable<string>,
): string {
  const found = rig.run(rig.broker.queues.jobs.findAt(JOBS_QUEUE, { partition, offset }))
  assertGuarantee('job' in found, `L12: the lookup of ${partition}:${offset} fails with ${JSON.stringify(found)}`)
  const { state, ending, outcome } = found.job ?? (copy && classifyCopy(rig, copy)) ?? {}
  const answer = ending?.why ?? ending?.cause ?? (state === 'dead' ? state : state ? 'pending' : 'deleted')
  const isRight = [...truths, ...reasons].includes(answer) && (outcome === 'completed') === (answer === 'completed')
  assertGuarantee(isRight, `L12: job ${partition}:${offset} is ${[...truths].join(' or ')}, but reads ${answer}`)
  return answer
}

function classifyCopy({ broker }: QueueRig, copy: JobRecord) {
  const queue = broker.queues.localQueue({ topicId: broker.image.topicNamed('jobs')!.id, queue: JOBS_QUEUE.queue })!
  return classifyJob(broker.codec, queue, copy, true)
}

/** Returns the answers that have occurred. */
export function simulateEndings(seed: number, hidden?: DepartureCause): Set<string> {
  const random = new SimRandom(seed, 'endings')
  const limits = {
    ...(random.chance(0.3) && { QUEUE_ENDINGS_MAX: 2 }),
    ...(random.chance(0.4) && { QUEUE_RECORDS_PER_KEY_MAX: 2 }),
  }
  const reasons = new Set<string>()
  if (limits.QUEUE_ENDINGS_MAX) reasons.add('overflow')
  if (limits.QUEUE_RECORDS_PER_KEY_MAX) reasons.add('key-backlog')
  return withLimits(limits, () => withDepartureCheck(() => new EndingSimulation(seed, random, reasons).run(), hidden))
}

class EndingSimulation {
  readonly #rig: QueueRig
  readonly #random: SimRandom
  /** The reasons for which an answer may be unknown. */
  readonly #reasons: Set<string>
  /** By the value of their records. */
  readonly #jobs: Job[] = []
  readonly #lost = new Set<Job>()
  readonly #hazard: 'none' | 'compaction' | 'power-loss'
  readonly #keepsDead: boolean
  #tags: string[]
  #partitions = [0]

  constructor(seed: number, random: SimRandom, reasons: Set<string>) {
    this.#rig = new QueueRig({ seed })
    this.#random = random
    this.#reasons = reasons
    this.#hazard = (['none', 'compaction', 'none', 'power-loss'] as const)[seed % 4]
    this.#keepsDead = random.chance(0.6)
    this.#tags = random.pick(TAG_SETS)
  }

  run(): Set<string> {
    const [rig, random] = [this.#rig, this.#random]
    rig.start().create('jobs', 1, {
      keep: random.pick(['recent', 'both']),
      ...(this.#hazard === 'compaction' && { segmentMs: 1_000 }),
      ...(this.#hazard === 'power-loss' && { flush: 'os' }),
    })
    this.#produce()
    this.#createQueue(random.pick(['earliest', 'latest']))
    const actions = this.#actions.filter(() => random.chance(0.7))
    const answers = new Set<string>()
    for (let step = 0; step < STEPS; step++) {
      if (this.#hazard === 'compaction' && random.chance(0.2)) this.#compact()
      if (this.#hazard === 'power-loss' && random.chance(0.3)) this.#losePower()
      if (random.chance(0.6)) this.#produce()
      if (random.chance(0.7)) this.#work()
      if (actions.length > 0 && random.chance(0.5)) random.pick(actions)()
      // A lookup makes the queue notice a lost tail, which it must also do by itself.
      if (this.#hazard === 'power-loss' && random.chance(0.5)) continue
      for (const job of this.#stored) answers.add(checkEnding(rig, job, [job.fate, ...job.alternatives], this.#reasons))
    }
    assertGuarantee(rig.halts.length === 0, rig.halts.join())
    return answers
  }

  #createQueue(from: 'earliest' | 'latest'): void {
    const [order, fair] = [this.#random.pick(['none', 'key'] as const), this.#random.chance(0.3)]
    this.#rig.put({ attemptsMax: 0, keepDead: this.#keepsDead, tags: this.#tags, order, fair }, from)
    if (from === 'latest') for (const job of this.#jobs) job.fate = 'skipped'
  }

  get #actions(): (() => void)[] {
    const rig = this.#rig
    return [
      () => this.#cancel(),
      () => this.#retag(),
      () => this.#retagDuringRead(),
      () => this.#expire(),
      () => this.#resize(),
      () => void rig.crash(),
      () => this.#acknowledge(rig.receive(2), 'moved'),
      () =>
        this.#end(
          rig.receive(3, { isDone: true }).map(({ value }) => this.#jobs[Number(value)]),
          'delivered',
        ),
      () => {
        rig.run(rig.broker.queues.settleDead(JOBS_QUEUE, 'discard-dead', Infinity))
        this.#end(this.#whose('dead'), 'discarded')
      },
      () => {
        rig.run(rig.broker.queues.purge(JOBS_QUEUE))
        for (const job of this.#whose('pending', 'dead')) job.fate = 'purged'
      },
    ]
  }

  get #stored(): Job[] {
    return this.#jobs.filter((job) => !this.#lost.has(job))
  }

  #whose(...fates: Job['fate'][]): Job[] {
    return this.#stored.filter(({ fate }) => fates.includes(fate))
  }

  #end(jobs: readonly Job[], fate: Job['fate']): void {
    for (const job of jobs) {
      job.fate = fate
      job.alternatives.clear()
    }
  }

  #produce(tags?: readonly string[]): void {
    const random = this.#random
    const [partition, hasTtl] = [random.pick(this.#partitions), random.chance(0.25) && this.#hazard !== 'compaction']
    const records = Array.from({ length: tags?.length ?? random.int(1, 8) }, (_, i) => {
      const offset = this.#stored.filter((job) => job.partition === partition).length
      const tag = tags?.[i] ?? random.pick(['a', 'a', 'b', 'c'])
      const value = String(
        this.#jobs.push({ partition, offset, tag, hasTtl, fate: 'pending', alternatives: new Set() }) - 1,
      )
      return { key: `k${partition}${random.int(0, 2)}`, value, tags: [tag], ttlMs: hasTtl ? TTL_MS : 0 }
    })
    assertGuarantee(this.#rig.produce('jobs', records, { partition }).refusal === null, 'the jobs are not stored')
    if (this.#hazard === 'compaction') for (const job of this.#jobs) job.copy ??= this.#read(job)
    this.#noteFiltered()
  }

  #read(job: Job): JobRecord {
    const session = this.#rig.fetch('jobs')
    session.close()
    const name = { topicId: session.positions[0].topic.id, queue: JOBS_QUEUE.queue }
    const record = this.#rig.run(readJobAt(session.host, session.host.route(name.topicId)!, name, job))
    return (record === 'gap' ? null : record) as JobRecord
  }

  /** Compacts the topic, and usually turns compaction off before the queue reaches the holes. */
  #compact(): void {
    const rig = this.#rig
    const set = (cleanup: string) => rig.submit({ kind: 'alter-topic', name: 'jobs', config: { cleanup } })
    const before = rig.values('jobs').length
    set('compact')
    for (let i = 0; i < 120 && rig.values('jobs').length === before; i++) rig.pass(1_000)
    if (this.#random.chance(0.7)) set('delete')
    this.#reasons.add('unreadable')
  }

  /** Loses the records that the queue has just passed in some way, and reuses their offsets before it reads again. */
  #losePower(): void {
    this.#produce()
    if (this.#random.chance(0.8)) this.#random.pick(this.#actions)()
    else {
      this.#rig.run(this.#rig.broker.queues.delete(JOBS_QUEUE))
      this.#createQueue('latest')
    }
    const { broker } = this.#rig.crash(loseAllUnsynced)
    const route = broker.route(broker.image.topicNamed('jobs')!.id)!
    for (const job of this.#stored) if (job.offset >= route.replica(job.partition)!.endOffset) this.#lost.add(job)
    for (let i = this.#random.int(0, 4); i > 0; i--) this.#produce()
  }

  #noteFiltered(): void {
    for (const job of this.#whose('pending', 'expired'))
      if (this.#tags.length > 0 && !this.#tags.includes(job.tag)) job.alternatives.add('filtered')
  }

  #work(): void {
    for (const receipt of this.#rig.receive(this.#random.int(1, 5))) {
      const job = this.#jobs[Number(receipt.value)]
      const fate = this.#random.pick(['completed', 'completed', 'pending', job.hasTtl ? 'pending' : 'dead'] as const)
      const failure = {
        kind: 'nack',
        delayMs: this.#random.pick([0, TTL_MS]),
        isDead: fate === 'dead',
        reason: null,
      } as const
      this.#rig.settle([receipt], fate === 'completed' ? { kind: 'ack' } : failure)
      this.#end([job], fate === 'dead' && !this.#keepsDead ? 'dead-lettered' : fate)
    }
    this.#rig.pass(1_000)
  }

  #acknowledge(receipts: readonly ReceivedQueueRecord[], fate: 'completed' | 'moved'): void {
    if (receipts.length > 0) this.#rig.settle(receipts, { kind: 'ack', isMoved: fate === 'moved' || undefined })
    this.#end(
      receipts.map(({ value }) => this.#jobs[Number(value)]),
      fate,
    )
  }

  #cancel(): void {
    const unfinished = this.#whose('pending', 'dead')
    if (unfinished.length === 0) return
    const job = this.#random.pick(unfinished)
    const isErased = job.offset % 2 === 1
    const result = this.#rig.run(this.#rig.broker.queues.cancel({ ...JOBS_QUEUE, job, ...(isErased && { isErased }) }))
    if ('isCancelled' in result && result.isCancelled) this.#end([job], isErased ? 'erased' : 'cancelled')
    // An erased job counts as cancelled. After an overflow of the endings, the queue knows only that much.
    if (job.fate === 'erased' && this.#reasons.has('overflow')) job.alternatives.add('cancelled')
  }

  #retag(tags = this.#random.pick(TAG_SETS)): void {
    this.#tags = tags
    this.#rig.put({ tags: this.#tags })
    this.#reasons.add('tags-changed')
    this.#noteFiltered()
  }

  /** A waiting receiver reads through the partition's dispatcher, and leaves the rest of that read buffered. */
  #retagDuringRead(): void {
    const rig = this.#rig
    this.#retag(['a'])
    this.#acknowledge(rig.receive(100), 'completed')
    const waiting = rig.receiving(1, { waitMs: 500 })
    rig.pass(10)
    this.#produce(['a', ...Array<string>(14).fill('c'), 'a'])
    this.#acknowledge(decodeDelivery(rig.run(waiting)), 'completed')
    this.#retag([])
    this.#work()
  }

  #expire(): void {
    this.#rig.restart(2 * TTL_MS).pass(this.#random.pick([100, 45_000]))
    for (const job of this.#whose('pending')) if (job.hasTtl) job.fate = 'expired'
    for (const job of this.#jobs) if (job.hasTtl) job.alternatives.add('deleted')
  }

  #resize(): void {
    if (this.#partitions.length > 1 || this.#hazard === 'compaction') return
    this.#rig.submit({ kind: 'resize-topic', name: 'jobs', count: 2 })
    this.#rig.pass(5_000)
    this.#partitions = [1, 2]
  }
}
