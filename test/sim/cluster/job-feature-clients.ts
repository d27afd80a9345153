// Workload of one queue with merging, priority levels, attempts for each job, results and progress. Its jobs have tags and
// TTLs, wait in transactions, arrive during a run of their key, fail, lose their leases, and are cancelled, purged and
// redriven. `job-feature-history.ts` has the oracle, apart from these invariants of a backlog that is stored while no worker runs:
//
//   F7  In strict order, no job is delivered before a more urgent one, also after a failover or a restore.
//   F8  While the queue keeps its coordinator, the backlog runs once for each key.

import { JOB_ID_HEADER, type JobOptions, limits, priorityOfPartition } from '../../../src/core/foundation/base/index.ts'
import type { Broker } from '../../../src/core/broker/index.ts'
import type { TransactionHandle } from '../../../src/core/data/contracts/index.ts'
import { ProduceSession } from '../../../src/core/data/produce/index.ts'
import type { QueueSettlement } from '../../../src/core/services/queues/index.ts'
import { RecordFieldSpans, setRecordHeaders } from '../../../src/core/storage/record/index.ts'
import { decodeDelivery } from '../../core/services/queues/queue-rig.ts'
import { buildProduceRequest } from '../../support/broker-rig.ts'
import type { SimBrokerClient, SimClientContext } from '../broker/clients.ts'
import { assertGuarantee } from '../broker/ledger.ts'
import type { SimRandom } from '../random.ts'
import { requestAt } from './backup/tool.ts'
import type { ClusterSimulation } from './cluster.ts'
import { ATTEMPTS_MAX, type Job, type JobFeatureHistory, type Run } from './job-feature-history.ts'
import { readTopic } from './job-result-clients.ts'

const QUEUE = { topic: 'featured', queue: 'q' }
const [RESULTS, PROGRESS] = ['featured-results', 'featured-progress']
const LEVELS = 3
const TOPICS = [
  { name: RESULTS, partitions: 2, config: { keyIndex: 'on' } },
  // Without compaction, the topic shows every report that was stored.
  { name: PROGRESS, partitions: 2, config: { keyIndex: 'on' } },
  { name: QUEUE.topic, partitions: LEVELS, config: { priorities: LEVELS } },
] as const
/** The first two keys have the same 32-bit hash. */
const KEYS = ['user-36153', 'user-226846', 'a', 'b', 'c', 'd', null]
const BACKLOG_KEYS = 12
const STALLED_MS = 120_000
const encoder = new TextEncoder()

type Site = Pick<SimClientContext, 'broker' | 'isDead'>
type JobDraft = Pick<Job, 'key' | 'isSelected' | 'expires'> & JobOptions

export class JobFeatureClients {
  readonly clients: readonly SimBrokerClient[]
  readonly history: JobFeatureHistory
  readonly #cluster: ClusterSimulation
  readonly #random: SimRandom
  readonly #settings
  /** The runs that a worker has left without a settlement, and may still use. */
  readonly #abandoned: Run[] = []
  /** The process that has made the latest delivery. */
  #deliverer: Broker | null = null
  #open: { readonly handle: TransactionHandle; readonly jobs: readonly Job[] } | null = null

