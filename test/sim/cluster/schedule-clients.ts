// Workload that schedules delayed records through any broker. It checks these invariants:
//
//   S1  No record is delivered before its due time, within the disagreement of the brokers' clocks.
//   S2  A record whose scheduling was acknowledged is delivered once.
//   S3  A rejected, cancelled or replaced record is never delivered.
//   S4  No record is delivered twice, whatever the responses were.

import { limits, type TopicId } from '../../../src/core/foundation/base/index.ts'
import type { Broker } from '../../../src/core/broker/index.ts'
import { FetchSession } from '../../../src/core/data/fetch/index.ts'
import { DelayedProduceSession } from '../../../src/core/services/schedules/index.ts'
import { RecordFieldSpans } from '../../../src/core/storage/record/index.ts'
import {
  buildFetchRequest,
  buildProduceRequest,
  drainFetchSession,
  decodeBatchRecords,
} from '../../support/broker-rig.ts'
import type { SimBrokerClient, SimClientContext } from '../broker/clients.ts'
import { assertGuarantee } from '../broker/ledger.ts'
import type { SimRandom } from '../random.ts'

const TOPIC = 'later'
const PARTITIONS = 2
/** Number of unique tags on every third record. Two such records exceed the tag limit of one batch. */
const TAGS_PER_RECORD = 40
const DELAY_MS_MAX = 6_000
/** Minimum delay of records that are not due during the run and must still be scheduled at its end. */
const LONG_DELAY_MS_MIN = 3_600_000
const LONG_DELAY_MS_MAX = 300 * 24 * 3_600_000
/** A record that is due within this time postpones the replica comparison, which takes less time than this. */
const DUE_SOON_MS = 10_000
/** Error kinds that leave the outcome of a request unknown. */
const UNKNOWN_OUTCOME_KINDS = ['unknown-outcome', 'leader-lost', 'commit-unknown', 'ack-timeout']

/** The expected delivery of a record. It is `maybe` if the outcome of a request is unknown. */
type ExpectedDelivery = 'once' | 'maybe' | 'never'

interface TrackedDelayedRecord {
  readonly value: string
  readonly id: string | null
  readonly topicId: TopicId
  readonly dueMs: number
  fate: ExpectedDelivery
}

const encoder = new TextEncoder()

class Scheduler implements SimBrokerClient {
  readonly #name: string
  readonly #random: SimRandom
  readonly #all: Map<string, TrackedDelayedRecord>
  readonly #nowMs: () => number
  /** The latest record that may still be scheduled under each id. */
  readonly #named = new Map<string, TrackedDelayedRecord>()
  #count = 0

  constructor(name: string, random: SimRandom, all: Map<string, TrackedDelayedRecord>, nowMs: () => number) {
    this.#name = name
    this.#random = random
    this.#all = all
    this.#nowMs = nowMs
  }

  async step(site: SimClientContext): Promise<void> {
    const { broker, ledger } = site
    ledger.checkedElsewhere.add(TOPIC)
    if (broker.image.topicNamed(TOPIC) === null) {
      await broker.submit({ kind: 'create-topic', name: TOPIC, partitions: PARTITIONS })
    } else if (this.#named.size > 0 && this.#random.chance(0.3)) {
      await this.#cancel(site, this.#random.pick([...this.#named.values()]))
    } else {
      await this.#schedule(site)
    }
  }

