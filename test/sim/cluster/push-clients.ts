// Workload for a key-ordered queue that pushes to a simulated endpoint. The endpoint delays requests, rejects them, hangs
// and has outages. The workload checks these invariants:
//
//   W1  Every acknowledged record is accepted by the endpoint at least once, or is dead.
//   W2  A record is sent only after every earlier record with its key has been accepted or has become dead.
//   W3  Every request for a record has the same message id, and no other record has that id.
//   W4  A dead record has used all of its attempts.

import type { Broker } from '../../../src/core/broker/index.ts'
import { FetchSession } from '../../../src/core/data/fetch/index.ts'
import type { PushRequest, PushResult, PushSender } from '../../../src/core/foundation/ports/index.ts'
import { ProduceSession } from '../../../src/core/data/produce/index.ts'
import {
  addRecordsToSession,
  buildFetchRequest,
  buildProduceRequest,
  decodeBatchRecords,
  drainFetchSession,
} from '../../support/broker-rig.ts'
import type { SimBrokerClient, SimClientContext } from '../broker/clients.ts'
import { assertGuarantee } from '../broker/ledger.ts'
import type { SimClock } from '../clock.ts'
import type { SimRandom } from '../random.ts'

const TOPIC = 'hooks'
const QUEUE = { topic: TOPIC, queue: 'q' }
const KEY_COUNT = 7
const ATTEMPTS_MAX = 4
const SETTINGS = { order: 'key', attemptsMax: ATTEMPTS_MAX, backoffMs: [50, 400], deadLetter: null } as const
const PUSH = { url: 'http://endpoint/', concurrency: 4, timeoutMs: 1_000, secretIfNew: 'whsec_AAAA' }
const OUTAGE_MS_MAX = 5_000

/** The requests for one record. Times are positions in the sequence of all events at the endpoint. */
interface RequestHistory {
  readonly messageId: string
  readonly firstSentAt: number
  lastSentAt: number
  acceptedAt: number
}

export class PushClients {
  readonly clients: readonly SimBrokerClient[]
  readonly #random: SimRandom
  readonly #nowMs: () => number
  readonly #isCalm: () => boolean
  readonly #acknowledged = new Set<string>()
  /** The request history of each record, by value. */
  readonly #histories = new Map<string, RequestHistory>()
  #violation: string | null = null
  #eventCount = 0
  #outageUntilMs = 0
  #producedCount = 0
  #hasQueue = false

