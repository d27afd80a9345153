// Workload of two queues with `deleteDone`. Jobs complete, die and are discarded, and one queue may be deleted. The
// producer stops early, so that the last progress of the queues meets the faults. It checks these invariants:
//
//   D1  A job is deleted from the topic only after each queue has delivered it.
//   D2  Once no queue needs any job, every replica becomes empty without further requests.

import type { Broker } from '../../../src/core/broker/index.ts'
import { ProduceSession } from '../../../src/core/data/produce/index.ts'
import { RecordFieldSpans } from '../../../src/core/storage/record/index.ts'
import { decodeDelivery } from '../../core/services/queues/queue-rig.ts'
import { buildProduceRequest } from '../../support/broker-rig.ts'
import type { SimBrokerClient, SimClientContext } from '../broker/clients.ts'
import { assertGuarantee } from '../broker/ledger.ts'
import type { SimRandom } from '../random.ts'
import type { ClusterSimulation } from './cluster.ts'
import { readTopic } from './job-result-clients.ts'

export const TOPIC = 'chores'
const DEAD_LETTERS = 'chores.dead'
const SETTINGS = { deleteDone: true, leaseMs: 500, attemptsMax: 2, backoffMs: [0], deadLetter: DEAD_LETTERS }
const QUEUES = ['a', 'b'] as const
type Queue = (typeof QUEUES)[number]
/** Covers an interrupted dead-letter transaction, which blocks the discarding of dead jobs for its full timeout. */
const DRAIN_TIMEOUT_MS = 120_000
/** Covers two rechecks of a topic whose trimming was blocked. */
const TRIM_TIMEOUT_MS = 70_000
const encoder = new TextEncoder()

function hasEmptyReplicas(broker: Broker): boolean {
  const { id, partitions } = broker.image.topicNamed(TOPIC)!
  return partitions.every(({ partition }) => {
    const replica = broker.route(id)?.replica(partition)
    return !replica || replica.startOffset === replica.endOffset
  })
}

export class DeleteDoneClients {
  readonly clients: readonly SimBrokerClient[]
  readonly #cluster: ClusterSimulation
  readonly #random: SimRandom
  readonly #created = new Set<Queue>()
  readonly #produced: string[] = []
  /** The jobs that each queue has delivered. */
  readonly #delivered = { a: new Set<string>(), b: new Set<string>() }
  /** If true, queue `b` has no worker, and is deleted at the end. */
  readonly #abandonsQueue: boolean
  #jobsLeft: number

  constructor(cluster: ClusterSimulation, random: SimRandom) {
    this.#cluster = cluster
    this.#random = random
    this.#abandonsQueue = random.chance(0.3)
    this.#jobsLeft = random.int(2, 40)
    const workers = this.#servedQueues.map((queue) => (site: SimClientContext) => this.#work(site.broker, queue))
    this.clients = [(site: SimClientContext) => this.#produce(site), ...workers, ...workers].map((step) => ({ step }))
  }

  get #servedQueues(): readonly Queue[] {
    return this.#abandonsQueue ? ['a'] : QUEUES
  }

  async #produce({ broker, ledger }: SimClientContext): Promise<void> {
    for (const topic of [TOPIC, DEAD_LETTERS]) ledger.checkedElsewhere.add(topic)
    if (broker.image.topicNamed(TOPIC) === null) {
      await broker.submit({ kind: 'create-topic', name: TOPIC, partitions: 3, config: {} })
      return
    }
    for (const queue of QUEUES.filter((one) => !this.#created.has(one))) {
      const request = { settings: SETTINGS, deadLetterIfNew: null, from: { kind: 'earliest' } } as const
      if ('kind' in (await broker.queues.put({ topic: TOPIC, queue, ...request }))) return
      this.#created.add(queue)
    }
    for (let left = 4; left > 0 && this.#jobsLeft > 0; left--) {
      const name = `chore.${this.#jobsLeft--}`
      const value = encoder.encode(name)
      const session = await broker.openProduce(buildProduceRequest(TOPIC, { timeoutMs: 2_000, mayCreate: () => false }))
      if (!(session instanceof ProduceSession)) return
      session.add(Object.assign(new RecordFieldSpans(), { value, valueEnd: value.length }), value, 0, value.length)
      if ((await session.finish()).refusal === null) this.#produced.push(name)
    }
  }

