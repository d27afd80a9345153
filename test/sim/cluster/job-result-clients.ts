// Workload of two queues that share a results topic. Jobs complete, fail, lose their leases and expire. It checks these
// invariants, from which only a reported data loss in the partition of the result exempts:
//
//   J1  Once an acknowledgement is confirmed, its job has a result, which is a success if the queue keeps dead jobs.
//   J2  Every job ends with a result in each queue, whether it is acknowledged or dead.
//   J3  The first success of a job is its last result, and every later read returns it.
//   J4  A result belongs to the job and the queue under whose key it is stored, even if an offset was reused.
//   J5  Every delivery tells its worker that the queue stores results. A worker otherwise sends no value.

import { JOB_ID_HEADER, jobResultKey, lossEpochOf } from '../../../src/core/foundation/base/index.ts'
import type { Broker } from '../../../src/core/broker/index.ts'
import type { ClusterImage } from '../../../src/core/cluster/metadata/index.ts'
import { FetchSession } from '../../../src/core/data/fetch/index.ts'
import { ProduceSession } from '../../../src/core/data/produce/index.ts'
import {
  hashSlotOfKey,
  HashSlotToPartitionTable,
  RecordFieldSpans,
  setRecordHeaders,
} from '../../../src/core/storage/record/index.ts'
import { decodeDelivery } from '../../core/services/queues/queue-rig.ts'
import {
  buildFetchRequest,
  buildProduceRequest,
  decodeBatchRecords,
  drainFetchSession,
} from '../../support/broker-rig.ts'
import type { SimBrokerClient, SimClientContext } from '../broker/clients.ts'
import { assertGuarantee } from '../broker/ledger.ts'
import type { SimRandom } from '../random.ts'
import type { ClusterSimulation } from './cluster.ts'

const JOBS = 'tasks'
const RESULTS = 'task-results'
const DEAD_LETTERS = 'tasks.dead'
const PARTITIONS = [0, 1]
const SLOTS = new HashSlotToPartitionTable(PARTITIONS)
const COMMON_SETTINGS = { results: RESULTS, leaseMs: 1_000, attemptsMax: 2, backoffMs: [0], deadLetterExpired: true }
const QUEUES = { a: COMMON_SETTINGS, b: { ...COMMON_SETTINGS, deadLetter: DEAD_LETTERS, keepDead: false } }
type Queue = keyof typeof QUEUES
const QUEUE_NAMES = Object.keys(QUEUES) as Queue[]
/** An interrupted dead-letter transaction blocks later failures for its full timeout, possibly twice. */
const STALLED_MS = 90_000
const encoder = new TextEncoder()

type Site = Pick<SimClientContext, 'broker' | 'isDead' | 'note'>

/** A job as its producer knows it. */
interface Job {
  readonly id: Parameters<typeof jobResultKey>[2]
  readonly expires: boolean
  readonly lossEpochs: readonly number[]
}

export class JobResultClients {
  readonly clients: readonly SimBrokerClient[]
  /** The jobs whose produce request was acknowledged, by value. */
  readonly #jobs = new Map<string, Job>()
  readonly #answers = new Map<string, { text: string; lossEpochs: readonly number[] }>()
  /** The violations that stand unless the partition of the key reports a loss after `lossEpochs`. */
  readonly #suspicions: { key: string; lossEpochs: readonly number[]; why: string }[] = []
  readonly #cluster: ClusterSimulation
  readonly #random: SimRandom
  readonly #replicationFactor: number | undefined
  #count = 0

