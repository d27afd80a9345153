// Workload of a topic with `keep` and a retention of one second. Most jobs complete, and the others die or wait for a
// month. The topic may be resized. Cleanup runs often, so that the faults meet each of its steps. The invariants are
// numbered as in ../ledger/run.ts:
//
//   L2  Every replica has every unfinished job, and each of them runs in the end, also after a restore.
//   L5  At rest, no replica has a finished job, apart from the newest of each key if the topic is compacted. An
//       archive deletes the jobs once they have run.
//   X1  An erasure completes although its jobs are unfinished, and no replica has them afterwards.

import type { Broker } from '../../../src/core/broker/index.ts'
import { ProduceSession } from '../../../src/core/data/produce/index.ts'
import {
  DeferredTransactionHandle,
  runSingleRequestTransaction,
} from '../../../src/core/services/transactions/index.ts'
import { decodeDelivery } from '../../core/services/queues/queue-rig.ts'
import { addRecordsToSession, buildProduceRequest, decodeBatchRecords } from '../../support/broker-rig.ts'
import { SimArchive } from '../archive.ts'
import type { SimBrokerClient, SimClientContext } from '../broker/clients.ts'
import { assertGuarantee } from '../broker/ledger.ts'
import type { SimClock } from '../clock.ts'
import type { SimRandom } from '../random.ts'
import type { ClusterSimulation } from './cluster.ts'
import { ERASURE_TIMEOUT_MS } from './erasure-clients.ts'
import type { RequiredWorkloads } from './swarm.ts'

export const FREQUENT_CLEANUP = { CLEANUP_PLAN_INTERVAL_MS: 400, CLEANING_INTERVAL_MS: 400 }

const TOPIC = 'errands'
const QUEUE = { topic: TOPIC, queue: 'q' }
const MONTH_MS = 30 * 86_400_000
const TIMEOUT_MS = 120_000
const KEY_COUNT = 31
const ERASED_KEYS = ['k0', 'k1', 'k2', 'k3']

export const QUEUE_CLEANUPS = ['delete', 'compact', 'both', 'keys', 'archive'] as const
type QueueCleanup = (typeof QUEUE_CLEANUPS)[number]

/** What the clients knew at some point in time. */
export interface KeptJobs {
  readonly produced: Set<string>
  readonly acknowledged: Set<string>
  /** Includes the jobs whose acknowledgement has an unknown outcome. */
  readonly mayBeAcknowledged: Set<string>
}

export class KeptJobClients {
  readonly clients: readonly SimBrokerClient[]
  readonly jobs: KeptJobs = { produced: new Set(), acknowledged: new Set(), mayBeAcknowledged: new Set() }
  readonly #cluster: ClusterSimulation
  readonly #random: SimRandom
  readonly #order: 'key' | 'none'
  readonly #queueCleanup: QueueCleanup | undefined
  readonly #archived = new Map<string, Uint8Array>()
  /** The acknowledged jobs with a key that will be erased. Null if the run has no erasure. */
  readonly #erasable: Set<string> | null
  #erasure: { readonly id: string; readonly jobs: ReadonlySet<string> } | null = null
  #hasQueue = false
  #count = 0