  async #work(broker: Broker, queue: Queue): Promise<void> {
    const address = { topic: TOPIC, queue }
    const ask = { recordsMax: 8, bytesMax: 1 << 20, isDone: false, onPark: () => {} }
    const delivery = await broker.queues.receive(address, { ...ask, deadlineMs: broker.monotonicMs() + 50 })
    if (delivery.kind !== 'delivery') return
    if (delivery.parts.length === 0) {
      await broker.queues.settleDead(address, 'discard-dead', Infinity)
      return
    }
    const receipts = decodeDelivery(delivery)
    for (const { value } of receipts) this.#delivered[queue].add(value)
    const fate = this.#cluster.isCalm ? 'ack' : this.#random.pick(['ack', 'ack', 'dead', 'crash'])
    if (fate === 'crash') return
    const death = { kind: 'nack', delayMs: null, isDead: true, reason: null } as const
    await broker.queues.settle({ ...address, receipts, settlement: fate === 'ack' ? { kind: 'ack' } : death })
  }

  /** Drains the queues of a cluster without faults, and checks the invariants. */
  check(): void {
    const cluster = this.#cluster
    if (this.#created.size < QUEUES.length) return
    const brokers = (): Broker[] => cluster.ready().map(({ life }) => life!.broker!)
    for (const queue of this.#servedQueues) {
      this.#waitUntil(`queue ${queue} is drained`, DRAIN_TIMEOUT_MS, () =>
        brokers().some((broker) => cluster.finish(this.#drain(broker, queue))),
      )
    }
    // A lease whose response was lost counts as an attempt, so a job can die without reaching a worker.
    const dead = new Set(cluster.finish(readTopic(brokers()[0], DEAD_LETTERS))?.map(({ value }) => value))
    for (const queue of this.#servedQueues) {
      const skipped = this.#produced.filter((job) => !this.#delivered[queue].has(job) && !dead.has(job))
      assertGuarantee(skipped.length === 0, `D1: queue ${queue} never delivered ${skipped.join()}`)
    }
    const readJobs = (): string[] | undefined =>
      cluster.finish(readTopic(brokers()[0], TOPIC))?.map(({ value }) => value)
    if (this.#abandonsQueue) {
      cluster.pass(this.#random.between(0, TRIM_TIMEOUT_MS / 4))
      const stored = readJobs() ?? this.#produced
      const skipped = this.#produced.filter((job) => !stored.includes(job))
      assertGuarantee(skipped.length === 0, `D1: queue b never delivered ${skipped.join()}`)
      this.#waitUntil('queue b is deleted', DRAIN_TIMEOUT_MS, () =>
        brokers().some(
          (broker) => cluster.finish(broker.queues.delete({ topic: TOPIC, queue: 'b' })).kind === 'deleted',
        ),
      )
    }
    this.#waitUntil('the topic is empty', TRIM_TIMEOUT_MS, () => readJobs()?.length === 0)
    this.#waitUntil('every replica is empty', TRIM_TIMEOUT_MS, () => brokers().every(hasEmptyReplicas))
  }

  /** Works on a queue once. Resolves to true if the queue needs no job afterwards. */
  async #drain(broker: Broker, queue: Queue): Promise<boolean> {
    await this.#work(broker, queue)
    const described = await broker.queues.describe({ topic: TOPIC, queue })
    return !('kind' in described) && described.places.every((place) => place.backlog === 0 && place.firstHeld === null)
  }

  #waitUntil(what: string, timeoutMs: number, isDone: () => boolean): void {
    const { world } = this.#cluster
    for (const deadlineMs = world.now + timeoutMs; !isDone(); this.#cluster.pass(500))
      assertGuarantee(world.now < deadlineMs, `D2: timed out after ${timeoutMs} ms waiting until ${what}`)
  }
}
