// The workload of the disaster simulation. Plain, transactional and delayed writes go to topics that are replicated,
// archived, compacted or retiring. Every topic is read by a queue, by a group that commits leader epochs, and by a
// group that commits bare offsets and retries some records. The clients only record what they were told.

import type { Broker } from '../../../src/core/broker/index.ts'
import type { TransactionHandle } from '../../../src/core/data/contracts/index.ts'
import { lastReadEpoch } from '../../../src/core/data/contracts/index.ts'
import { MemberPoll } from '../../../src/core/services/groups/index.ts'
import type { OffsetCommit } from '../../../src/core/services/groups/machine/commands.ts'
import { ProduceSession } from '../../../src/core/data/produce/index.ts'
import { RecordFieldSpans } from '../../../src/core/storage/record/index.ts'
import { DelayedProduceSession } from '../../../src/core/services/schedules/index.ts'
import { addRecordsToSession, buildProduceRequest, decodeBatchRecords } from '../../support/broker-rig.ts'
import { assertGuarantee } from '../broker/ledger.ts'
import type { SimRandom } from '../random.ts'
import type { ClusterSimulation } from './cluster.ts'

export const DISASTER_TOPICS = ['jobs', 'archived', 'compacted'] as const
export type DisasterTopic = (typeof DISASTER_TOPICS)[number]

/** A record whose write was acknowledged. The partition and offset of a delayed record are unknown. */
export interface AcknowledgedRecord {
  readonly topic: DisasterTopic
  readonly via: 'plain' | 'transaction' | 'schedule'
  readonly partition: number | null
  readonly offset: number | null
  /** Number of recoveries that had begun when the write was sent. */
  readonly era: number
}

/** Runs one request on a broker. `isDead` tells whether the process has ended, so that its reply does not count. */
type Step = (broker: Broker, isDead: () => boolean) => Promise<void>

const QUEUE = 'work'
/** Padding that makes the archived and the compacted topic fill several segments. */
const PADDING = ' '.repeat(3_000)
const DELAY_MS_MAX = 400
const TRANSACTION_TIMEOUT_MS = 3_000
const encoder = new TextEncoder()

export class DisasterClients {
  /** The acknowledged records by name. A record's value is its name, followed by padding. */
  readonly acknowledged = new Map<string, AcknowledgedRecord>()
  /** The names of the records of transactions that were never asked to commit. */
  readonly abandoned = new Set<string>()
  /** The names of the records that each consumer has processed. */
  readonly received = { queue: new Set<string>(), cursors: new Set<string>(), offsets: new Set<string>() }
  /** The names of the records that the queues have delivered since the writes ended, including repeated deliveries. */
  readonly drained = new Set<string>()
  /** The era in which each record was last handed to the retry topic. */
  readonly retried = new Map<string, number>()
  era = 0
  isWriting = true
  isReading = true
  #isStopped = false
  #count = 0
  readonly #cluster: ClusterSimulation
  readonly #random: SimRandom
  readonly #order: 'key' | 'none'
  /** The jobs that a worker has tried to acknowledge. */
  #finished = new Set<string>()
  #lookups = 0

  constructor(cluster: ClusterSimulation, random: SimRandom) {
    this.#cluster = cluster
    this.#random = random
    this.#order = random.pick(['key', 'none'] as const)
  }

  /** Takes over from the clients of a cluster whose backup was restored. `kept` names the records that it must have. */
  continueFrom(source: DisasterClients, kept: Iterable<string>, received: DisasterClients['received']): void {
    const { era } = source
    this.era = era
    this.#count = source.#count
    this.#finished = new Set(source.#finished)
    for (const name of kept) this.acknowledged.set(name, { ...source.acknowledged.get(name)!, era })
    for (const name of source.abandoned) this.abandoned.add(name)
    for (const [name, retriedIn] of source.retried) this.retried.set(name, retriedIn)
    Object.assign(this.received, received)
  }

