// Queue workload that sends requests through any broker. It checks these invariants:
//
//   Q1  A record is not redelivered before its lease expires or is settled.
//   Q2  A record is never delivered after its acknowledgement has succeeded.
//   Q3  The attempt number rises with each delivery, except after a release or a postponement. It never exceeds
//       `attemptsMax` or the number of deliveries that were not postponed.
//       An unreplicated coordinator may lose the latest attempts if it is killed.
//   Q4  At the end, every record is acknowledged or dead.
//   Q5  The dead-letter topic contains exactly one copy of each dead record, and no other records.
//   Q6  A receipt cannot settle a record that has since been redelivered.
//   Q7  In a key-ordered queue, a record is delivered only if all earlier ones with its key are acknowledged or dead.
//   Q8  The attempt history shows a `nack` at most once for each record, and only for the deliveries that it named.
//   Q9  At the end, a lookup reports every record that is not dead as completed.

import { limits } from '../../../src/core/foundation/base/index.ts'
import type { AttemptEntry } from '../../../src/core/services/attempts/index.ts'
import type { Broker } from '../../../src/core/broker/index.ts'
import { QUEUES_TOPIC } from '../../../src/core/cluster/metadata/index.ts'
import type { QueueSettlement } from '../../../src/core/services/queues/index.ts'
import { FetchSession } from '../../../src/core/data/fetch/index.ts'
import { ProduceSession } from '../../../src/core/data/produce/index.ts'
import {
  addRecordsToSession,
  buildFetchRequest,
  buildProduceRequest,
  type DecodedTestRecord,
  drainFetchSession,
  decodeBatchRecords,
} from '../../support/broker-rig.ts'
import { decodeDelivery, type ReceivedQueueRecord } from '../../core/services/queues/queue-rig.ts'
import type { SimBrokerClient, SimClientContext } from '../broker/clients.ts'
import { assertGuarantee } from '../broker/ledger.ts'
import type { SimRandom } from '../random.ts'

const TOPIC = 'jobs'
const DEAD_LETTER_TOPIC = 'dead'
const JOB_QUEUE = { topic: TOPIC, queue: 'q' }
const PARTITIONS = 2
const ATTEMPTS_MAX = 4
const LEASE_MS = 3_000
/** Maximum fraction by which a broker clock runs fast. */
const CLOCK_DRIFT_MAX = 0.03
const IGNORE_PARK = (): void => {}
const KEY_COUNT = 3
/** A call has a time limit, and with key order each round trip finishes only `KEY_COUNT` jobs of a backlog of any size. */
const JOBS_PER_FINISH = 1_000
/** The final check looks up every job within the same limit, and each lookup can take a round trip. */
const LOOKUPS_AT_ONCE = 8
/** Maximum time that an unreplicated coordinator needs to persist a lease, even on a slow disk. */
const LEASE_PERSIST_MS_MAX = 1_000

/** Derives the key of a job from its value. Jobs share a small number of keys. */
function keyOf(value: string): string {
  return `k${Number.parseInt(value.slice('job.'.length), 10) % KEY_COUNT}`
}

/** The delivery state of one record, as observed by the receivers. */
interface ObservedDeliveryState {
  /** A full disk loses all leases that it has not stored, which can be several attempts. */
  firstForgettableAttempt: number
  attempt: number
  /** The record must not be redelivered before this time. */
  leasedUntil: number
  /** True if the coordinator may lose the last delivery when it restarts. */
  isForgettable: boolean
  /** True if a receiver may have released the record, in which case the last attempt does not count. */
  isReleased: boolean
  ackedAt: number
  /** Number of deliveries that receivers have observed. */
  count: number
  /** True if a receiver has tried to acknowledge or dead-letter the record, whatever the response. */
  mayBeDone: boolean
  /** The record key, or null if the queue is not ordered by key. */
  readonly key: string | null
}

/** Tracks the deliveries to all receivers and checks them against the invariants. */
class DeliveryChecker {
  readonly nowMs: () => number
  readonly isOrdered: boolean
  /** Number of receive calls with an unknown outcome. Each may have leased records. */
  unheard = 0
  readonly #told = new Map<string, ObservedDeliveryState>()
  /** The deliveries that each `nack` named. The `detail` of a `nack` is its index. */
  readonly #nacks: string[][] = []

  constructor(isOrdered: boolean, nowMs: () => number) {
    this.isOrdered = isOrdered
    this.nowMs = nowMs
  }

