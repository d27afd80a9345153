// Workload for a queue with limits: ten workers, and an operator who pauses and resumes the queue. It checks these
// invariants, also across failovers and restarts of the coordinator:
//
//   L1  A receive request that is sent after a successful pause gets no record until a resume request is sent, or
//       until a broker's clock reaches the end of the pause.
//   L2  The number of leased records never exceeds `inFlightMax`.
//   L3  The deliveries in any period never exceed `ratePerS` for that period, plus the documented burst.
//   L4  At the end, the settings are intact and the resumed queue delivers its backlog.
//   L5  A pause with an end keeps that time, and then ends by itself.
//
// In some runs, all records have one key, and the same limits are set per key on a fair queue. A rate per key
// counts an isolated job once, however often workers release it, because the job would otherwise starve.

import type { Broker } from '../../../src/core/broker/index.ts'
import { QUEUES_TOPIC } from '../../../src/core/cluster/metadata/index.ts'
import { ProduceSession } from '../../../src/core/data/produce/index.ts'
import type { QueueReceiveRequest, QueueSettlement } from '../../../src/core/services/queues/index.ts'
import { decodeDelivery } from '../../core/services/queues/queue-rig.ts'
import { addRecordsToSession, buildProduceRequest } from '../../support/broker-rig.ts'
import type { SimBrokerClient, SimClientContext } from '../broker/clients.ts'
import { assertGuarantee } from '../broker/ledger.ts'
import type { SimRandom } from '../random.ts'

const TOPIC = 'limited'
const QUEUE = { topic: TOPIC, queue: 'q' }
const SETTINGS = { ratePerS: 5, inFlightMax: 4, leaseMs: 3_000, attemptsMax: 0, backoffMs: [0] }
const FAIR_SETTINGS = {
  ...SETTINGS,
  fair: true,
  ratePerS: null,
  ratePerKeyPerS: SETTINGS.ratePerS,
  inFlightMax: null,
  inFlightPerKeyMax: SETTINGS.inFlightMax,
}
const BURST = 1 + SETTINGS.ratePerS / 10
const WORKER_COUNT = 10
/** Maximum fraction by which a broker clock runs fast. */
const CLOCK_DRIFT_MAX = 0.03
/** Long enough for every lease to expire, even if a failover has just restarted it. */
const FINAL_WAIT_MS = 3 * SETTINGS.leaseMs

/** A coordinator notices within this time that its clock has jumped past the end of a pause. */
const PAUSE_END_DELAY_MS_MAX = 65_000

/** A lease that a worker has received and has not tried to settle. */
interface ObservedLease {
  readonly expiresAt: number
  /** Whether the coordinator may have lost the lease, which is possible only if it has no other replica. */
  mayBeLost(): boolean
}

export class QueueControlClients {
  readonly clients: readonly SimBrokerClient[]
  readonly #random: SimRandom
  readonly #isFair: boolean
  readonly #nowMs: () => number
  /** The time at which the request of each delivered record was sent. */
  readonly #requestTimes: number[] = []
  /** The attempts that a worker received alone and released, and that have not been delivered again. */
  readonly #releasedAlone = new Set<string>()
  readonly #leases = new Set<ObservedLease>()
  /** The time at which a pause succeeded, or infinity if a resume request has been sent since. */
  #pausedAt = Infinity
  /** The wall-clock time at which that pause ends. */
  #pausedUntil: number | undefined
  readonly #mayHaveReached: (wallMs: number) => boolean
  #pauseCount = 0
  #pauseOverdueAt = Infinity
  #isCreated = false
  #count = 0