  start(): void {
    const writes: Step[] = [
      (broker, isDead) => this.#write(broker, isDead),
      (broker, isDead) => this.#write(broker, isDead),
      (broker, isDead) => this.#transact(broker, isDead, 'named'),
      (broker, isDead) => this.#transact(broker, isDead, null),
      (broker, isDead) => this.#schedule(broker, isDead),
    ]
    for (const step of writes) void this.#repeat(() => this.isWriting, 150, step)
    for (const topic of DISASTER_TOPICS) {
      const coordinates = ({ queues }: Broker): boolean => queues.remoteCoordinator({ topic, queue: QUEUE }) === null
      void this.#repeat(
        () => this.isReading,
        400,
        (broker, isDead) => this.#checkOutcome(broker, isDead, topic),
        coordinates,
      )
      void this.#repeat(
        () => this.isReading,
        200,
        (broker, isDead) => this.#work(broker, isDead, topic),
        coordinates,
      )
    }
    for (const group of ['cursors', 'offsets'] as const) {
      const coordinates = ({ groups }: Broker): boolean => groups.remoteCoordinator(group) === null
      void this.#repeat(
        () => this.isReading,
        200,
        (broker, isDead) => this.#poll(broker, isDead, group),
        coordinates,
      )
    }
  }

  stop(): void {
    this.#isStopped = true
  }

  async #repeat(
    isOn: () => boolean,
    meanMs: number,
    step: Step,
    suits: (broker: Broker) => boolean = () => true,
  ): Promise<void> {
    const cluster = this.#cluster
    while (!this.#isStopped) {
      await cluster.sleep(this.#random.exponential(meanMs))
      const ready = cluster.ready().filter(({ life }) => suits(life!.broker!))
      if (!isOn() || ready.length === 0) continue
      const life = this.#random.pick(ready).life!
      await new Promise<void>((resolve) => {
        const forget = life.onEnd(resolve)
        life.clock.turn(() => {
          void step(life.broker!, () => life.hasEnded)
            .catch((error: unknown) => life.hasEnded || cluster.fail((error as Error).stack ?? String(error)))
            .then(() => (forget(), resolve()))
        })
      })
    }
  }

  /** Produces a few records to one partition, and returns them if they were acknowledged. */
  async #produce(broker: Broker, transaction?: TransactionHandle): Promise<[string, AcknowledgedRecord][]> {
    const { era } = this
    const topic = this.#random.pick(DISASTER_TOPICS)
    const partitions = broker.image.topicNamed(topic)?.partitions ?? []
    if (partitions.length === 0) return []
    const { partition } = this.#random.pick(partitions)
    const names = Array.from({ length: this.#random.int(1, 4) }, () => `${topic}.${this.#count++}`)
    if (transaction !== undefined) for (const name of names) this.abandoned.add(name)
    const fields = { partition, timeoutMs: 2_000, mayCreate: () => false, ...(transaction && { transaction }) }
    const session = await broker.openProduce(buildProduceRequest(topic, fields))
    if (!(session instanceof ProduceSession)) return []
    const records = names.map((name) => {
      if (topic === 'jobs') return { key: `key.${this.#random.int(0, 1)}`, value: name }
      return topic === 'archived' ? { value: name + PADDING } : { key: name, value: name }
    })
    // Compaction removes all but the last of these records, which leaves gaps between the tracked ones.
    const filler = topic === 'compacted' ? [{ key: 'filler', value: `filler${PADDING}` }] : []
    addRecordsToSession(session, [...records, ...filler])
    const outcome = await session.finish()
    if (outcome.refusal !== null) return []
    const { baseOffset } = outcome.partitions[0]
    const via = transaction === undefined ? 'plain' : 'transaction'
    return names.map((name, i) => [name, { topic, via, partition, offset: baseOffset + i, era }])
  }

  async #write(broker: Broker, isDead: () => boolean): Promise<void> {
    const written = await this.#produce(broker)
    if (!isDead()) for (const [name, record] of written) this.acknowledged.set(name, record)
  }

  async #transact(broker: Broker, isDead: () => boolean, name: string | null): Promise<void> {
    const { era } = this
    const ask = { name, timeoutMs: TRANSACTION_TIMEOUT_MS, waitMs: 500, partitions: [], request: null }
    const begun = await broker.transactions.begin(ask)
    if (begun.kind !== 'begun') return
    const parts = [await this.#produce(broker, begun.handle), await this.#produce(broker, begun.handle)]
    // Some transactions stay open until they time out.
    if (this.#random.chance(0.05)) return
    const isCommitted = parts.every((part) => part.length > 0) && this.#random.chance(0.8)
    const written = parts.flat()
    if (isCommitted) for (const [one] of written) this.abandoned.delete(one)
    const { coordinator, ...id } = begun.handle
    const ended = await broker.transactions.end(coordinator, {
      id,
      by: 'holder',
      isCommitted,
      result: null,
      waitMs: 500,
    })
    if (isDead() || !isCommitted || ended.kind !== 'ended') return
    for (const [one, record] of written) this.acknowledged.set(one, { ...record, era })
  }

  async #schedule(broker: Broker, isDead: () => boolean): Promise<void> {
    const { era } = this
    const session = await broker.schedules.open(buildProduceRequest('jobs', { mayCreate: () => false }))
    if (!(session instanceof DelayedProduceSession)) return
    const name = `jobs.${this.#count++}`
    const record = new RecordFieldSpans()
    record.value = encoder.encode(name)
    record.valueEnd = record.value.length
    const delayMs = this.#random.int(0, DELAY_MS_MAX)
    session.add(record, null, session.nowMs + delayMs, delayMs)
    if ((await session.finish()).kind !== 'kept-scheduled' || isDead()) return
    this.acknowledged.set(name, { topic: 'jobs', via: 'schedule', partition: null, offset: null, era })
  }

  /** Receives jobs. Most are acknowledged; the others stay leased, wait for a retry or become dead. */
  async #work(broker: Broker, isDead: () => boolean, topic: DisasterTopic): Promise<void> {
    const { queues } = broker
    const address = { topic, queue: QUEUE }
    const ask = {
      recordsMax: 100,
      bytesMax: 1 << 20,
      isDone: false,
      deadlineMs: broker.monotonicMs() + 100,
      onPark: () => {},
    }
    const { era } = this
    const delivery = await queues.receive(address, ask)
    if (delivery.kind === 'unknown-queue') {
      const settings = {
        leaseMs: 1_000,
        backoffMs: [500],
        attemptsMax: 100,
        order: topic === 'jobs' ? this.#order : 'none',
      } as const
      await queues.put({ ...address, settings, deadLetterIfNew: null, from: { kind: 'earliest' } })
    }
    if (delivery.kind !== 'delivery' || isDead()) return
    const values: Record<string, string> = {}
    const receipts = delivery.parts.flatMap(({ partition, lease, attempts, batches }) =>
      batches
        .flatMap((bytes) => decodeBatchRecords(bytes))
        .filter(({ offset }) => attempts.has(offset))
        .map(({ offset, value }) => {
          this.received.queue.add(value.trimEnd())
          if (!this.isWriting) this.drained.add(value.trimEnd())
          values[`${partition}/${offset}`] = value.trimEnd()
          return { partition, offset, lease }
        }),
    )
    const fate = this.isWriting ? this.#random.int(0, 19) : -1
    if (receipts.length === 0 || fate === 0) return
    if (fate !== 1 && fate !== 2) for (const value of Object.values(values)) this.#finished.add(value)
    const detail = JSON.stringify(values)
    const failure = { kind: 'nack', delayMs: null, isDead: fate === 1, reason: null, detail } as const
    await queues.settle({ ...address, receipts, settlement: fate === 1 || fate === 2 ? failure : { kind: 'ack' } })
    // The history must not show the failure of a lost record under the record that has reused its offset.
    const history = await queues.attempts.list(address, { before: [], limit: 100 })
    if ('kind' in history || isDead() || this.era !== era) return
    for (const entry of history.entries) {
      const place = `${entry.partition}/${entry.offset}`
      const failed = (JSON.parse(entry.detail?.endsWith('}') ? entry.detail : '{}') as typeof values)[place]
      const current = values[place] ?? failed
      assertGuarantee(failed === undefined || failed === current, `${current} at ${place} has an attempt of ${failed}`)
    }
  }

  /** Looks up one of the latest jobs that the queue has read. After a loss, another record may have its offset. */
  async #checkOutcome({ queues, image }: Broker, isDead: () => boolean, topic: DisasterTopic): Promise<void> {
    const topicId = image.topicNamed(topic)?.id
    const places = (topicId && queues.localQueue({ topicId, queue: QUEUE })?.view.places) ?? []
    if (places.length === 0) return
    const { partition, nextOffset } = places[++this.#lookups % places.length]
    const offset = Math.max(0, nextOffset - 1 - (this.#lookups % 7))
    const found = await queues.jobs.findAt({ topic, queue: QUEUE }, { partition, offset })
    if (isDead() || !('job' in found) || found.job?.outcome !== 'completed') return
    const name = decodeBatchRecords(found.job.batch)[0].value.trimEnd()
    assertGuarantee(this.#finished.has(name), `${name} reads as completed, but no worker has finished it`)
  }

  async #poll(broker: Broker, isDead: () => boolean, group: 'cursors' | 'offsets'): Promise<void> {
    const { era } = this
    const member = { group, member: 'only', generation: null }
    const poll = await broker.groups.poll({ ...member, commit: [], waitMs: 0 })
    if (!(poll instanceof MemberPoll)) {
      if (poll.kind !== 'unknown-member' && poll.kind !== 'unknown-group') return
      await broker.groups.join({ ...member, topics: [...DISASTER_TOPICS, `${group}.retry`], sessionMs: 60_000 })
      return
    }
    const { session } = poll
    const offsets = new Map<unknown, OffsetCommit>()
    const read: string[] = []
    const failed: { name: string; topic: string; partition: number; offset: number }[] = []
    for (const untilMs = broker.monotonicMs() + 200; broker.monotonicMs() < untilMs;) {
      const slice = await session.next(1 << 20)
      if (slice === null && session.isPending && (await session.wait(untilMs)) === 'advanced') continue
      if (slice === null || isDead()) break
      const { position } = slice
      const { topic, reader } = position
      for (const { offset, value } of decodeBatchRecords(slice.bytes, position.offset)) {
        const name = value.trimEnd()
        const fails = group === 'offsets' && topic.name === 'jobs' && offset % 4 === 0
        if (fails) failed.push({ name, topic: topic.name, partition: reader.partition, offset })
        else read.push(name)
      }
      position.offset = slice.nextOffset
      const leaderEpoch = group === 'cursors' ? lastReadEpoch(position) : null
      offsets.set(position, {
        topicId: topic.id,
        partition: reader.partition,
        nextOffset: position.offset,
        leaderEpoch,
      })
    }
    if (!('settings' in (await poll.prepareToSend())) || isDead()) return
    for (const name of read) this.received[group].add(name)
    if (failed.length > 0) {
      const retried = await broker.retries.retry({
        ...member,
        records: failed,
        attemptsMax: 0,
        delayMs: 0,
        reason: null,
      })
      this.#cluster.say(`retry of ${failed.map(({ name }) => name).join(' ')}: ${retried.kind}`)
      if (retried.kind !== 'retried' || isDead()) return
      for (const { name } of failed) this.retried.set(name, era)
    }
    // A bare offset cannot be validated, so it must not be committed across a recovery.
    if (offsets.size === 0 || (group === 'offsets' && era !== this.era)) return
    const { kind } = await broker.groups.commit({ ...member, offsets: [...offsets.values()] })
    this.#cluster.say(`${group} commits ${JSON.stringify([...offsets.values()])}: ${kind}`)
  }
}