  constructor(cluster: ClusterSimulation, random: SimRandom, replicationFactor?: number) {
    this.#cluster = cluster
    this.#random = random
    this.#replicationFactor = replicationFactor
    const workers = [...QUEUE_NAMES, ...QUEUE_NAMES].map((queue) => (site: Site) => this.#work(site, queue))
    const steps = [(site: SimClientContext) => this.#produce(site), (site: Site) => this.#readAny(site), ...workers]
    this.clients = steps.map((step) => ({ step }))
  }

  /** Takes over the jobs of a cluster whose backup was restored. */
  continueFrom(source: JobResultClients): void {
    this.#count = source.#count
    for (const [name, job] of source.#jobs) if (!job.expires) this.#jobs.set(name, { ...job, lossEpochs: [0, 0] })
  }

  async #produce({ broker, ledger }: SimClientContext): Promise<void> {
    for (const topic of [JOBS, RESULTS, DEAD_LETTERS]) ledger.checkedElsewhere.add(topic)
    const missing = [RESULTS, JOBS].find((name) => broker.image.topicNamed(name) === null)
    if (missing !== undefined) {
      const replicationFactor = this.#replicationFactor
      const config = {
        keyIndex: missing === RESULTS ? 'on' : 'off',
        ...(replicationFactor && { minInSyncReplicas: 1 }),
      }
      const topic = {
        name: missing,
        partitions: PARTITIONS.length,
        config,
        ...(replicationFactor && { replicationFactor }),
      }
      await broker.submit({ kind: 'create-topic', ...topic })
      return
    }
    const random = this.#random
    for (let left = random.int(1, 4); left > 0; left--) {
      const name = `task.${this.#count++}`
      const [isNamed, expires, lossEpochs] = [random.chance(0.5), random.chance(0.1), lossEpochsOf(broker.image)]
      const value = encoder.encode(name)
      const record = Object.assign(new RecordFieldSpans(), { value, valueEnd: value.length, ttlMs: expires ? 1 : 0 })
      if (isNamed) setRecordHeaders(record, [[JOB_ID_HEADER, name]])
      // A producer that retries without an idempotency key can add a named job twice.
      for (let copies = isNamed && random.chance(0.2) ? 2 : 1; copies > 0; copies--) {
        const session = await broker.openProduce(
          buildProduceRequest(JOBS, { timeoutMs: 2_000, mayCreate: () => false }),
        )
        if (!(session instanceof ProduceSession)) return
        session.add(record, value, 0, value.length)
        const { refusal, partitions } = await session.finish()
        if (refusal !== null) return
        const [{ partition, baseOffset: offset, appendedAt }] = partitions
        this.#jobs.set(name, { id: isNamed ? name : { partition, offset, appendedAt }, expires, lossEpochs })
      }
    }
  }

  async #work(site: Site, queue: Queue): Promise<void> {
    const { queues, image } = site.broker
    const address = { topic: JOBS, queue }
    const deadlineMs = site.broker.monotonicMs() + 50
    const ask = { recordsMax: 8, bytesMax: 1 << 20, isDone: false, deadlineMs, onPark: () => {} }
    const delivery = await queues.receive(address, ask)
    if (delivery.kind === 'unknown-queue')
      await queues.put({ ...address, settings: QUEUES[queue], deadLetterIfNew: null, from: { kind: 'earliest' } })
    if (delivery.kind !== 'delivery' || delivery.parts.length === 0 || site.isDead) return
    assertGuarantee(delivery.storesResults === true, `J5: a delivery of ${queue} asks for no result`)
    const receipts = decodeDelivery(delivery)
    const fate = this.#cluster.isCalm
      ? 'ack'
      : this.#random.pick(['ack', 'ack', 'ack', 'late', 'nack', 'dead', 'crash'])
    if (fate === 'crash') return
    if (fate === 'nack' || fate === 'dead') {
      const settlement = { kind: 'nack', delayMs: null, isDead: fate === 'dead', reason: `queue ${queue}` } as const
      await queues.settle({ ...address, receipts, settlement })
      return
    }
    if (fate === 'late') await this.#cluster.sleep(this.#random.between(900, 1_100))
    if (site.isDead) return
    const values = receipts.map(({ value }) => JSON.stringify({ job: value, queue, run: this.#count++ }))
    const lossEpochs = lossEpochsOf(image)
    const settled = await queues.settle({ ...address, receipts, settlement: { kind: 'ack', values } })
    site.note(`acknowledges ${values.join()}: ${JSON.stringify(settled)}`)
    if ('kind' in settled || site.isDead) return
    for (const [index, { value }] of receipts.entries()) {
      const job = this.#jobs.get(value)
      if (job === undefined || settled.lost.includes(index)) continue
      const key = jobResultKey(JOBS, queue, job.id)
      const status = await this.#read(site, value, queue)
      if (status === 'absent' || (status === 'failed' && queue === 'a' && !job.expires))
        this.#suspicions.push({ key, lossEpochs, why: `J1: ${key} is ${status} after its acknowledgement` })
    }
  }

  async #readAny(site: Site): Promise<void> {
    const recent = [...this.#jobs.keys()].slice(-20)
    if (recent.length > 0) await this.#read(site, this.#random.pick(recent), this.#random.pick(QUEUE_NAMES))
  }

  async #read(site: Site, name: string, queue: Queue): Promise<string> {
    const key = jobResultKey(JOBS, queue, this.#jobs.get(name)!.id)
    const [known, lossEpochs] = [this.#answers.get(key), lossEpochsOf(site.broker.image)]
    const read = await site.broker.keys.read({ topic: RESULTS, key: encoder.encode(key) })
    if (site.isDead) return 'unknown'
    if (read.kind === 'found') {
      const text = decodeBatchRecords(read.batch)[0].value
      // A success may have been observed while this read was in flight.
      const isOvertaken = isFailure(text) && known !== this.#answers.get(key)
      if (!isOvertaken) this.#observe(name, queue, text, lossEpochs)
      return JSON.parse(text).status
    }
    if (read.kind === 'absent' && known !== undefined)
      this.#suspicions.push({ key, lossEpochs: known.lossEpochs, why: `J3: the result of ${key} has disappeared` })
    return read.kind
  }

  #observe(name: string, queue: Queue, text: string, lossEpochs: readonly number[]): void {
    const key = jobResultKey(JOBS, queue, this.#jobs.get(name)!.id)
    const { status, value, reason } = JSON.parse(text)
    const isOwn =
      status === 'completed'
        ? value.job === name && value.queue === queue
        : !reason.startsWith('queue ') || reason === `queue ${queue}`
    assertGuarantee(isOwn, `J4: ${key} of ${name} has the result ${text}`)
    const known = this.#answers.get(key)
    if (known?.text === text) return
    if (known !== undefined && !isFailure(known.text))
      this.#suspicions.push({ key, lossEpochs: known.lossEpochs, why: `J3: ${key} was ${known.text}, then ${text}` })
    this.#answers.set(key, { text, lossEpochs })
  }

  /** Drains the queues of a cluster without faults, and checks the invariants. Returns the number of results. */
  check(): number {
    const cluster = this.#cluster
    if (this.#jobs.size === 0) return 0
    let progress = { missing: Infinity, atMs: cluster.world.now }
    for (; ; cluster.pass(200)) {
      const brokers = cluster.ready().map(({ life }) => life!.broker!)
      for (const broker of brokers)
        for (const queue of QUEUE_NAMES) cluster.finish(this.#work({ broker, isDead: false, note: () => {} }, queue))
      const missing = cluster.finish(this.#findMissing(brokers[0]))
      for (const { key, lossEpochs, why } of this.#suspicions) assertGuarantee(this.#mayBeLost(key, lossEpochs), why)
      if (missing?.length === 0) return this.#answers.size
      if (missing !== null && missing.length < progress.missing)
        progress = { missing: missing.length, atMs: cluster.world.now }
      const why = `J2: ${missing?.length} jobs have no result, such as ${missing?.[0]}`
      assertGuarantee(cluster.world.now < progress.atMs + STALLED_MS, why)
    }
  }

  /** Returns the keys of the results that are still due, or null if a topic is unreadable. */
  async #findMissing(broker: Broker): Promise<string[] | null> {
    const [jobs, results] = [await readTopic(broker, JOBS), await readTopic(broker, RESULTS)]
    if (jobs === null || results === null) return null
    const stored = new Map<string | null, string>()
    for (const { key, value } of results) {
      assertGuarantee(!stored.has(key) || isFailure(stored.get(key)!), `J3: ${key} has a result after its success`)
      stored.set(key, value)
    }
    const present = new Set(jobs.map(({ value }) => value))
    const hasLostJobs = lossEpochsOf(broker.image, JOBS).some((epoch) => epoch > 0)
    const missing: string[] = []
    for (const [name, { id, expires, lossEpochs }] of this.#jobs) {
      for (const queue of QUEUE_NAMES) {
        const key = jobResultKey(JOBS, queue, id)
        const text = stored.get(key)
        const isDue = present.has(name) || (expires && !hasLostJobs)
        if (text !== undefined) this.#observe(name, queue, text, lossEpochsOf(broker.image))
        else if (isDue && !this.#mayBeLost(key, lossEpochs)) missing.push(key)
      }
    }
    return missing
  }

  #mayBeLost(key: string, knownEpochs: readonly number[]): boolean {
    const partition = SLOTS.partitionOf(hashSlotOfKey(encoder.encode(key), 0, key.length))
    return lossEpochsOf(this.#cluster.image!)[partition] > knownEpochs[partition]
  }
}

function isFailure(text: string): boolean {
  return JSON.parse(text).status === 'failed'
}

/** Returns the epoch of the latest loss in each partition. */
function lossEpochsOf(image: ClusterImage, topic = RESULTS): number[] {
  return PARTITIONS.map((partition) => lossEpochOf(image.topicNamed(topic)?.partitions[partition].losses))
}

export async function readTopic(broker: Broker, topic: string): Promise<ReturnType<typeof decodeBatchRecords> | null> {
  const session = await broker.openFetch(buildFetchRequest(topic))
  if (!(session instanceof FetchSession)) return null
  const read = await drainFetchSession(session).catch(() => null)
  session.close()
  return read && [...read.values()].flat()
}
