// Workload of a queue whose jobs have one attempt, with priority levels, `mergeKeepsLast`, batches, purges and a handler for
// dead jobs. Its workers lose responses, and some final jobs go to a push queue. The leases outlast the run, so only the
// report of a lost response can free a job.
//
//   R1  No job starts twice.
//   R2  Every job starts, unless it is merged or purged. A job that has failed reaches the handler for dead jobs.
//   R3  Before its deadline, a final job starts only after a worker has ended every job of its batch.
//   R4  A final job starts once its batch has ended or its deadline has passed.
//   R5  The last value of each key runs last.

import { JOB_AFTER_HEADER, JOB_ID_HEADER, toBase32Letters } from '../../../src/core/foundation/base/index.ts'
import type { Broker } from '../../../src/core/broker/index.ts'
import { ProduceSession } from '../../../src/core/data/produce/index.ts'
import type { PushResult, PushSender } from '../../../src/core/foundation/ports/index.ts'
import { decodeDelivery, type ReceivedQueueRecord } from '../../core/services/queues/queue-rig.ts'
import {
  addRecordsToSession,
  buildProduceRequest,
  decodeBatchRecords,
  type TestRecordInput,
} from '../../support/broker-rig.ts'
import type { SimBrokerClient, SimClientContext } from '../broker/clients.ts'
import { assertGuarantee } from '../broker/ledger.ts'
import type { SimClock } from '../clock.ts'
import type { SimRandom } from '../random.ts'
import { insist, requestAt, requestAtAny } from './backup/tool.ts'
import type { ClusterSimulation } from './cluster.ts'
import { readTopic } from './job-result-clients.ts'

const QUEUE = { topic: 'runs', queue: 'q' }
const HOOK = { topic: 'runs-hook', queue: 'q' }
const DEAD = { topic: 'runs-dead', queue: 'q' }
const RESULTS = 'runs-results'
const TOPICS = [
  { name: RESULTS, partitions: 2, config: { keyIndex: 'on' } },
  { name: QUEUE.topic, partitions: 3, config: { priorities: 3 } },
  { name: HOOK.topic, partitions: 1 },
  { name: DEAD.topic, partitions: 1 },
] as const
const LEASE_MS = 3_600_000
const QUEUES = [
  {
    ...QUEUE,
    settings: { order: 'key', merge: true, mergeKeepsLast: true, attemptsMax: 1, results: RESULTS, leaseMs: LEASE_MS },
    deadLetterIfNew: DEAD.topic,
  },
  {
    ...HOOK,
    settings: { results: RESULTS, attemptsMax: 1, stallsMax: 100, leaseMs: 1_000 },
    push: { url: 'http://endpoint/', concurrency: 4, timeoutMs: 1_000, secretIfNew: 'whsec_AAAA' },
    deadLetterIfNew: null,
  },
  { ...DEAD, settings: { leaseMs: 1_000, attemptsMax: 0, backoffMs: [0] }, deadLetterIfNew: null },
] as const
const [SHORT_DEADLINE_MS, LONG_DEADLINE_MS] = [1_500, 6 * 86_400_000]
const STALLED_MS = 60_000

type Site = Pick<SimClientContext, 'broker' | 'isDead'>

interface Job {
  readonly id: string
  readonly sentAt: number
  readonly key?: string
  /** The ids of the jobs for which a final job waits. */
  readonly batch?: readonly string[]
  readonly hasShortDeadline?: boolean
  startedAt?: number
  /** Set before a worker sends the settlement. */
  ending?: 'ack' | 'nack'
}

interface Worker {
  /** The requests whose responses it has not seen. */
  lostIds: string[]
  readonly running: ReceivedQueueRecord[]
}

