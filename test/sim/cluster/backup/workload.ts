// The topics that a backup has to get right, and the clients that change them: a compacted topic whose keys are
// deleted, an archived topic, a topic that is trimmed and has retiring partitions, and a queue with a consumer group.

import type { Broker } from '../../../../src/core/broker/index.ts'
import type { TopicCommand } from '../../../../src/core/cluster/metadata/index.ts'
import { ProduceSession } from '../../../../src/core/data/produce/index.ts'
import { decodeDelivery } from '../../../core/services/queues/queue-rig.ts'
import { addRecordsToSession, buildProduceRequest, type TestRecordInput } from '../../../support/broker-rig.ts'
import type { SimRandom } from '../../random.ts'
import type { ClusterSimulation } from '../cluster.ts'
import { leaderOf, requestAt, requestAtAny } from './tool.ts'
import type { KeptJobs } from '../kept-job-clients.ts'

export const COMPACTED = 'backup-compacted'
export const ARCHIVED = 'backup-archived'
const TRIMMED = 'backup-trimmed'
export const JOBS = 'backup-jobs'
export const GROUP = 'backup-group'
const QUEUE = { topic: JOBS, queue: 'q' }
const SEGMENT = { segmentBytes: 64 * 1024 }
const TOPICS = [
  // The stated lag makes `keep` default to `recent`. The option `queueCleanup` covers compaction that waits for queues.
  {
    name: COMPACTED,
    partitions: 1,
    config: { ...SEGMENT, cleanup: 'compact', deleteRetentionMs: 1_000, compactionLagMsMax: 3e12 },
  },
  { name: ARCHIVED, partitions: 1, config: { ...SEGMENT, archive: 'copy', retentionBytes: 0 } },
  { name: TRIMMED, partitions: 3, config: { ...SEGMENT, retentionMs: -1 } },
  { name: JOBS, partitions: 1, config: {} },
] as const
/** Two records of this size fill a segment. */
const PADDING = 'x'.repeat(33_000)

/** What the consumers had done at some point in time. */
export interface ConsumerProgress {
  readonly kept: KeptJobs | undefined
  /** The time in the history of the job features. */
  readonly featureTick: number | undefined
  readonly hasQueue: boolean
  readonly acknowledged: ReadonlySet<string>
  /** Includes the jobs whose acknowledgement has an unknown outcome. */
  readonly mayBeAcknowledged: ReadonlySet<string>
  readonly committed: number
  readonly mayBeCommitted: number
}

export async function produce(broker: Broker, topic: string, records: readonly TestRecordInput[], partition = 0) {
  const session = await broker.openProduce(buildProduceRequest(topic, { partition, mayCreate: () => false }))
  if (!(session instanceof ProduceSession)) return false
  addRecordsToSession(session, records)
  return (await session.finish()).refusal === null
}

export async function receiveJobs(broker: Broker, recordsMax: number, isDone: boolean) {
  const deadlineMs = broker.monotonicMs() + 200
  const delivery = await broker.queues.receive(QUEUE, {
    recordsMax,
    bytesMax: 1 << 20,
    isDone,
    deadlineMs,
    onPark() {},
  })
  return delivery.kind === 'delivery' ? decodeDelivery(delivery) : []
}

