// Workload for a key-ordered queue whose workers receive several records per key and change their visibility, while an
// operator purges the queue and cancels its topic's delayed records. It checks these invariants:
//
//   B1  A record that was stored before a successful purge is not delivered to a request that is sent after the purge.
//   B2  While a record is leased or hidden, no other response contains a record with its key.
//   B3  A record is delivered only after, or behind, all earlier records with its key that are not finished or purged.
//   B4  After all delayed records were cancelled, the count includes none that was stored before.
//   B5  At the end, each stored record is finished or purged, and each dead one is only in the dead-letter topic, once.

import type { Broker } from '../../../src/core/broker/index.ts'
import { QUEUES_TOPIC } from '../../../src/core/cluster/metadata/index.ts'
import { FetchSession } from '../../../src/core/data/fetch/index.ts'
import { ProduceSession } from '../../../src/core/data/produce/index.ts'
import type { QueueSettlement } from '../../../src/core/services/queues/index.ts'
import { RecordFieldSpans } from '../../../src/core/storage/record/index.ts'
import { DelayedProduceSession } from '../../../src/core/services/schedules/index.ts'
import { decodeDelivery, type ReceivedQueueRecord } from '../../core/services/queues/queue-rig.ts'
import {
  addRecordsToSession,
  buildFetchRequest,
  buildProduceRequest,
  drainFetchSession,
} from '../../support/broker-rig.ts'
import type { SimBrokerClient, SimClientContext } from '../broker/clients.ts'
import { assertGuarantee } from '../broker/ledger.ts'
import type { SimRandom } from '../random.ts'
import type { WorkloadShape } from '../workload-shapes.ts'

const TOPIC = 'batched'
const DEAD_LETTER_TOPIC = 'batched.dead'
const QUEUE = { topic: TOPIC, queue: 'q' }
const LEASE_MS = 2_000
const SETTINGS = { order: 'key', leaseMs: LEASE_MS, attemptsMax: 0, backoffMs: [0], keepDead: false } as const
/** Long enough that no delayed record becomes due, even after a clock jump. */
const DELAY_MS = 300 * 24 * 3_600_000
/** The share of a lease that is certain to last, given the fastest broker clock. */
const CERTAIN_SHARE = 0.97
const SETTLEMENTS: readonly QueueSettlement[] = [
  { kind: 'ack' },
  { kind: 'ack' },
  { kind: 'ack' },
  { kind: 'set-visibility', leaseMs: 0 },
  { kind: 'set-visibility', leaseMs: 2 * LEASE_MS },
  { kind: 'nack', delayMs: null, isDead: true, reason: null },
]

/** What the clients know about one record. A time is infinite until the event has happened. */
interface Job {
  readonly value: string
  readonly key: string
  readonly alwaysFails: boolean
  readonly sentAt: number
  storedAt: number
  /** The lease under which the record is certain to be hidden until `until`. */
  hidden: { readonly lease: string; readonly until: number; readonly mayBeLost: () => boolean } | null
  mayBeFinished: boolean
  isDead: boolean
}

export class QueueBatchClients {
  readonly clients: readonly SimBrokerClient[]
  readonly #random: SimRandom
  readonly #shape: WorkloadShape
  readonly #nowMs: () => number
  readonly #jobs = new Map<string, Job>()
  /** Every purge request. `endedAt` stays infinite if the purge may still take effect. */
  readonly #purges: { readonly sentAt: number; endedAt: number; isDone: boolean }[] = []
  /** The times at which delayed records were confirmed. */
  readonly #delayed: { storedAt: number }[] = []
  #isCreated = false