  async #schedule(site: SimClientContext): Promise<void> {
    const session = await site.broker.schedules.open(buildProduceRequest(TOPIC))
    if (!(session instanceof DelayedProduceSession)) return site.note(`scheduling failed: ${session.kind}`)
    const wanted: TrackedDelayedRecord[] = []
    const earlier: TrackedDelayedRecord[] = []
    for (let left = this.#random.int(1, 6); left > 0; left--) {
      const number = this.#count++
      const [soonMs, laterMs] = [this.#random.int(0, 300), this.#random.int(0, DELAY_MS_MAX)]
      const delayMs = this.#random.pick([0, soonMs, laterMs, this.#random.int(LONG_DELAY_MS_MIN, LONG_DELAY_MS_MAX)])
      const id = this.#random.chance(0.4) ? `${this.#name}.${this.#random.int(0, 5)}` : null
      const value = `${this.#name}.${number}|`
      const record = new RecordFieldSpans()
      record.value = encoder.encode(value)
      record.valueEnd = record.value.length
      // Records with different TTLs are delivered in separate batches.
      if (number % 2 === 0) record.ttlMs = limits.TTL_MS_MAX
      if (number % 3 === 0)
        record.tags = Array.from({ length: TAGS_PER_RECORD }, (_, i) => `${this.#name}${number}.${i}`)
      session.add(record, id, session.nowMs + delayMs, delayMs)
      const known = id === null ? undefined : (wanted.findLast((one) => one.id === id) ?? this.#named.get(id))
      if (known !== undefined) earlier.push(known)
      wanted.push({ value, id, topicId: session.topic.id, dueMs: this.#nowMs() + delayMs, fate: 'maybe' })
    }
    for (const one of wanted) this.#all.set(one.value, one)
    // Until the response arrives, earlier records with the same ids may or may not have been replaced.
    const fates = earlier.map((one) => one.fate)
    for (const one of earlier) if (one.fate === 'once') one.fate = 'maybe'
    const reply = await session.finish()
    site.note(`schedules ${wanted.map(({ value, id }) => `${value}${id ?? ''}`).join(' ')}: ${reply.kind}`)
    if (site.isDead || UNKNOWN_OUTCOME_KINDS.includes(reply.kind)) return
    if (reply.kind !== 'kept-scheduled') {
      for (const one of wanted) one.fate = 'never'
      for (const [i, one] of earlier.entries()) if (!wanted.includes(one)) one.fate = fates[i]
      return
    }
    for (const one of wanted) one.fate = 'once'
    for (const one of earlier) one.fate = 'never'
    for (const one of wanted) if (one.id !== null) this.#named.set(one.id, one)
  }

  async #cancel(site: SimClientContext, wanted: TrackedDelayedRecord): Promise<void> {
    const { fate } = wanted
    if (fate === 'once') wanted.fate = 'maybe'
    const reply = await site.broker.schedules.cancel(wanted.topicId, { id: wanted.id! })
    site.note(`cancels ${wanted.value}${wanted.id!}: ${reply.kind}`)
    if (site.isDead || UNKNOWN_OUTCOME_KINDS.includes(reply.kind)) return
    if (reply.kind === 'cancelled') wanted.fate = 'never'
    else wanted.fate = fate
    if (reply.kind === 'cancelled' || reply.kind === 'scheduled-ended') this.#named.delete(wanted.id!)
  }
}

export class ScheduleClients {
  readonly clients: readonly SimBrokerClient[]
  readonly #all = new Map<string, TrackedDelayedRecord>()
  readonly #nowMs: () => number
  readonly #clockSpreadMs: () => number
  #hasCoordinatorMoved = false

  constructor(random: SimRandom, nowMs: () => number, clockSpreadMs: () => number) {
    this.#nowMs = nowMs
    this.#clockSpreadMs = clockSpreadMs
    const schedulers = ['a', 'b', 'c'].map((name) => new Scheduler(name, random, this.#all, nowMs))
    this.clients = [...schedulers, { step: (site) => this.#look(site) }]
  }

  async #look(site: SimClientContext): Promise<void> {
    const values = await readDeliveredValues(site.broker, TOPIC)
    if (values !== null && !site.isDead) this.#check(values)
  }

  /**
   * Resolves to true if records are due soon or are being delivered. After a clock jump, some records are due only in
   * hours.
   */
  areDueSoon(broker: Broker): Promise<boolean> {
    return areRecordsDueSoon(broker, TOPIC)
  }

  /** Checks the invariants at the end of the run. Resolves to false if the topic or the schedule cannot be read yet. */
  async check(brokers: readonly Broker[]): Promise<boolean> {
    const values = await readDeliveredValues(brokers[0], TOPIC)
    if (values === null) return brokers[0].image.topicNamed(TOPIC) === null
    this.#check(values)
    const there = new Set(values)
    const deliveredCount = there.size
    for (const broker of brokers) {
      const waiting = await readPendingValues(broker, TOPIC, Infinity)
      if (waiting === null) return false
      // Two brokers list the records if the coordinator has moved between the reads. The next check must find only one.
      if (waiting.length > 0 && there.size > deliveredCount) {
        assertGuarantee(!this.#hasCoordinatorMoved, 'S4: two brokers keep listing the scheduled records')
        this.#hasCoordinatorMoved = true
        return false
      }
      for (const value of waiting) {
        assertGuarantee(!there.has(value), `S4: ${value} was delivered, but is still scheduled`)
        there.add(value)
      }
    }
    for (const { value, fate } of this.#all.values()) {
      assertGuarantee(fate !== 'once' || there.has(value), `S2: ${value} was never delivered`)
    }
    return true
  }

  #check(values: readonly string[]): void {
    const nowMs = this.#nowMs()
    const spreadMs = this.#clockSpreadMs()
    const seen = new Set<string>()
    for (const value of values) {
      const wanted = this.#all.get(value)
      assertGuarantee(!seen.has(value), `S4: ${value} was delivered twice`)
      seen.add(value)
      assertGuarantee(
        wanted !== undefined && wanted.fate !== 'never',
        `S3: ${value} was delivered although it was cancelled, rejected or never scheduled`,
      )
      assertGuarantee(
        nowMs >= wanted!.dueMs - 1 - spreadMs,
        `S1: ${value} was delivered at ${nowMs}, but was due at ${wanted!.dueMs}`,
      )
    }
  }
}

export async function areRecordsDueSoon(broker: Broker, topic: string): Promise<boolean> {
  const waiting = await readPendingValues(broker, topic, broker.nowMs() + DUE_SOON_MS)
  return waiting === null || waiting.length > 0 || broker.schedules.dueCount > 0
}

/** Resolves to the values of the records that are due by `untilMs`, or null if the coordinator is unavailable. */
export async function readPendingValues(
  { image, schedules }: Broker,
  name: string,
  untilMs: number,
): Promise<string[] | null> {
  const topic = image.topicNamed(name)
  if (topic === null) return []
  const waiting = await schedules.list(topic.id, untilMs, 10_000)
  if ('kind' in waiting) return waiting.kind === 'not-coordinator' ? [] : null
  return waiting.scheduled.flatMap(({ batch }) => decodeBatchRecords(batch).map(({ value }) => value))
}

export async function readDeliveredValues(broker: Broker, topic: string): Promise<string[] | null> {
  const session = await broker.openFetch(buildFetchRequest(topic))
  if (!(session instanceof FetchSession)) return null
  try {
    return [...(await drainFetchSession(session)).values()].flatMap((records) => records.map(({ value }) => value))
  } catch {
    // A partition currently has no leader.
    return null
  } finally {
    session.close()
  }
}