  constructor(cluster: ClusterSimulation, random: SimRandom, history: JobFeatureHistory) {
    this.#cluster = cluster
    this.#random = random
    this.history = history
    this.#settings = {
      order: 'key',
      merge: true,
      mergeKeepsLast: false,
      fair: random.chance(0.3),
      weights: random.chance(0.3) ? [4, 2, 1] : [],
      results: RESULTS,
      progress: PROGRESS,
      tags: ['t'],
      leaseMs: 1_000,
      attemptsMax: ATTEMPTS_MAX,
      backoffMs: [0, 100],
    } as const
    const worker = (): SimBrokerClient => {
      const runs: Run[] = []
      return { thinkMsMean: 8, step: (site) => this.#work(site, runs) }
    }
    this.clients = [
      { thinkMsMean: 120, step: (site) => this.#produce(site) },
      { thinkMsMean: 300, step: (site) => this.#transact(site) },
      { thinkMsMean: 150, step: (site) => this.#operate(site) },
      { thinkMsMean: 100, step: (site) => this.#actStale(site) },
      ...Array.from({ length: 3 }, worker),
    ]
  }

  // --- producers and operators ---

  /** Call it before the faults, which would leave little time for the jobs. */
  createQueue(): void {
    this.#insist('creating the queue', (broker) => this.#prepare(broker))
  }

  async #prepare(broker: Broker): Promise<boolean> {
    for (const { name } of TOPICS) this.#cluster.ledger.checkedElsewhere.add(name)
    const missing = TOPICS.find(({ name }) => broker.image.topicNamed(name) === null)
    if (missing !== undefined) await broker.submit({ kind: 'create-topic', ...missing })
    const put = { ...QUEUE, settings: this.#settings, deadLetterIfNew: null, from: { kind: 'earliest' } } as const
    return missing === undefined && !('kind' in (await broker.queues.put(put)))
  }

  #draw(): JobDraft {
    const random = this.#random
    return {
      key: random.pick(KEYS),
      isSelected: random.chance(0.9),
      expires: random.chance(0.05),
      priority: random.pick([1, 2, 3, undefined]),
      attemptsMax: random.pick([1, 2, ATTEMPTS_MAX + 1, undefined, undefined]),
      backoffMs: random.pick([[20], undefined]),
    }
  }

  /** Sends one job. `isStored` is false if the request has failed, although it may have stored the job. */
  async #send(broker: Broker, draft: JobDraft, transaction?: TransactionHandle) {
    const { key, isSelected, expires, ...jobOptions } = draft
    const job = this.history.send(draft, transaction !== undefined)
    const fields = { jobOptions, timeoutMs: 2_000, mayCreate: () => false, ...(transaction && { transaction }) }
    const session = await broker.openProduce(buildProduceRequest(QUEUE.topic, fields))
    if (!(session instanceof ProduceSession)) return { job, isStored: false }
    const value = encoder.encode(job.id)
    const record = Object.assign(new RecordFieldSpans(), {
      value,
      valueEnd: value.length,
      tags: [isSelected ? 't' : 'other'],
      ttlMs: expires ? 300 : 0,
      ...(key !== null && { key: encoder.encode(key), keyStart: 0, keyEnd: key.length }),
    })
    setRecordHeaders(record, [[JOB_ID_HEADER, job.id]])
    session.add(record, value, 0, value.length)
    job.isStored = (await session.finish()).refusal === null
    return { job, isStored: job.isStored }
  }

  async #produce({ broker }: Site): Promise<void> {
    await Promise.all(Array.from({ length: this.#random.int(1, 6) }, () => this.#send(broker, this.#draw())))
  }

  /** Opens a transaction with jobs, or ends the open one. */
  async #transact({ broker }: Site): Promise<void> {
    const open = this.#open
    this.#open = null
    if (open !== null) return this.#end(broker, open.handle, this.#random.chance(0.8) ? open.jobs : null)
    const handle = await begin(broker, 2_000)
    if (handle === null) return
    const sent = await Promise.all([1, 2].map(() => this.#send(broker, { ...this.#draw(), expires: false }, handle)))
    if (sent.every(({ isStored }) => isStored)) this.#open = { handle, jobs: sent.map(({ job }) => job) }
  }

  /** Aborts the transaction if `jobs` is null. */
  async #end(broker: Broker, { coordinator, ...id }: TransactionHandle, jobs: readonly Job[] | null): Promise<void> {
    for (const job of jobs ?? []) job.releasedAt = this.history.tick()
    await broker.transactions.end(coordinator, {
      id,
      by: 'holder',
      isCommitted: jobs !== null,
      result: null,
      waitMs: 500,
    })
  }

  async #operate(site: Site): Promise<void> {
    const [{ history }, { queues }] = [this, site.broker]
    if (history.jobs.size === 0 || queues.remoteCoordinator(QUEUE) !== null) return
    const action = this.#random.unit()
    if (action < 0.06) {
      // The workers keep the queue almost empty.
      await this.#produce(site)
      await history.during(history.purges, () => queues.purge(QUEUE))
    } else if (action < 0.2) await history.during(history.redrives, () => queues.settleDead(QUEUE, 'redrive', Infinity))
    else {
      const job = this.#random.pick([...history.jobs.values()].slice(-15))
      job.cancelledAt ??= history.tick()
      await queues.cancel({ ...QUEUE, job: { id: job.id } })
    }
  }

  // --- workers ---

  async #receive(broker: Broker, recordsMax: number, deadlineMs: number): Promise<Run[] | null> {
    const askedAt = this.history.tick()
    const ask = { recordsMax, bytesMax: 1 << 20, isDone: false, deadlineMs, onPark: () => {} }
    const delivery = await broker.queues.receive(QUEUE, ask)
    if (delivery.kind !== 'delivery') return null
    if ((this.#deliverer ?? broker) !== broker) this.history.count('failover')
    this.#deliverer = broker
    return decodeDelivery(delivery).map((receipt) => {
      const { lastAttempts = [] } = delivery.parts.find(({ lease }) => lease === receipt.lease)!
      return this.history.deliver(receipt, askedAt, lastAttempts.includes(receipt.offset))
    })
  }

  async #work(site: Site, runs: Run[]): Promise<void> {
    const { broker } = site
    if (broker.queues.remoteCoordinator(QUEUE) !== null) return
    if (runs.length === 0)
      return void runs.push(...((await this.#receive(broker, this.#random.int(1, 2), broker.monotonicMs() + 50)) ?? []))
    const action = this.#random.unit()
    if (action < 0.08) return this.#changeDuring(site, runs[0])
    if (action < 0.35) return this.#report(site, runs[0])
    if (action < 0.45) return this.#lookUp(site, runs[0])
    const run = runs.shift()!
    if (action < 0.8) await this.#settle(broker, run, { kind: 'ack' })
    else if (action < 0.93)
      await this.#settle(broker, run, { kind: 'nack', delayMs: null, isDead: false, reason: null })
    else if (action < 0.97) await this.#settle(broker, run, { kind: 'release' })
    if (action >= 0.8) this.#abandoned.push(run)
  }

  async #changeDuring({ broker }: Site, { job: { key } }: Run): Promise<void> {
    if ((await this.#send(broker, { ...this.#draw(), key })).isStored) this.history.count('sent during a run')
  }

  /** Uses a receipt that has probably lost its lease. */
  async #actStale(site: Site): Promise<void> {
    if (this.#abandoned.length === 0) return
    const run = this.#random.pick(this.#abandoned.slice(-8))
    await (this.#random.chance(0.8) ? this.#report(site, run) : this.#settle(site.broker, run, { kind: 'ack' }))
  }

  async #settle({ queues }: Broker, run: Run, settlement: QueueSettlement): Promise<void> {
    const isFirstAck = settlement.kind === 'ack' && run.ackedAt === undefined
    if (isFirstAck) run.ackedAt = this.history.tick()
    if (settlement.kind === 'release') run.isUncounted = true
    const settled = await queues.settle({ ...QUEUE, receipts: [run.receipt], settlement })
    if (isFirstAck && 'lost' in settled && settled.lost.length > 0) run.ackedAt = undefined
  }

  async #report(site: Site, run: Run): Promise<void> {
    const report = this.history.report(run)
    const settlement = { kind: 'extend', leaseMs: null, progress: [`${report.id}`] } as const
    const settled = await site.broker.queues.settle({ ...QUEUE, receipts: [run.receipt], settlement })
    if (site.isDead || 'kind' in settled) return
    this.history.noteExtension(
      report,
      settled.lost.length > 0 ? 'lost' : settled.progressObstacle ? 'unsure' : 'stored',
    )
  }

  async #lookUp({ broker }: Site, run: Run): Promise<void> {
    const askedAt = this.history.tick()
    const found = await broker.queues.jobs.findAt(QUEUE, run.receipt)
    if (!('kind' in found) && found.progress !== undefined) this.history.checkShown(run, askedAt, found.progress.text)
  }

  // --- checks of a cluster without faults ---

  /** Checks the history and a stored backlog. With `leavesBacklog`, it stores another one for a backup. */
  check(leavesBacklog: boolean): void {
    this.#drain()
    this.#checkBacklog(this.#storeBacklog(), this.#cluster.brokers.length >= 3 && this.#random.chance(0.5))
    this.#drain()
    this.#checkHistory()
    if (leavesBacklog) this.history.backlog = this.#storeBacklog()
  }

  /** Checks a restored cluster, whose history ends with the cut of its backup. */
  checkRestored(): void {
    const { backlog } = this.history
    // The backup may be older than the queue.
    if (backlog === null) this.createQueue()
    else this.#checkBacklog(backlog, false)
    this.check(false)
  }

  /** Sends duplicates at all levels, among jobs that are filtered, expired, cancelled or never committed. */
  #storeBacklog(): Job[] {
    const cluster = this.#cluster
    const prefix = `backlog-${this.history.tick()}-`
    const store = (draft: JobDraft, transaction?: TransactionHandle): Job =>
      this.#insist('storing a job', async (broker) => {
        const { job, isStored } = await this.#send(broker, draft, transaction)
        return isStored && job
      })
    const jobs: Job[] = []
    for (let i = 0; i < 4 * BACKLOG_KEYS; i++) {
      const job = store({ ...this.#draw(), key: `${prefix}${i % BACKLOG_KEYS}` })
      if (this.#random.chance(0.1)) {
        job.cancelledAt = this.history.tick()
        this.#insist(
          'cancelling',
          async ({ queues }) => !('kind' in (await queues.cancel({ ...QUEUE, job: { id: job.id } }))),
        )
      } else if (job.isSelected && !job.expires) jobs.push(job)
    }
    const handle = this.#insist('beginning a transaction', async (broker) => (await begin(broker, 10_000)) ?? false)
    store({ key: `${prefix}0`, isSelected: true, expires: false, priority: 1 }, handle)
    cluster.pass(2_000)
    return jobs
  }

  #checkBacklog(jobs: readonly Job[], failsOver: boolean): void {
    const keys = new Set(jobs.map(({ key }) => key))
    const runs: Run[] = []
    // A healthy cluster also moves a coordinator, to its preferred broker.
    const coordinators = new Set<Broker | null>()
    const isStrict =
      this.#insist('describing the queue', async ({ queues }) => {
        const described = await queues.describe(QUEUE)
        return !('kind' in described) && described
      }).settings.weights.length === 0
    while (new Set(runs.map(({ job }) => job.key)).intersection(keys).size < keys.size) {
      const [run] = this.#insist('receiving the backlog', async (broker) => {
        const received = await this.#receive(broker, 1, broker.monotonicMs() + 1_000)
        return received !== null && received.length > 0 && received
      })
      runs.push(run)
      coordinators.add(this.#deliverer)
      this.#insist('acknowledging', (broker) => this.#settle(broker, run, { kind: 'ack' }).then(() => true))
      if (failsOver && runs.length === 3) this.#failOver()
    }
    const own = runs.filter(({ job }) => jobs.includes(job))
    const levels = own.map(({ receipt }) => priorityOfPartition(LEVELS, receipt.partition))
    const mostUrgent = (key: string | null): number =>
      Math.min(...jobs.filter((job) => job.key === key).map(({ priority = 2 }) => priority))
    const isInOrder = own.every(
      (run, i) =>
        levels[i] >= (levels[i - 1] ?? 1) &&
        (own.findIndex(({ job }) => job.key === run.job.key) < i || levels[i] === mostUrgent(run.job.key)),
    )
    assertGuarantee(!isStrict || isInOrder, `F7: the backlog was delivered at the levels ${levels.join()}`)
    const repeated = own.filter((run, i) => own.findIndex(({ job }) => job.key === run.job.key) < i)
    assertGuarantee(
      coordinators.size > 1 || repeated.length === 0,
      `F8: ${repeated[0]?.job.id} has run although it was covered`,
    )
  }

  #failOver(): void {
    const cluster = this.#cluster
    const coordinator = cluster.ready().find(({ life }) => life!.broker!.queues.remoteCoordinator(QUEUE) === null)!
    coordinator.end(null)
    cluster.pass(5_000)
    coordinator.start()
    cluster.until('the coordinator has returned', STALLED_MS, () => coordinator.isReady)
    cluster.pass(5_000)
  }

  /** Acknowledges jobs until the queue has only dead ones. */
  #drain(): void {
    this.#insist('draining the queue', async (broker) => {
      const runs = (await this.#receive(broker, limits.QUEUE_RECORDS_MAX, broker.monotonicMs() + 200)) ?? []
      await Promise.all(runs.map((run) => this.#settle(broker, run, { kind: 'ack' })))
      const described = await broker.queues.describe(QUEUE)
      return (
        !('kind' in described) &&
        described.limitedBy !== 'transaction' &&
        described.places.every(({ backlog, held }) => backlog === 0 && held.ready + held.leased + held.waiting === 0)
      )
    })
  }

  #checkHistory(): void {
    const read = (topic: string) =>
      this.#insist(`reading ${topic}`, async (broker) => (await readTopic(broker, topic)) ?? false)
    // A read omits the expired jobs.
    for (const id of new Set([...read(QUEUE.topic).map(({ value }) => value), ...this.history.listExpiring()])) {
      const found = this.#insist(`looking up ${id}`, async ({ queues }) => {
        const search = await queues.jobs.find({ ...QUEUE, id })
        // Both answers say that a partition could not be read, as when its leader moves.
        if ('kind' in search || (search.job === null && !search.isComplete)) return false
        return search.job?.ending?.why !== 'unavailable' && search
      })
      this.history.checkFate(this.history.jobs.get(id)!, found)
    }
    this.history.checkStoredReports(read(PROGRESS))
  }

  /** Repeats a request at the queue's coordinator, or at any broker before there is one, until it has a result. */
  #insist<T>(what: string, request: (broker: Broker) => Promise<T | false>): T {
    const cluster = this.#cluster
    for (const endMs = cluster.world.now + STALLED_MS; cluster.world.now < endMs; cluster.pass(50)) {
      const local = cluster.ready().filter(({ life }) => life!.broker!.queues.remoteCoordinator(QUEUE) === null)
      const result = local.length === 0 ? null : cluster.finish(requestAt(cluster, this.#random.pick(local), request))
      if (result !== null && result !== false) return result
    }
    throw new Error(`${what} is not possible`)
  }
}

async function begin({ transactions }: Broker, timeoutMs: number): Promise<TransactionHandle | null> {
  const begun = await transactions.begin({ name: null, timeoutMs, waitMs: 500, partitions: [], request: null })
  return begun.kind === 'begun' ? begun.handle : null
}