  constructor(random: SimRandom, shape: WorkloadShape, nowMs: () => number) {
    this.#shape = shape
    this.#random = random
    this.#nowMs = nowMs
    const workers = Array.from({ length: 3 + shape.idlePollers }, (): SimBrokerClient => ({
      step: (site) => this.#work(site),
    }))
    this.clients = [{ step: (site) => this.#produce(site) }, { step: (site) => this.#operate(site) }, ...workers]
  }

  async #produce(site: SimClientContext): Promise<void> {
    const { broker, ledger } = site
    ledger.checkedElsewhere.add(TOPIC).add(DEAD_LETTER_TOPIC)
    if (broker.image.topicNamed(TOPIC) === null) {
      await broker.submit({ kind: 'create-topic', name: TOPIC, partitions: 1 })
      return
    }
    if (this.#random.chance(0.2)) return this.#delay(site)
    const session = await broker.openProduce(buildProduceRequest(TOPIC))
    if (!(session instanceof ProduceSession)) return
    const jobs = Array.from({ length: this.#random.int(1, this.#shape.burstMax) }, () => {
      const value = `batched.${this.#jobs.size}`
      const unknown = { storedAt: Infinity, hidden: null, mayBeFinished: false, isDead: false }
      const job: Job = { value, ...this.#shape.nextJob(), sentAt: this.#nowMs(), ...unknown }
      this.#jobs.set(value, job)
      return job
    })
    addRecordsToSession(
      session,
      jobs.map(({ key, value }) => ({ key, value })),
    )
    const { refusal } = await session.finish()
    if (refusal === null && !site.isDead) for (const job of jobs) job.storedAt = this.#nowMs()
  }

  async #delay(site: SimClientContext): Promise<void> {
    const session = await site.broker.schedules.open(buildProduceRequest(TOPIC))
    if (!(session instanceof DelayedProduceSession)) return
    const record = new RecordFieldSpans()
    record.value = new Uint8Array(0)
    const delayed = { storedAt: Infinity }
    const number = this.#delayed.push(delayed)
    session.add(record, number % 2 === 0 ? `id${number}` : null, session.nowMs + DELAY_MS, DELAY_MS)
    if ((await session.finish()).kind === 'kept-scheduled' && !site.isDead) delayed.storedAt = this.#nowMs()
  }

  async #operate(site: SimClientContext): Promise<void> {
    const { queues } = site.broker
    if (!this.#isCreated) {
      const request = { ...QUEUE, settings: SETTINGS, deadLetterIfNew: DEAD_LETTER_TOPIC }
      const put = await queues.put({ ...request, from: { kind: 'earliest' } })
      this.#isCreated = !site.isDead && !('kind' in put)
      return
    }
    await site.sleep(this.#random.int(500, 3_000))
    if (this.#random.chance(0.5)) return this.#cancelDelayed(site)
    if (queues.remoteCoordinator(QUEUE) !== null) return
    const purge = { sentAt: this.#nowMs(), endedAt: Infinity, isDone: false }
    this.#purges.push(purge)
    const result = await queues.purge(QUEUE)
    site.note(`purge: ${'kind' in result ? result.kind : 'done'}`)
    if (site.isDead || ('kind' in result && result.kind === 'unknown-outcome')) return
    if ('kind' in result) this.#purges.splice(this.#purges.indexOf(purge), 1)
    else Object.assign(purge, { endedAt: this.#nowMs(), isDone: true })
  }

  async #cancelDelayed(site: SimClientContext): Promise<void> {
    const { schedules, image } = site.broker
    const topicId = image.topicNamed(TOPIC)?.id
    const sentAt = this.#nowMs()
    if (topicId === undefined || (await schedules.cancelAll(topicId)).kind !== 'scheduled-count') return
    const counted = await schedules.countPending(topicId)
    if (site.isDead || counted.kind !== 'scheduled-count') return
    site.note(`${counted.count} delayed records are left`)
    const countMax = this.#delayed.filter(({ storedAt }) => storedAt >= sentAt).length
    assertGuarantee(counted.count <= countMax, `B4: ${counted.count} delayed records are left, of at most ${countMax}`)
  }

  #mayBePurged({ sentAt }: Job): boolean {
    return this.#purges.some(({ endedAt }) => endedAt >= sentAt)
  }

  async #work(site: SimClientContext): Promise<void> {
    const { broker } = site
    const isUnreplicated = (): boolean =>
      broker.image.topicNamed(QUEUES_TOPIC)!.partitions.some(({ replicas }) => replicas.length === 1)
    const askedAt = this.#nowMs()
    let held = (await this.#receive(broker, this.#random.int(1, 8), () => site.isDead)) ?? []
    const wasUnreplicated = held.length > 0 && isUnreplicated()
    const mayBeLost = (): boolean => wasUnreplicated && (site.isDead || site.hasBeenFull)
    const hide = ({ value, lease }: ReceivedQueueRecord, since: number, leaseMs: number): void => {
      this.#jobs.get(value)!.hidden = { lease, until: since + leaseMs * CERTAIN_SHARE, mayBeLost }
    }
    for (const record of held) hide(record, askedAt, LEASE_MS)
    if (held.length > 0) site.note(`received batch ${held.map(({ value }) => value).join(' ')}`)
    while (held.length > 0 && !site.isDead) {
      await site.sleep(this.#random.pick([0, 0, 0, 100, 1.5 * LEASE_MS]))
      const receipts = held.slice(0, this.#random.int(1, held.length))
      const fails = receipts.some(({ value }) => this.#jobs.get(value)!.alwaysFails)
      const settlement = this.#random.pick(SETTLEMENTS.filter(({ kind }) => !fails || kind !== 'ack'))
      const leaseMs = settlement.kind === 'set-visibility' ? settlement.leaseMs : null
      for (const { value, lease } of receipts) {
        const job = this.#jobs.get(value)!
        job.mayBeFinished ||= leaseMs === null
        if ((leaseMs ?? 0) === 0 && job.hidden?.lease === lease) job.hidden = null
      }
      const sentAt = this.#nowMs()
      const done = await broker.queues.settle({ ...QUEUE, receipts, settlement })
      if (site.isDead || 'kind' in done) return
      for (const record of receipts.filter((_, i) => !done.lost.includes(i))) {
        if (leaseMs !== null && leaseMs > 0) hide(record, sentAt, leaseMs)
        if (settlement.kind === 'nack') this.#jobs.get(record.value)!.isDead = true
      }
      // Some workers go on to use the receipts whose visibility they have set.
      if (leaseMs === null || this.#random.chance(0.3)) held = held.slice(receipts.length)
    }
  }

  /** Receives records and checks B1 to B3. Resolves to null if the request fails. */
  async #receive(broker: Broker, recordsMax: number, isDead: () => boolean): Promise<ReceivedQueueRecord[] | null> {
    const askedAt = this.#nowMs()
    const request = { recordsMax, perKeyMax: this.#random.int(1, 4), bytesMax: 100_000, isDone: false }
    const deadlineMs = broker.monotonicMs() + 500
    const delivery = await broker.queues.receive(QUEUE, { ...request, deadlineMs, onPark: () => {} })
    if (isDead() || delivery.kind !== 'delivery') return null
    const records = decodeDelivery(delivery)
    const jobs = records.map(({ value }) => this.#jobs.get(value)!)
    for (const [i, job] of jobs.entries()) {
      const isPurged = this.#purges.some(
        ({ isDone, sentAt, endedAt }) => isDone && job.storedAt < sentAt && endedAt < askedAt,
      )
      assertGuarantee(!isPurged, `B1: ${job.value} was delivered after a purge`)
      const count = jobs.filter(({ key }) => key === job.key).length
      assertGuarantee(count <= request.perKeyMax, `B2: a response has ${count} records with the key ${job.key}`)
      let isEarlier = true
      for (const other of this.#jobs.values()) {
        isEarlier &&= other !== job
        if (other.key !== job.key || (other !== job && this.#mayBePurged(other))) continue
        const isHidden = other.hidden !== null && other.hidden.until > this.#nowMs() && !other.hidden.mayBeLost()
        assertGuarantee(!isHidden, `B2: ${job.value} was delivered while ${other.value} is hidden`)
        const isBefore = isEarlier && (other.storedAt < job.sentAt || other.sentAt === job.sentAt)
        const isInOrder = !isBefore || other.mayBeFinished || jobs.slice(0, i).includes(other)
        assertGuarantee(isInOrder, `B3: ${job.value} was delivered before ${other.value}`)
      }
    }
    return records
  }

  /** Drains the queue and checks B5. Resolves to false if the broker does not coordinate the queue. */
  async finish(broker: Broker): Promise<boolean> {
    if (!this.#isCreated) return true
    for (let isEmpty = false; !isEmpty;) {
      const receipts = await this.#receive(broker, 1_000, () => false)
      if (receipts === null) return false
      for (const { value } of receipts) this.#jobs.get(value)!.mayBeFinished = true
      await broker.queues.settle({ ...QUEUE, receipts, settlement: { kind: 'ack' } })
      const queue = await broker.queues.describe(QUEUE)
      if ('kind' in queue) return false
      isEmpty = queue.places.every(({ backlog, firstHeld }) => backlog === 0 && firstHeld === null)
    }
    const session = await broker.openFetch(buildFetchRequest(DEAD_LETTER_TOPIC))
    const copies = session instanceof FetchSession ? [...(await drainFetchSession(session)).values()].flat() : []
    if (session instanceof FetchSession) session.close()
    for (const job of this.#jobs.values()) {
      const isOver = job.storedAt === Infinity || job.mayBeFinished || this.#mayBePurged(job)
      assertGuarantee(isOver, `B5: ${job.value} left the queue without being processed`)
      const count = copies.filter(({ value }) => value === job.value).length
      assertGuarantee(count <= 1, `B5: ${job.value} has ${count} dead-letter copies`)
      // A copy that has just been committed may not be visible yet.
      if (job.isDead && count === 0) return false
    }
    return true
  }
}