  constructor(random: SimRandom, nowMs: () => number, mayHaveReached: (wallMs: number) => boolean) {
    this.#mayHaveReached = mayHaveReached
    this.#random = random
    this.#isFair = random.chance(0.4)
    this.#nowMs = nowMs
    const workers = Array.from({ length: WORKER_COUNT }, (): SimBrokerClient => ({ step: (site) => this.#work(site) }))
    this.clients = [{ step: (site) => this.#produce(site) }, { step: (site) => this.#operate(site) }, ...workers]
  }

  async #produce({ broker, ledger }: SimClientContext): Promise<void> {
    ledger.checkedElsewhere.add(TOPIC)
    if (broker.image.topicNamed(TOPIC) === null) {
      await broker.submit({ kind: 'create-topic', name: TOPIC, partitions: 2 })
      return
    }
    const session = await broker.openProduce(buildProduceRequest(TOPIC, { partition: null }))
    if (!(session instanceof ProduceSession)) return
    addRecordsToSession(
      session,
      Array.from({ length: 8 }, () => ({
        value: `limited.${this.#count++}`,
        ...(this.#isFair && { key: 'customer' }),
      })),
    )
    await session.finish()
  }

  async #operate(site: SimClientContext): Promise<void> {
    const { queues } = site.broker
    if (!this.#isCreated) {
      const put = await queues.put({
        ...QUEUE,
        settings: this.#isFair ? FAIR_SETTINGS : SETTINGS,
        deadLetterIfNew: null,
        from: { kind: 'earliest' },
      })
      this.#isCreated = !site.isDead && !('kind' in put)
      return
    }
    if (queues.remoteCoordinator(QUEUE) !== null) return
    const paused = this.#random.chance(0.3)
    const until =
      paused && this.#pauseCount++ % 2 === 1 ? site.broker.nowMs() + this.#random.int(100, 3_000) : undefined
    if (!paused || until !== undefined || this.#pausedUntil !== undefined) this.#pausedAt = Infinity
    this.#pausedUntil = until
    const result = await queues.setPaused(QUEUE, paused, until)
    site.note(`${paused ? 'pause' : 'resume'}: ${'kind' in result ? result.kind : 'done'}`)
    if (site.isDead || 'kind' in result) return
    if (paused) this.#pausedAt = Math.min(this.#pausedAt, this.#nowMs())
    await site.sleep(this.#random.int(500, 3_000))
  }

  async #work(site: SimClientContext): Promise<void> {
    const { broker } = site
    const askedAt = this.#nowMs()
    const delivery = await broker.queues.receive(QUEUE, receiveRequest(broker, this.#random.int(1, 3), 1_000))
    if (site.isDead || delivery.kind !== 'delivery' || delivery.parts.length === 0) return
    const receipts = decodeDelivery(delivery)
    site.note(`received ${receipts.length} limited records`)
    assertGuarantee(
      askedAt <= this.#pausedAt || (this.#pausedUntil !== undefined && this.#mayHaveReached(this.#pausedUntil)),
      `L1: a request at ${askedAt} got records after a pause at ${this.#pausedAt}`,
    )
    const isUnreplicated = broker.image
      .topicNamed(QUEUES_TOPIC)!
      .partitions.some(({ replicas }) => replicas.length === 1)
    const expiresAt = askedAt + SETTINGS.leaseMs * (1 - CLOCK_DRIFT_MAX)
    const leases = receipts.map(() => ({
      expiresAt,
      mayBeLost: () => isUnreplicated && (site.isDead || site.hasBeenFull),
    }))
    for (const lease of leases) this.#leases.add(lease)
    this.#checkInFlight()
    const attempt = `${receipts[0].partition}/${receipts[0].offset}/${receipts[0].attempt}`
    const isRepeatedOffer = delivery.isAlone && this.#releasedAlone.delete(attempt)
    if (!this.#isFair || !isRepeatedOffer) this.#requestTimes.push(...receipts.map(() => askedAt))
    this.#checkRate()
    // Some workers crash and never settle. Quick workers are limited by the rate, and slow ones by `inFlightMax`.
    if (this.#random.chance(0.05)) return
    await site.sleep(this.#random.pick([0, 0, 0, 1_500]))
    for (const lease of leases) this.#leases.delete(lease)
    const nack = { kind: 'nack', delayMs: null, isDead: false, reason: null } as const
    const settlement = this.#random.pick<QueueSettlement>([{ kind: 'ack' }, { kind: 'ack' }, { kind: 'release' }, nack])
    if (delivery.isAlone && settlement.kind === 'release') this.#releasedAlone.add(attempt)
    await broker.queues.settle({ ...QUEUE, receipts, settlement })
  }

  #checkInFlight(): void {
    for (const lease of this.#leases)
      if (lease.expiresAt <= this.#nowMs() || lease.mayBeLost()) this.#leases.delete(lease)
    assertGuarantee(this.#leases.size <= SETTINGS.inFlightMax, `L2: ${this.#leases.size} records are leased`)
  }

  /** Checks every period that ends now. A record is leased between its request and its response. */
  #checkRate(): void {
    for (const [i, since] of this.#requestTimes.sort((a, b) => b - a).entries()) {
      const periodMs = this.#nowMs() - since
      const countMax = BURST + (SETTINGS.ratePerS * periodMs * (1 + CLOCK_DRIFT_MAX)) / 1_000
      assertGuarantee(i + 1 <= countMax, `L3: ${i + 1} records were delivered within ${periodMs} ms`)
    }
  }

  /** Resolves to false while the last pause is about to end by itself. */
  async #hasPauseEnded(broker: Broker): Promise<boolean> {
    const until = this.#pausedUntil
    if (until === undefined || this.#pausedAt === Infinity) return true
    const queue = await broker.queues.describe(QUEUE)
    if ('kind' in queue || !queue.settings.paused) return !('kind' in queue)
    assertGuarantee(queue.settings.pausedUntil === until, `L5: the pause no longer ends at ${until}`)
    // After a clock jump, the end may be hours away.
    if (until > broker.nowMs() + PAUSE_END_DELAY_MS_MAX) return true
    this.#pauseOverdueAt = Math.min(this.#pauseOverdueAt, this.#nowMs() + 2 * PAUSE_END_DELAY_MS_MAX)
    assertGuarantee(this.#nowMs() < this.#pauseOverdueAt, `L5: the pause did not end at ${until}`)
    return false
  }

  /** Checks the final state. Resolves to false if the broker does not coordinate the queue. */
  async finish(broker: Broker): Promise<boolean> {
    if (!this.#isCreated) return true
    if (!(await this.#hasPauseEnded(broker))) return false
    const queue = await broker.queues.setPaused(QUEUE, false)
    if ('kind' in queue) return false
    const ratePerS = queue.settings[this.#isFair ? 'ratePerKeyPerS' : 'ratePerS']
    const inFlightMax = queue.settings[this.#isFair ? 'inFlightPerKeyMax' : 'inFlightMax']
    assertGuarantee(ratePerS === SETTINGS.ratePerS && inFlightMax === SETTINGS.inFlightMax, 'L4: the limits were lost')
    if (queue.places.every(({ backlog, held }) => (backlog ?? 0) + (this.#isFair ? held.ready : 0) === 0)) return true
    const delivery = await broker.queues.receive(QUEUE, receiveRequest(broker, 1, FINAL_WAIT_MS))
    if (delivery.kind !== 'delivery') return false
    assertGuarantee(delivery.parts.length > 0, 'L4: the resumed queue has a backlog but delivers nothing')
    return true
  }
}

function receiveRequest(broker: Broker, recordsMax: number, waitMs: number): QueueReceiveRequest {
  return { recordsMax, bytesMax: 10_000, isDone: false, deadlineMs: broker.monotonicMs() + waitMs, onPark: () => {} }
}