export class JobRunClients {
  readonly clients: readonly SimBrokerClient[]
  readonly counts = new Map<string, number>()
  readonly #cluster: ClusterSimulation
  readonly #random: SimRandom
  readonly #workers: Worker[] = [0, 1, 2].map(() => ({ lostIds: [], running: [] }))
  readonly #requestIds: string[] = []
  readonly #handledDeaths = new Set<string>()
  #jobs = new Map<string, Job>()
  #now = 0
  /** The jobs that were sent before this time may have been purged, or have run before a backup. */
  #checkedFrom = 0
  /** The time before the jobs that wait for a backup. */
  #leftAt = Infinity
  #violation: string | null = null

  constructor(cluster: ClusterSimulation, random: SimRandom) {
    this.#cluster = cluster
    this.#random = random
    this.clients = [
      { thinkMsMean: 400, step: ({ broker }) => this.#sendValues(broker) },
      { thinkMsMean: 500, step: ({ broker }) => this.#sendBatch(broker) },
      { thinkMsMean: 2_000, step: ({ broker }) => this.#purge(broker) },
      { thinkMsMean: 300, step: ({ broker }) => this.#handleDead(broker) },
      ...this.#workers.map((worker) => ({ thinkMsMean: 20, step: (site: Site) => this.#work(site, worker, 0.15) })),
    ]
  }

  /** Returns the sender of one broker process, whose endpoint accepts every job. */
  senderFor(clock: SimClock): PushSender {
    return {
      check: () => Promise.resolve(null),
      send: ({ batch, offset }) => {
        this.#start(decodeBatchRecords(batch).find((record) => record.offset === offset)!.value, 'pushed final')
        const accepted: PushResult = { kind: 'response', status: 204, retryAfterMs: null }
        return new Promise((resolve) => clock.after(5, () => resolve(accepted)))
      },
    }
  }

  /** Call it before the faults, which would leave little time for the jobs. */
  createQueues(): void {
    for (const topic of TOPICS) {
      this.#cluster.ledger.checkedElsewhere.add(topic.name)
      this.#insist(`creating ${topic.name}`, async (broker) => {
        if (broker.image.topicNamed(topic.name) === null) await broker.submit({ kind: 'create-topic', ...topic })
        return broker.image.topicNamed(topic.name) !== null
      })
    }
    for (const queue of QUEUES)
      this.#insist(
        `creating the queue of ${queue.topic}`,
        async ({ queues }) => !('kind' in (await queues.put({ ...queue, from: { kind: 'earliest' } }))),
      )
  }

  // --- producers and operators ---

  #add(fields: Partial<Job> = {}): Job {
    const job = { id: `job-${++this.#now}`, sentAt: this.#now, ...fields }
    this.#jobs.set(job.id, job)
    return job
  }

  async #send(broker: Broker, topic: string, records: TestRecordInput[], priority?: number): Promise<void> {
    const fields = { timeoutMs: 2_000, mayCreate: () => false, ...(priority && { jobOptions: { priority } }) }
    const session = await broker.openProduce(buildProduceRequest(topic, fields))
    if (!(session instanceof ProduceSession)) return
    addRecordsToSession(session, records)
    await session.finish()
  }