  constructor(cluster: ClusterSimulation, random: SimRandom, { queueCleanup, erasesKeptJobs }: RequiredWorkloads) {
    this.#erasable = erasesKeptJobs === true ? new Set() : null
    this.#queueCleanup = queueCleanup
    this.#cluster = cluster
    this.#random = random
    this.#order = random.pick(['key', 'none'])
    cluster.ledger.checkedElsewhere.add(TOPIC)
    const work = { step: ({ broker }: SimClientContext) => this.#work(broker) }
    this.clients = [
      { step: ({ broker }) => this.#produce(broker) },
      { step: ({ broker }) => cleanUp(broker) },
      work,
      work,
      work,
    ]
  }

  get archive(): ((nodeId: number, clock: SimClock) => SimArchive) | undefined {
    return this.#queueCleanup === 'archive' ? (_, clock) => new SimArchive(() => clock, this.#archived) : undefined
  }

  async #erase(broker: Broker): Promise<void> {
    if (this.#erasable === null || this.#erasure !== null) return
    const jobs = new Set(this.#erasable)
    const keys = ERASED_KEYS.map((key) => new TextEncoder().encode(key))
    const request = { topic: TOPIC, keys, requestedBy: 'operator', isDryRun: false, authorize: () => null }
    const result = await broker.erasures.request(request)
    if (result.kind === 'accepted') this.#erasure = { id: result.erasure.id, jobs }
  }

  async #produce(broker: Broker): Promise<void> {
    const random = this.#random
    if (broker.image.topicNamed(TOPIC) === null) {
      const cleanup = this.#queueCleanup
      const keeping =
        cleanup === undefined
          ? { keep: random.pick(['unfinished', 'both']) }
          : cleanup === 'archive'
            ? { keep: 'queues', archive: 'copy', archiveRetentionMs: 1_000 }
            : { keep: 'queues', cleanup, deleteRetentionMs: 0, compactionLagMsMax: 1_000 }
      const config = { ...keeping, retentionMs: 1_000, segmentMs: 1_000 }
      await broker.submit({ kind: 'create-topic', name: TOPIC, partitions: 2, config })
      return
    }
    const settings = { order: this.#order, leaseMs: 500, attemptsMax: 0, backoffMs: [0] }
    this.#hasQueue ||= !(
      'kind' in (await broker.queues.put({ ...QUEUE, settings, deadLetterIfNew: null, from: { kind: 'earliest' } }))
    )
    if (!this.#hasQueue) return
    if (this.#count === 60 && random.chance(0.4)) await broker.submit({ kind: 'resize-topic', name: TOPIC, count: 1 })
    if (this.#count >= 90) await this.#erase(broker)
    const records = Array.from({ length: 6 }, () => ({
      key: `k${random.int(0, KEY_COUNT - 1)}`,
      value: `errand.${this.#count++}`,
    }))
    const transaction = random.chance(0.2) ? new DeferredTransactionHandle() : null
    const session = await broker.openProduce(
      buildProduceRequest(TOPIC, { timeoutMs: 2_000, mayCreate: () => false, ...(transaction && { transaction }) }),
    )
    if (!(session instanceof ProduceSession)) return
    addRecordsToSession(session, records)
    const atomic = { sessions: [session], offsets: null, timeoutMs: 2_000, request: null, resultOf: () => '' }
    const isStored =
      transaction === null
        ? (await session.finish()).refusal === null
        : (await runSingleRequestTransaction(broker.transactions, { ...atomic, transaction })).kind === 'committed'
    for (const { key, value } of isStored ? records : [])
      ((ERASED_KEYS.includes(key) ? this.#erasable : null) ?? this.jobs.produced).add(value)
  }

  async #work(broker: Broker): Promise<void> {
    const receipts = await receive(broker, 10)
    if (receipts.length === 0) return
    const failure = { kind: 'nack', delayMs: MONTH_MS, isDead: this.#random.chance(0.5), reason: null } as const
    if (this.#random.chance(0.6))
      await broker.queues.settle({ ...QUEUE, receipts: receipts.splice(0, 1), settlement: failure })
    for (const { value } of receipts) this.jobs.mayBeAcknowledged.add(value)
    const settled = await broker.queues.settle({ ...QUEUE, receipts, settlement: { kind: 'ack' } })
    if ('kind' in settled) return
    for (const [i, { value }] of receipts.entries()) if (!settled.lost.includes(i)) this.jobs.acknowledged.add(value)
  }

  /** Checks a cluster without faults. Unless `leavesJobs` is set, it then runs the unfinished jobs. */
  check(leavesJobs: boolean): void {
    const cluster = this.#cluster
    const { produced, acknowledged, mayBeAcknowledged } = this.jobs
    if (produced.size === 0) return
    const unfinished = produced.difference(mayBeAcknowledged)
    if (this.#erasable !== null) this.#checkErasure()
    if (this.#queueCleanup === 'archive') return this.#checkArchive(unfinished)
    repeatUntil(cluster, 'L5: the finished jobs are deleted', () => {
      // Only segments that the queue has read to their end are cleaned.
      for (const broker of brokersOf(cluster))
        cluster.finish(
          receive(broker, 1_000)
            .then((receipts) => postpone(broker, receipts))
            .then(() => cleanUp(broker)),
        )
      const stored = this.#readReplicas()
      if (stored === null) return false
      const missing = [...unfinished.difference(stored.everywhere)]
      assertGuarantee(missing.length === 0, `L2: a replica lacks the unfinished jobs ${missing.join()}`)
      const keptMax = (this.#queueCleanup ?? 'delete') === 'delete' ? 0 : KEY_COUNT
      return stored.anywhere.intersection(acknowledged).size <= keptMax
    })
    if (!leavesJobs) runKeptJobs(cluster, unfinished, acknowledged)
  }

  #checkErasure(): void {
    const cluster = this.#cluster
    const isComplete = (): boolean => {
      for (const broker of brokersOf(cluster)) cluster.finish(this.#erase(broker))
      return cluster.image?.erasures.get(this.#erasure?.id ?? '')?.completion !== undefined
    }
    repeatUntil(cluster, 'X1: the erasure completes', isComplete, ERASURE_TIMEOUT_MS)
    repeatUntil(cluster, 'X1: the replicas are readable', () => {
      const left = this.#readReplicas()?.anywhere.intersection(this.#erasure!.jobs)
      assertGuarantee(!left?.size, `X1: a replica has the erased jobs ${[...(left ?? [])].join()}`)
      return left !== undefined
    })
  }

  /** The unfinished jobs must run from the archive, after its retention has had time to delete them. */
  #checkArchive(unfinished: Set<string>): void {
    const cluster = this.#cluster
    const leaders = () =>
      brokersOf(cluster)
        .flatMap((broker) => [...broker.localPartitions()])
        .flatMap(({ topic, replica }) => (topic.name === TOPIC && replica) || [])
    repeatUntil(cluster, 'the records are only in the archive', () => {
      for (const broker of brokersOf(cluster)) cluster.finish(cleanUp(broker))
      return leaders().every(({ live }) => live.startOffset === live.endOffset)
    })
    cluster.pass(TIMEOUT_MS)
    runKeptJobs(cluster, unfinished, this.jobs.acknowledged)
    repeatUntil(cluster, 'L5: the archive deletes the finished jobs', () => {
      runKeptJobs(cluster, unfinished, this.jobs.acknowledged)
      return leaders().every(({ startOffset, endOffset }) => startOffset === endOffset)
    })
  }

  /** Returns the jobs that all replicas of their partition have, and those that any has. Null if a replica is unreadable. */
  #readReplicas(): Record<'everywhere' | 'anywhere', Set<string>> | null {
    const cluster = this.#cluster
    const { id, partitions } = cluster.image!.topicNamed(TOPIC)!
    let [everywhere, anywhere] = [new Set<string>(), new Set<string>()]
    for (const { partition, isr } of partitions) {
      const copies = isr.map(() => new Set<string>())
      for (const [i, nodeId] of isr.entries()) {
        const live = cluster.brokerOf(nodeId)?.life?.parts?.replicas.localPartition(id, partition)?.live
        if (live === undefined) return null
        for (let offset = live.startOffset; offset < live.endOffset;) {
          const read = cluster.finish(Promise.resolve(live.read(offset, 1 << 20)))
          if (read.kind !== 'batches' || read.nextOffset === offset) return null
          for (const { value } of decodeBatchRecords(read.bytes, offset)) copies[i].add(value)
          offset = read.nextOffset
        }
      }
      everywhere = everywhere.union(copies.reduce((a, b) => a.intersection(b)))
      anywhere = copies.reduce((a, b) => a.union(b), anywhere)
    }
    return { everywhere, anywhere }
  }
}

/** Requeues the dead and the waiting jobs, and checks that all of `unfinished` and none of `finished` run. */
export function runKeptJobs(cluster: ClusterSimulation, unfinished: Set<string>, finished: Set<string>): void {
  const drain = async (broker: Broker): Promise<void> => {
    await broker.queues.settleDead(QUEUE, 'redrive', Infinity)
    await broker.queues.retryNow(QUEUE)
    // A receive that also acknowledges is at most once, and leaders can still move back to their preferred brokers.
    for (let jobs; (jobs = await receive(broker, 1_000)).length > 0;) {
      for (const { value } of jobs) {
        assertGuarantee(!finished.has(value), `L1: the finished job ${value} runs again`)
        unfinished.delete(value)
      }
      await broker.queues.settle({ ...QUEUE, receipts: jobs, settlement: { kind: 'ack' } })
    }
  }
  repeatUntil(cluster, 'L2: every unfinished job has run', () => {
    for (const broker of brokersOf(cluster)) cluster.finish(drain(broker))
    return unfinished.size === 0
  })
}

async function receive(broker: Broker, recordsMax: number) {
  const ask = { recordsMax, bytesMax: 1 << 20, isDone: false, deadlineMs: broker.monotonicMs() + 50, onPark() {} }
  const delivery = await broker.queues.receive(QUEUE, ask)
  return delivery.kind === 'delivery' ? decodeDelivery(delivery) : []
}

function postpone(broker: Broker, receipts: Awaited<ReturnType<typeof receive>>) {
  return broker.queues.settle({ ...QUEUE, receipts, settlement: { kind: 'postpone', delayMs: MONTH_MS } })
}

/** Does now what the broker's housekeeping does every ten seconds. */
async function cleanUp(broker: Broker): Promise<void> {
  for (const local of [...broker.localPartitions()].filter(({ topic }) => topic.name === TOPIC)) {
    if (local.isClosed || local.repair?.isPossible === true) continue
    await local.live.maintain()
    await local.live.compact()
  }
}

function brokersOf(cluster: ClusterSimulation): Broker[] {
  return cluster.ready().map(({ life }) => life!.broker!)
}

function repeatUntil(cluster: ClusterSimulation, what: string, isDone: () => boolean, timeoutMs = TIMEOUT_MS): void {
  for (const deadlineMs = cluster.world.now + timeoutMs; !isDone(); cluster.pass(500))
    assertGuarantee(cluster.world.now < deadlineMs, `${what}, but not within ${timeoutMs} ms`)
}