  mayBeDone(partition: number, offset: number): boolean {
    return this.#told.get(`${partition}/${offset}`)?.mayBeDone === true
  }

  /**
   * Allows the delivery to be lost until `written` resolves, which happens only if the coordinator survives long
   * enough.
   */
  mayBeForgotten({ partition, offset }: ReceivedQueueRecord, written: Promise<void>): void {
    const told = this.#told.get(`${partition}/${offset}`)!
    told.isForgettable = true
    void written.then(() => (told.isForgettable = false))
  }

  #isFinished({ mayBeDone, count }: ObservedDeliveryState): boolean {
    return mayBeDone || count + this.unheard >= ATTEMPTS_MAX
  }

  #checkOrder(received: ReceivedQueueRecord, key: string, now: number): void {
    for (const [place, told] of this.#told) {
      if (told.key !== key) continue
      const [partition, offset] = place.split('/').map(Number)
      const isOther = partition !== received.partition || offset !== received.offset
      const where = `${received.partition}/${received.offset} was delivered at ${now}`
      if (isOther && !told.isForgettable)
        assertGuarantee(
          told.leasedUntil <= now,
          `Q7: ${where}, but ${place} has the same key and is leased until ${told.leasedUntil}`,
        )
      const isBefore = partition === received.partition && offset < received.offset
      if (isBefore)
        assertGuarantee(this.#isFinished(told), `Q7: ${where}, before ${place} with the same key was completed`)
    }
  }

  note(received: ReceivedQueueRecord, askedAt: number): void {
    const { partition, offset, attempt, value } = received
    const place = `${partition}/${offset}`
    const key = this.isOrdered ? keyOf(value) : null
    const told = this.#told.get(place) ?? {
      attempt: 0,
      firstForgettableAttempt: 0,
      leasedUntil: 0,
      isForgettable: false,
      isReleased: false,
      ackedAt: Infinity,
      count: 0,
      mayBeDone: false,
      key,
    }
    const now = this.nowMs()
    if (key !== null) this.#checkOrder(received, key, now)
    const count = told.count + 1
    assertGuarantee(
      attempt <= count + this.unheard,
      `Q3: ${place} was delivered as attempt ${attempt} after ${told.count} deliveries`,
    )
    assertGuarantee(
      told.ackedAt >= askedAt,
      `Q2: ${place} was acknowledged at ${told.ackedAt} and redelivered at ${now}`,
    )
    assertGuarantee(
      told.isForgettable || told.leasedUntil <= now,
      `Q1: ${place} was delivered at ${now}, but is leased until ${told.leasedUntil}`,
    )
    const lowest = told.isForgettable ? told.firstForgettableAttempt : told.isReleased ? told.attempt : told.attempt + 1
    assertGuarantee(
      attempt >= lowest && attempt <= ATTEMPTS_MAX,
      `Q3: ${place} was delivered as attempt ${attempt} after attempt ${told.attempt}`,
    )
    const leasedUntil = askedAt + LEASE_MS * (1 - CLOCK_DRIFT_MAX)
    const firstForgettableAttempt = told.isForgettable ? told.firstForgettableAttempt : attempt
    this.#told.set(place, {
      ...told,
      attempt,
      firstForgettableAttempt,
      leasedUntil,
      isForgettable: false,
      isReleased: false,
      count,
    })
  }

  /**
   * Returns true if the record has been redelivered, so that this receipt must be rejected. Records that may already be
   * finished are exempt, because acknowledging them again is harmless. So are records whose redelivery the coordinator
   * may have lost, because it then accepts a late acknowledgement of the previous delivery.
   */
  isLapsed({ partition, offset, attempt }: ReceivedQueueRecord, { kind }: QueueSettlement): boolean {
    const told = this.#told.get(`${partition}/${offset}`)!
    return told.attempt > attempt && !told.mayBeDone && !(kind === 'ack' && told.isForgettable)
  }

  /** Returns the `detail` for a `nack` of these records. */
  detailOfNack(records: readonly ReceivedQueueRecord[]): string {
    return String(
      this.#nacks.push(records.map(({ partition, offset, attempt }) => `${partition}/${offset}/${attempt}`)) - 1,
    )
  }

  checkHistory(entries: readonly AttemptEntry[]): void {
    const seen = new Set<string>()
    for (const { partition, offset, attempt, detail } of entries) {
      if (detail === undefined) continue
      const delivery = `${partition}/${offset}/${attempt}`
      const shown = `nack ${detail} for ${delivery}`
      assertGuarantee(
        this.#nacks[Number(detail)].includes(delivery) && !seen.has(shown),
        `Q8: the history shows ${shown}`,
      )
      seen.add(shown)
    }
  }

  /** Registers a settle request before it is sent, because it may take effect even if the response is lost. */
  settling({ partition, offset }: ReceivedQueueRecord, settlement: QueueSettlement): void {
    const { kind } = settlement
    const told = this.#told.get(`${partition}/${offset}`)!
    if (kind === 'extend') return
    told.mayBeDone ||= kind === 'ack' || (kind === 'nack' && settlement.isDead)
    told.leasedUntil = 0
    told.isReleased ||= kind === 'release' || kind === 'postpone'
  }

  settled({ partition, offset }: ReceivedQueueRecord, { kind }: QueueSettlement, askedAt: number): void {
    const told = this.#told.get(`${partition}/${offset}`)!
    if (kind === 'postpone') told.count--
    if (kind === 'ack') told.ackedAt = Math.min(told.ackedAt, this.nowMs())
    if (kind === 'extend') told.leasedUntil = Math.max(told.leasedUntil, askedAt + LEASE_MS * (1 - CLOCK_DRIFT_MAX))
  }
}