  /** The order of a key holds only within one level. */
  #sendValues(broker: Broker): Promise<void> {
    const level = this.#random.int(1, 3)
    const key = `key-${level}-${this.#random.int(1, 4)}`
    const records = Array.from({ length: this.#random.int(1, 6) }, () => ({ key, value: this.#add({ key }).id }))
    return this.#send(broker, QUEUE.topic, records, level)
  }

  async #sendBatch(broker: Broker, isPushed = this.#random.chance(0.3), hasShortDeadline = this.#random.chance(0.2)) {
    const id = `batch-${++this.#now}`
    const batch = Array.from({ length: this.#random.int(1, 4) }, (_, index) => this.#add({ id: `${id}.${index}` }).id)
    this.#add({ id, batch, hasShortDeadline })
    const deadlineMs = hasShortDeadline ? SHORT_DEADLINE_MS : LONG_DEADLINE_MS
    const header = JSON.stringify({ ...QUEUE, results: RESULTS, id, count: batch.length, deadlineMs })
    const final = { value: id, headers: { [JOB_AFTER_HEADER]: header } }
    await (isPushed ? this.#send(broker, HOOK.topic, [final]) : this.#send(broker, QUEUE.topic, [final], 1))
    for (const value of hasShortDeadline ? batch.slice(1) : batch)
      await this.#send(broker, QUEUE.topic, [{ value, headers: { [JOB_ID_HEADER]: value } }], this.#random.int(1, 3))
  }

  async #purge({ queues }: Broker): Promise<void> {
    if (queues.remoteCoordinator(QUEUE) !== null || !this.#random.chance(0.3)) return
    // A purge that has failed may still take place.
    const wasCertain = this.#checkedFrom < Infinity
    this.#checkedFrom = Infinity
    if ('kind' in (await queues.purge(QUEUE)) || !wasCertain) return
    this.#checkedFrom = ++this.#now
    this.#count('purge')
  }

  // --- workers ---

  #start(id: string, event: string): void {
    const job = this.#jobs.get(id)!
    if (job.startedAt !== undefined && event !== 'pushed final') this.#violation ??= `R1: ${id} has started twice`
    job.startedAt = ++this.#now
    const unended = job.batch?.find((one) => this.#jobs.get(one)!.ending === undefined)
    if (unended !== undefined && !job.hasShortDeadline) this.#violation ??= `R3: ${id} has started before ${unended}`
    this.#count(unended === undefined ? event : 'overdue final')
  }

  async #work(site: Site, worker: Worker, lossChance: number): Promise<void> {
    assertGuarantee(this.#violation === null, this.#violation!)
    const { broker } = site
    if (broker.queues.remoteCoordinator(QUEUE) !== null) return
    const receipt = worker.running.at(0)
    if (receipt !== undefined) {
      const job = this.#jobs.get(receipt.value)!
      job.ending ??= job.key === undefined && this.#random.chance(0.2) ? 'nack' : 'ack'
      const settlement =
        job.ending === 'ack'
          ? ({ kind: 'ack' } as const)
          : ({ kind: 'nack', delayMs: null, isDead: false, reason: null } as const)
      const settled = await broker.queues.settle({ ...QUEUE, receipts: [receipt], settlement })
      if (!('kind' in settled) && worker.running[0] === receipt) worker.running.shift()
      return
    }
    const id = toBase32Letters(Uint8Array.from({ length: 10 }, () => this.#random.int(0, 31)))
    const lostIds = worker.lostIds.length === 0 ? undefined : [...worker.lostIds]
    worker.lostIds.push(id)
    this.#requestIds.push(id)
    const ask = { recordsMax: this.#random.int(1, 3), bytesMax: 1 << 20, isDone: false, onPark: () => {}, id, lostIds }
    const delivery = await broker.queues.receive(QUEUE, { ...ask, deadlineMs: broker.monotonicMs() + 100 })
    // A worker that has sent another request has given this one up.
    if (delivery.kind !== 'delivery' || site.isDead || worker.lostIds.at(-1) !== id) return
    const receipts = decodeDelivery(delivery)
    if (receipts.length > 0 && this.#random.chance(lossChance)) return this.#count('lost response')
    worker.lostIds = []
    for (const { value } of receipts) this.#start(value, this.#jobs.get(value)!.batch ? 'final' : 'run')
    worker.running.push(...receipts)
  }

  async #handleDead(broker: Broker): Promise<void> {
    if (broker.queues.remoteCoordinator(DEAD) !== null) return
    const ask = { recordsMax: 100, bytesMax: 1 << 20, isDone: false, onPark: () => {} }
    const delivery = await broker.queues.receive(DEAD, { ...ask, deadlineMs: broker.monotonicMs() })
    const receipts = delivery.kind === 'delivery' ? decodeDelivery(delivery) : []
    for (const { value } of receipts) this.#handledDeaths.add(value)
    if (receipts.length === 0) return
    this.#count('handled death')
    await broker.queues.settle({ ...DEAD, receipts, settlement: { kind: 'ack' } })
  }

  // --- checks of a cluster without faults ---

  /** With `leavesBacklog`, it ends by storing values and a batch for a backup. */
  check(leavesBacklog: boolean): void {
    if (this.#checkedFrom === Infinity) {
      this.#cluster.pass(5_000)
      this.#checkedFrom = ++this.#now
    }
    this.#storeBacklog()
    this.#drain()
    if (!leavesBacklog) return
    this.#leftAt = ++this.#now
    this.#storeBacklog()
  }

  /** Checks a cluster that was restored from a backup of `source`. */
  checkRestored(source: JobRunClients): void {
    this.#jobs = structuredClone(source.#jobs)
    for (const job of this.#jobs.values()) delete job.startedAt
    this.#now = source.#now
    this.#checkedFrom = Math.min(source.#leftAt, source.#now)
    // The workers of the source never return.
    this.#workers[0].lostIds = [...source.#requestIds]
    this.createQueues()
    this.#storeBacklog()
    this.#drain(false)
  }

  #storeBacklog(): void {
    const run = (step: (broker: Broker) => Promise<void>): void =>
      void this.#insist('storing jobs', (broker) => step(broker).then(() => true))
    for (let i = 0; i < 4; i++) run((broker) => this.#sendValues(broker))
    for (const isPushed of [false, true]) run((broker) => this.#sendBatch(broker, isPushed, false))
  }

  /** Works until nothing that the topics have stored is outstanding. */
  #drain(hasEndpoint = true): void {
    const cluster = this.#cluster
    const stored = [QUEUE, ...(hasEndpoint ? [HOOK] : [])]
      .flatMap(({ topic }) => this.#insist(`reading ${topic}`, async (one) => (await readTopic(one, topic)) ?? false))
      .map(({ value }) => this.#jobs.get(value)!)
    let fault: string | null = ''
    for (const endMs = cluster.world.now + STALLED_MS; fault !== null; fault = this.#findOutstanding(stored)) {
      assertGuarantee(cluster.world.now < endMs, fault)
      for (const node of cluster.ready()) {
        const step = async (broker: Broker): Promise<void> => {
          for (const worker of this.#workers) await this.#work({ broker, isDead: false }, worker, 0)
          await this.#handleDead(broker)
        }
        cluster.finish(requestAt(cluster, node, step))
      }
      cluster.pass(20)
      assertGuarantee(this.#violation === null, this.#violation!)
    }
  }

  /** `stored` has the jobs of each key in their order. */
  #findOutstanding(stored: readonly Job[]): string | null {
    if (this.#workers.some(({ running }) => running.length > 0)) return 'R2: a worker cannot settle its job'
    const checked = stored.filter(({ sentAt }) => sentAt > this.#checkedFrom)
    const ids = new Set(checked.map(({ id }) => id))
    for (const { id, key, batch, startedAt, ending } of checked) {
      if (key === undefined && batch === undefined && startedAt === undefined) return `R2: ${id} has not started`
      if (ending === 'nack' && !this.#handledDeaths.has(id)) return `R2: the death of ${id} was not handled`
    }
    for (const { id, batch, hasShortDeadline, startedAt } of checked)
      if (startedAt === undefined && (hasShortDeadline || batch?.every((one) => ids.has(one))))
        return `R4: ${id} is still held`
    for (const [key, jobs] of Map.groupBy(stored, (job) => job.key)) {
      const { id, startedAt = -1 } = jobs.at(-1)!
      if (key !== undefined && ids.has(id) && jobs.some((job) => (job.startedAt ?? 0) > startedAt))
        return `R5: ${id} is the last value of ${key}, but has not run last`
    }
    return null
  }

  #count(event: string): void {
    this.counts.set(event, (this.counts.get(event) ?? 0) + 1)
  }

  /** Repeats a request at any broker until it has a result. */
  #insist<T>(what: string, request: (broker: Broker) => Promise<T | false>): T {
    return insist(this.#cluster, what, () => requestAtAny(this.#cluster, this.#random, request))
  }
}