export class BackupWorkload {
  readonly #cluster: ClusterSimulation
  readonly #random: SimRandom
  readonly #progress = {
    hasQueue: false,
    acknowledged: new Set<string>(),
    mayBeAcknowledged: new Set<string>(),
    committed: 0,
    mayBeCommitted: 0,
  }
  readonly #liveKeys: string[] = []
  #count = 0

  constructor(cluster: ClusterSimulation, random: SimRandom) {
    this.#cluster = cluster
    this.#random = random
    for (const { name } of TOPICS) cluster.ledger.checkedElsewhere.add(name)
  }

  get progress(): ConsumerProgress {
    return structuredClone({
      ...this.#progress,
      kept: this.#cluster.keptJobs?.jobs,
      featureTick: this.#cluster.jobFeatures?.history.tick(),
    })
  }

  /** Resolves to true if all topics exist. Otherwise tries to create the missing ones. */
  async createTopics(): Promise<boolean> {
    const missing = TOPICS.filter(({ name }) => !this.#cluster.image?.topicNamed(name))
    for (const topic of missing) await this.#submit({ kind: 'create-topic', ...topic })
    return missing.length === 0
  }

  async step(): Promise<void> {
    if (!(await this.createTopics())) return
    await this.#random.pick([
      () => this.writeKeys(),
      () => this.deleteKey(),
      () => this.fillSegment(COMPACTED),
      () => this.fillSegment(ARCHIVED),
      () => this.writeAndTrim(),
      () => this.#retire(),
      () => this.processJobs(),
      () => this.processJobs(),
    ])()
  }

  async writeKeys(): Promise<void> {
    const records = this.#records(3).map(({ value }) => ({ key: value, value }))
    if (await this.#produce(COMPACTED, records)) this.#liveKeys.push(...records.map(({ key }) => key))
  }

  async deleteKey(): Promise<void> {
    const key = this.#liveKeys.shift()
    if (key !== undefined) await this.#produce(COMPACTED, [{ key, value: '', isTombstone: true }])
  }

  async fillSegment(topic: string): Promise<void> {
    for (const { value } of this.#records(2)) await this.#produce(topic, [{ key: 'padding', value: value + PADDING }])
  }

  /** Trims at any offset, which is often inside a batch. */
  async writeAndTrim(): Promise<void> {
    const partition = this.#random.int(0, 2)
    await this.#produce(TRIMMED, this.#records(5), partition)
    const topicId = this.#cluster.image?.topicNamed(TRIMMED)?.id
    if (topicId === undefined) return
    await requestAt(this.#cluster, leaderOf(this.#cluster, { topicId, partition }), (broker) => {
      const end = broker.route(topicId)?.replica(partition)?.highWatermark ?? 0
      return broker.trim(TRIMMED, partition, Math.max(0, end - this.#random.int(0, 12)))
    })
  }

  async processJobs(): Promise<void> {
    const progress = this.#progress
    const settings = { leaseMs: 1_000, attemptsMax: 100, backoffMs: [0] }
    const put = { ...QUEUE, settings, deadLetterIfNew: null, from: { kind: 'earliest' } } as const
    progress.hasQueue ||= 'queue' in ((await this.#request(({ queues }) => queues.put(put))) ?? {})
    await this.#produce(JOBS, this.#records(3))
    const jobs = (await this.#request((broker) => receiveJobs(broker, 3, false))) ?? []
    const receipts = jobs.filter(() => this.#random.chance(0.7))
    if (receipts.length === 0) return
    for (const { value } of receipts) progress.mayBeAcknowledged.add(value)
    const settled = await this.#request(({ queues }) =>
      queues.settle({ ...QUEUE, receipts, settlement: { kind: 'ack' } }),
    )
    if (settled !== null && 'lost' in settled)
      for (const [i, { value }] of receipts.entries()) if (!settled.lost.includes(i)) progress.acknowledged.add(value)
    const nextOffset = (progress.mayBeCommitted = Math.max(progress.mayBeCommitted, receipts[0].offset + 1))
    const committed = await this.#request(({ groups, image }) => {
      const topicId = image.topicNamed(JOBS)?.id
      const offsets = [{ topicId: topicId!, partition: 0, nextOffset }]
      return topicId && groups.commit({ group: GROUP, member: null, generation: null, offsets })
    })
    if (committed?.kind === 'committed') progress.committed = nextOffset
  }

  async stopArchiving(): Promise<void> {
    await this.#submit({ kind: 'alter-topic', name: ARCHIVED, config: { archive: 'off' } })
  }

  /** Retires one partition for an hour, which is over by the time of the restore, or another one for a day. */
  async #retire(): Promise<void> {
    const partition = this.#random.int(1, 2)
    const afterMs = partition === 1 ? this.#random.pick([0, 3_600_000]) : 24 * 3_600_000
    if (this.#random.chance(0.3)) await this.#submit({ kind: 'retire-partition', name: TRIMMED, partition, afterMs })
  }

  #records(count: number) {
    return Array.from({ length: count }, () => ({ value: `backup.${this.#count++}|` }))
  }

  #produce(topic: string, records: readonly TestRecordInput[], partition = 0) {
    return this.#request((broker) => produce(broker, topic, records, partition))
  }

  #submit(command: TopicCommand) {
    return this.#request((broker) => broker.submit(command))
  }

  #request<T>(run: (broker: Broker) => T | Promise<T>) {
    return requestAtAny(this.#cluster, this.#random, run)
  }
}