  constructor(random: SimRandom, nowMs: () => number, isCalm: () => boolean) {
    this.#random = random
    this.#nowMs = nowMs
    this.#isCalm = isCalm
    this.clients = [{ step: (site) => this.#produce(site) }]
  }

  /** Returns the sender of one broker process. If the process ends, its requests never complete. */
  senderFor(clock: SimClock): PushSender {
    return {
      check: () => Promise.resolve(null),
      send: (request) => new Promise((resolve) => this.#handle(request, clock, resolve)),
    }
  }

  #handle(
    { batch, offset, messageId, timeoutMs }: PushRequest,
    clock: SimClock,
    respond: (result: PushResult) => void,
  ): void {
    const random = this.#random
    const isFaulty = !this.#isCalm()
    if (isFaulty && random.chance(0.005)) this.#outageUntilMs = this.#nowMs() + random.int(0, OUTAGE_MS_MAX)
    const respondAfter = (ms: number, result: PushResult): void => clock.after(ms, () => respond(result))
    if (isFaulty && this.#nowMs() < this.#outageUntilMs)
      return respondAfter(1, { kind: 'unreachable', reason: 'outage' })
    const { value } = decodeBatchRecords(batch).find((record) => record.offset === offset)!
    const sentAt = ++this.#eventCount
    const history = this.#histories.get(value) ?? {
      messageId,
      firstSentAt: sentAt,
      lastSentAt: 0,
      acceptedAt: Infinity,
    }
    this.#histories.set(value, history)
    history.lastSentAt = sentAt
    if (history.messageId !== messageId)
      this.#violation ??= `W3: ${value} had the ids ${history.messageId} and ${messageId}`
    const delayMs = Math.min(random.exponential(isFaulty && random.chance(0.1) ? 300 : 10), timeoutMs)
    if (isFaulty && random.chance(0.1)) {
      const retryAfterMs = random.chance(0.3) ? random.int(0, 1_000) : null
      return respondAfter(delayMs, { kind: 'response', status: random.pick([302, 400, 429, 500, 503]), retryAfterMs })
    }
    const timeout = { kind: 'no-response', reason: 'timeout' } as const
    if (isFaulty && random.chance(0.06)) return respondAfter(timeoutMs, timeout)
    clock.world.after(delayMs / 2, () => (history.acceptedAt = Math.min(history.acceptedAt, ++this.#eventCount)))
    // The endpoint has accepted the record, but its response may be lost.
    if (isFaulty && random.chance(0.02)) respondAfter(timeoutMs, timeout)
    else respondAfter(delayMs, { kind: 'response', status: 204, retryAfterMs: null })
  }

  async #produce(site: SimClientContext): Promise<void> {
    const { broker, ledger } = site
    ledger.checkedElsewhere.add(TOPIC)
    if (broker.image.topicNamed(TOPIC) === null) {
      await broker.submit({ kind: 'create-topic', name: TOPIC, partitions: 2 })
      return
    }
    if (!this.#hasQueue) {
      const from = { kind: 'earliest' } as const
      const put = await broker.queues.put({ ...QUEUE, settings: SETTINGS, push: PUSH, deadLetterIfNew: null, from })
      this.#hasQueue = !site.isDead && !('kind' in put)
      return
    }
    const session = await broker.openProduce(buildProduceRequest(TOPIC))
    if (!(session instanceof ProduceSession)) return
    const records = Array.from({ length: this.#random.int(1, 4) }, () => {
      return { key: `k${this.#random.int(1, KEY_COUNT)}`, value: `hook.${this.#producedCount++}|` }
    })
    addRecordsToSession(session, records)
    if ((await session.finish()).refusal === null) for (const { value } of records) this.#acknowledged.add(value)
  }

  /** Resolves to true if the broker coordinates the queue and still has records to push. */
  async hasPending(broker: Broker): Promise<boolean> {
    const described = await broker.queues.describe(QUEUE)
    if (!('places' in described)) return false
    return described.places.some(({ held, backlog }) => held.ready + held.leased + held.waiting + (backlog ?? 1) > 0)
  }

  /** Checks the invariants. Resolves to false if the broker does not coordinate the queue or has not finished. */
  async finish(broker: Broker): Promise<boolean> {
    assertGuarantee(this.#violation === null, this.#violation ?? '')
    if (!this.#hasQueue) return true
    if (await this.hasPending(broker)) return false
    const dead = await broker.queues.jobs.peek({ ...QUEUE, state: 'dead', recordsMax: 10_000, bytesMax: 1 << 20 })
    if (!('parts' in dead)) return false
    const session = await broker.openFetch(buildFetchRequest(TOPIC))
    if (!(session instanceof FetchSession)) return false
    const stored = await drainFetchSession(session)
    session.close()
    const deadValues = new Set<string>()
    for (const { held, batches } of dead.parts) {
      for (const { offset, value } of batches.flatMap((batch) => decodeBatchRecords(batch))) {
        const attempts = held.get(offset)?.attempts
        if (attempts === undefined) continue
        assertGuarantee(attempts === ATTEMPTS_MAX, `W4: ${value} is dead after ${attempts} attempts`)
        deadValues.add(value)
      }
    }
    for (const value of this.#acknowledged) {
      const isAccepted = (this.#histories.get(value)?.acceptedAt ?? Infinity) < Infinity
      assertGuarantee(isAccepted || deadValues.has(value), `W1: ${value} was neither accepted nor marked as dead`)
    }
    for (const records of stored.values()) this.#checkKeyOrder(records, deadValues)
    const ids = new Set(Array.from(this.#histories.values(), ({ messageId }) => messageId))
    assertGuarantee(ids.size === this.#histories.size, 'W3: two records were sent with the same message id')
    return true
  }

  #checkKeyOrder(records: readonly { key: string | null; value: string }[], deadValues: ReadonlySet<string>): void {
    const previousByKey = new Map<string | null, { value: string; finishedAt: number }>()
    for (const { key, value } of records) {
      const history = this.#histories.get(value)
      if (history === undefined) continue
      const previous = previousByKey.get(key)
      assertGuarantee(
        previous === undefined || previous.finishedAt < history.firstSentAt,
        `W2: ${value} was sent before ${previous?.value}, which has the same key, was finished`,
      )
      const finishedAt = Math.max(history.lastSentAt, deadValues.has(value) ? 0 : history.acceptedAt)
      previousByKey.set(key, { value, finishedAt })
    }
  }
}