/** Creates the topic and the queue, and then produces jobs. */
class JobProducer implements SimBrokerClient {
  readonly #random: SimRandom
  readonly #isOrdered: boolean
  #count = 0
  #isMade = false

  constructor(random: SimRandom, isOrdered: boolean) {
    this.#random = random
    this.#isOrdered = isOrdered
  }

  async step(site: SimClientContext): Promise<void> {
    const { broker, ledger } = site
    ledger.checkedElsewhere.add(DEAD_LETTER_TOPIC)
    if (broker.image.topicNamed(TOPIC) === null) {
      ledger.ask(TOPIC)
      await broker.submit({ kind: 'create-topic', name: TOPIC, partitions: PARTITIONS })
      return
    }
    const order = this.#isOrdered ? 'key' : 'none'
    const settings = { attemptsMax: ATTEMPTS_MAX, leaseMs: LEASE_MS, backoffMs: [0, 500], order } as const
    if (!this.#isMade || this.#random.chance(0.1)) {
      const put = await broker.queues.put({
        ...JOB_QUEUE,
        settings,
        deadLetterIfNew: DEAD_LETTER_TOPIC,
        from: { kind: 'earliest' },
      })
      this.#isMade ||= !site.isDead && !('kind' in put)
      site.note(`queue put: ${'kind' in put ? put.kind : 'done'}`)
    }
    const records = Array.from({ length: this.#random.int(1, 5) }, () => {
      const value = `job.${this.#count++}|`
      return this.#isOrdered ? { value, key: keyOf(value) } : { value }
    })
    const entries = ledger.request(TOPIC, records)
    const session = await broker.openProduce(buildProduceRequest(TOPIC, { partition: null }))
    if (!(session instanceof ProduceSession)) return
    addRecordsToSession(session, records)
    const outcome = await session.finish()
    if (outcome.refusal === null) ledger.kept(entries, outcome.topic, outcome.partitions)
  }
}

class Receiver implements SimBrokerClient {
  #reserveCount = 0
  readonly #random: SimRandom
  readonly #deliveries: DeliveryChecker
  #inHand: ReceivedQueueRecord[] = []

  constructor(random: SimRandom, deliveries: DeliveryChecker) {
    this.#random = random
    this.#deliveries = deliveries
  }

