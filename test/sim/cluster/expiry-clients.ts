// Queue workload whose records expire before they can be received. It checks these invariants:
//
//   E1  Every acknowledged record is in the dead-letter topic, unless it was received before it expired.
//   E2  No record is dead-lettered twice, or both received and dead-lettered.

import type { Broker } from '../../../src/core/broker/index.ts'
import { FetchSession } from '../../../src/core/data/fetch/index.ts'
import { ProduceSession } from '../../../src/core/data/produce/index.ts'
import {
  addRecordsToSession,
  buildFetchRequest,
  buildProduceRequest,
  drainFetchSession,
} from '../../support/broker-rig.ts'
import { decodeDelivery } from '../../core/services/queues/queue-rig.ts'
import type { SimBrokerClient, SimClientContext } from '../broker/clients.ts'
import { assertGuarantee } from '../broker/ledger.ts'
import type { SimRandom } from '../random.ts'

const TOPIC = 'stale'
const DEAD_LETTER_TOPIC = 'stale.dead'
const QUEUE = { topic: TOPIC, queue: 'q' }
const SETTINGS = { deadLetterExpired: true, deadLetter: DEAD_LETTER_TOPIC, attemptsMax: 0, backoffMs: [0] }
const TTL_MS = 1
/**
 * Maximum number of 100 ms polls without progress. Dead letters are copied in transactions, and an interrupted
 * transaction blocks progress for its full timeout, possibly twice.
 */
const IDLE_POLLS_MAX = 600
const IGNORE_PARK = (): void => {}

export class QueueExpiryClients {
  readonly clients: readonly SimBrokerClient[]
  readonly #random: SimRandom
  /** Values of the acknowledged records. */
  readonly #kept = new Set<string>()
  readonly #received = new Set<string>()
  /** Number of receive calls with an unknown outcome. Each may have consumed one record. */
  #unheard = 0
  #count = 0
  #isMade = false

  constructor(random: SimRandom) {
    this.#random = random
    this.clients = [{ step: (site) => this.#give(site) }, { step: (site) => this.#receive(site) }]
  }

  async #give(site: SimClientContext): Promise<void> {
    const { broker, ledger } = site
    for (const topic of [TOPIC, DEAD_LETTER_TOPIC]) ledger.checkedElsewhere.add(topic)
    if (broker.image.topicNamed(TOPIC) === null) {
      await broker.submit({ kind: 'create-topic', name: TOPIC, partitions: 1 })
      return
    }
    if (!this.#isMade) {
      const from = { kind: 'earliest' } as const
      const put = await broker.queues.put({ ...QUEUE, settings: SETTINGS, deadLetterIfNew: null, from })
      this.#isMade = !site.isDead && !('kind' in put)
      return
    }
    const session = await broker.openProduce(buildProduceRequest(TOPIC, { ttlMs: TTL_MS }))
    if (!(session instanceof ProduceSession)) return
    const values = Array.from({ length: this.#random.int(1, 100) }, () => `stale.${this.#count++}|`)
    addRecordsToSession(session, values)
    if ((await session.finish()).refusal === null) for (const value of values) this.#kept.add(value)
  }

  async #receive(site: SimClientContext): Promise<void> {
    this.#unheard++
    const isHeard = await this.#take(site.broker)
    if (isHeard && !site.isDead) this.#unheard--
  }

  /** Receives at most one record and acknowledges it on delivery. Returns false if the request fails. */
  async #take(broker: Broker): Promise<boolean> {
    const deadlineMs = broker.monotonicMs() + 100
    const ask = { recordsMax: 1, bytesMax: 10_000, isDone: true, deadlineMs, onPark: IGNORE_PARK }
    const delivery = await broker.queues.receive(QUEUE, ask)
    if (delivery.kind !== 'delivery') return false
    for (const { value } of decodeDelivery(delivery)) this.#received.add(value)
    return true
  }

  /** Drains the queue and checks the invariants. Resolves to false if the broker does not coordinate the queue. */
  async finish(broker: Broker): Promise<boolean> {
    if (this.#kept.size === 0) return true
    let least = Infinity
    for (let looks = IDLE_POLLS_MAX; ; looks--) {
      const described = await broker.queues.describe(QUEUE)
      if (!('places' in described)) return false
      await this.#take(broker)
      const dead = await this.#dead(broker)
      const there = new Set(dead)
      const twice = dead.find((value, at) => dead.indexOf(value) < at)
      assertGuarantee(twice === undefined, `E2: ${twice} was dead-lettered twice`)
      assertGuarantee(this.#received.isDisjointFrom(there), 'E2: a record that was delivered was also dead-lettered')
      const missing = [...this.#kept].filter((value) => !there.has(value) && !this.#received.has(value))
      if (missing.length <= this.#unheard) return true
      // If a clock was ahead, many records may not have expired yet and are delivered one by one. Progress resets the
      // poll limit.
      if (missing.length < least) looks = IDLE_POLLS_MAX
      least = Math.min(least, missing.length)
      assertGuarantee(
        looks > 0,
        `E1: ${missing.length} records were neither delivered nor dead-lettered, starting with ${missing[0]}`,
      )
    }
  }

  async #dead(broker: Broker): Promise<string[]> {
    const session = await broker.openFetch(buildFetchRequest(DEAD_LETTER_TOPIC))
    if (!(session instanceof FetchSession)) return []
    const read = await drainFetchSession(session)
    session.close()
    return [...read.values()].flatMap((records) => records.map(({ value }) => value))
  }
}