  async step(site: SimClientContext): Promise<void> {
    // Some receivers exceed their lease and still try to settle.
    if (this.#inHand.length > 0 && this.#random.chance(0.1)) await site.sleep(LEASE_MS * 1.5)
    for (let acts = 4; acts > 0 && !site.isDead; acts--) {
      if (this.#inHand.length === 0 || this.#random.chance(0.3)) await this.#receive(site)
      else await this.#settle(site)
    }
  }

  /** If the budgets are scaled down, some receivers lack memory, and some answer late, like those of other brokers. */
  #reserve(site: SimClientContext): boolean | Promise<boolean> {
    if (limits.TRANSFER_ALLOWANCE_BYTES > 0) return true
    const hasMemory = ++this.#reserveCount % 5 !== 0
    return this.#reserveCount % 2 === 0 ? hasMemory : site.sleep(3).then(() => hasMemory)
  }

  async #receive(site: SimClientContext): Promise<void> {
    const { broker } = site
    const askedAt = this.#deliveries.nowMs()
    const deadlineMs = broker.monotonicMs() + this.#random.pick([0, 20, 200])
    const ask = { recordsMax: this.#random.int(1, 6), bytesMax: 10_000, isDone: false, deadlineMs, onPark: IGNORE_PARK }
    this.#deliveries.unheard++
    const delivery = await broker.queues.receive(JOB_QUEUE, { ...ask, reserve: () => this.#reserve(site) })
    if (site.isDead) return
    // A request that was rejected immediately cannot have leased any record.
    if (delivery.kind === 'delivery' || this.#deliveries.nowMs() === askedAt) this.#deliveries.unheard--
    if (delivery.kind !== 'delivery') return site.note(`receive failed: ${delivery.kind}`)
    const isAlone = broker.image.topicNamed(QUEUES_TOPIC)?.partitions.some(({ replicas }) => replicas.length === 1)
    for (const received of decodeDelivery(delivery)) {
      site.note(`received ${received.partition}/${received.offset}, attempt ${received.attempt}`)
      this.#deliveries.note(received, askedAt)
      if (isAlone) this.#deliveries.mayBeForgotten(received, waitForLeasePersisted(site))
      this.#inHand.push(received)
    }
  }

  async #settle(site: SimClientContext): Promise<void> {
    const picked = this.#random.pick<QueueSettlement>([
      { kind: 'ack' },
      { kind: 'ack' },
      { kind: 'nack', delayMs: null, isDead: false, reason: 'no' },
      { kind: 'nack', delayMs: null, isDead: true, reason: 'never' },
      { kind: 'release' },
      { kind: 'postpone', delayMs: 300 },
      { kind: 'extend', leaseMs: LEASE_MS },
    ])
    const receipts = this.#inHand
    const settlement = picked.kind === 'nack' ? { ...picked, detail: this.#deliveries.detailOfNack(receipts) } : picked
    if (settlement.kind !== 'extend') this.#inHand = []
    const askedAt = this.#deliveries.nowMs()
    const lapsed = receipts.map((receipt) => this.#deliveries.isLapsed(receipt, settlement))
    for (const receipt of receipts) this.#deliveries.settling(receipt, settlement)
    const done = await site.broker.queues.settle({ ...JOB_QUEUE, receipts, settlement })
    site.note(`${settlement.kind} of ${receipts.length}: ${'kind' in done ? done.kind : `${done.lost.length} lost`}`)
    if (site.isDead || 'kind' in done) return
    for (const [i, receipt] of receipts.entries()) {
      const { partition, offset, attempt } = receipt
      const isLost = done.lost.includes(i)
      assertGuarantee(
        isLost || !lapsed[i],
        `Q6: ${settlement.kind} of ${partition}/${offset} was accepted for attempt ${attempt}, which had already failed`,
      )
      if (!isLost) this.#deliveries.settled(receipt, settlement, askedAt)
    }
    this.#inHand = this.#inHand.filter((_, i) => !done.lost.includes(i))
    if (settlement.kind !== 'nack' || !this.#random.chance(0.3)) return
    const history = await site.broker.queues.attempts.list(JOB_QUEUE, { before: [], limit: 200 })
    site.note(`history: ${'kind' in history ? history.kind : history.entries.length}`)
    if (!site.isDead && !('kind' in history)) this.#deliveries.checkHistory(history.entries)
  }
}

/** Resolves when an unreplicated coordinator has persisted a lease granted now. Never resolves if its disk is full. */
async function waitForLeasePersisted(site: SimClientContext): Promise<void> {
  const wasFull = site.broker.status.disk.isLow
  await site.sleep(LEASE_PERSIST_MS_MAX)
  if (wasFull || site.broker.status.disk.isLow) await new Promise(() => {})
}

export class QueueClients {
  readonly clients: readonly SimBrokerClient[]
  readonly #deliveries: DeliveryChecker

  constructor(random: SimRandom, isOrdered: boolean, nowMs: () => number) {
    this.#deliveries = new DeliveryChecker(isOrdered, nowMs)
    const receivers = [1, 2, 3, 4].map(() => new Receiver(random, this.#deliveries))
    this.clients = [new JobProducer(random, isOrdered), ...receivers]
  }

  /**
   * Drains the queue and checks the final state. Resolves to false if the broker does not coordinate the queue, or if
   * jobs are left after `JOBS_PER_FINISH` have gone.
   */
  async finish(broker: Broker): Promise<boolean> {
    for (let leftAtStart: number | undefined; ;) {
      const described = await broker.queues.describe(JOB_QUEUE)
      if (!('places' in described)) return described.kind === 'unknown-queue' || described.kind === 'unreadable'
      const left = described.places.reduce((sum, { held: { ready, leased, waiting }, backlog }) => {
        return sum + ready + leased + waiting + (backlog ?? 1)
      }, 0)
      if (left === 0) break
      leftAtStart ??= left
      if (left <= leftAtStart - JOBS_PER_FINISH) return false
      const askedAt = this.#deliveries.nowMs()
      const deadlineMs = broker.monotonicMs() + 1_000
      const ask = { recordsMax: 1_000, bytesMax: 1 << 20, isDone: false, deadlineMs, onPark: IGNORE_PARK }
      const delivery = await broker.queues.receive(JOB_QUEUE, ask)
      const receipts = delivery.kind === 'delivery' ? decodeDelivery(delivery) : []
      for (const received of receipts) {
        this.#deliveries.note(received, askedAt)
        this.#deliveries.settling(received, { kind: 'ack' })
      }
      await broker.queues.settle({ ...JOB_QUEUE, receipts, settlement: { kind: 'ack' } })
    }
    await this.#check(broker)
    return true
  }

  async #check(broker: Broker): Promise<void> {
    const seen = await broker.queues.jobs.peek({ ...JOB_QUEUE, state: 'dead', recordsMax: 1_000, bytesMax: 1 << 20 })
    assertGuarantee('parts' in seen, 'the dead records cannot be listed')
    const dead = new Set(
      seen.parts.flatMap(({ partition, held }) => [...held.keys()].map((at) => `${partition}/${at}`)),
    )
    const letters = seen.parts.flatMap(({ held, batches }) =>
      batches.flatMap((batch) => decodeBatchRecords(batch).filter(({ offset }) => held.has(offset))),
    )
    await this.#checkLetters(broker, letters.map(({ value }) => value).toSorted())
    const described = await broker.queues.describe(JOB_QUEUE)
    const checkJob = async (partition: number, offset: number): Promise<void> => {
      const isOver = this.#deliveries.mayBeDone(partition, offset) || dead.has(`${partition}/${offset}`)
      assertGuarantee(isOver, `Q4: ${partition}/${offset} left the queue without being processed`)
      const found = await broker.queues.jobs.findAt(JOB_QUEUE, { partition, offset })
      const { state, ending } = ('job' in found && found.job) || {}
      // Corruption can hide records.
      if (state === undefined) return
      assertGuarantee(
        (ending?.cause ?? state) === (dead.has(`${partition}/${offset}`) ? 'dead' : 'completed'),
        `Q9: ${partition}/${offset} reads ${JSON.stringify(ending ?? state)}`,
      )
    }
    for (const { partition, nextOffset } of 'places' in described ? described.places : [])
      for (let from = 0; from < nextOffset; from += LOOKUPS_AT_ONCE) {
        const length = Math.min(LOOKUPS_AT_ONCE, nextOffset - from)
        await Promise.all(Array.from({ length }, (_, i) => checkJob(partition, from + i)))
      }
  }

  /** Checks Q5. Polls the dead-letter topic, because copies may still be in flight. */
  async #checkLetters(broker: Broker, expected: readonly string[]): Promise<void> {
    for (let looks = 30; expected.length > 0; looks--) {
      const session = await broker.openFetch(buildFetchRequest(DEAD_LETTER_TOPIC))
      const read =
        session instanceof FetchSession ? await drainFetchSession(session) : new Map<number, DecodedTestRecord[]>()
      if (session instanceof FetchSession) session.close()
      const found = [...read.values()].flatMap((records) => records.map(({ value }) => value)).toSorted()
      assertGuarantee(new Set(found).size === found.length, `Q5: dead-lettered twice: ${found.join(' ')}`)
      if (found.join(' ') === expected.join(' ')) return
      assertGuarantee(
        looks > 0,
        `Q5: the dead-letter topic contains ${found.join(' ')}, but the dead records are ${expected.join(' ')}`,
      )
      const deadlineMs = broker.monotonicMs() + 1_000
      await broker.queues.receive(JOB_QUEUE, {
        recordsMax: 1,
        bytesMax: 1,
        isDone: false,
        deadlineMs,
        onPark: IGNORE_PARK,
      })
    }
  }
}
