// Cuts one broker off from some of the others for over a minute: in both directions, in one direction, or for large
// packets only. Meanwhile, probes write to every partition of a topic and receive from its queue through every broker.
// Failure messages use these labels:
//
//   N1  Writes to a partition resume within 15 seconds, and deliveries within 25, if a majority of its replicas can
//       reach each other and the controller.
//   N2  The leadership of a partition does not flap while the cut lasts.
//   N3  If writes or deliveries stay blocked for a minute, the health report is not ok and names the cause.

import type { Broker } from '../../../src/core/broker/index.ts'
import { type PartitionImage, QUEUES_TOPIC } from '../../../src/core/cluster/metadata/index.ts'
import { HealthMonitor } from '../../../src/core/health/index.ts'
import { ProduceSession } from '../../../src/core/data/produce/index.ts'
import { decodeDelivery } from '../../core/services/queues/queue-rig.ts'
import { addRecordsToSession, buildProduceRequest } from '../../support/broker-rig.ts'
import { SimRandom } from '../random.ts'
import { HEALTHY_HOST } from './blocked-health.ts'
import type { ClusterSimulation } from './cluster.ts'
import { ClusterInvariantError, formatPartitionImage } from './replication-checker.ts'
import type { SimBroker } from './sim-broker.ts'

export interface LastingCut {
  readonly drops: 'all' | 'large'
  readonly direction: 'both' | 'inbound' | 'outbound'
  readonly victim: number
  /** The brokers at the other end of the faulty links. */
  readonly from: readonly number[]
}

export const PROBE_TOPIC = 'probes'
const PROBE_QUEUE = { topic: PROBE_TOPIC, queue: 'q' }
/** Makes a record too large for one packet. */
const PADDING = 'x'.repeat(2_000)
const PROBE_INTERVAL_MS = 500
const PROBE_TIMEOUT_MS = 1_000
/** The gaps include the interval between two probes. */
const WRITE_GAP_MS_MAX = 15_000 + 2 * PROBE_INTERVAL_MS
const DELIVERY_GAP_MS_MAX = 25_000
const BLOCKED_MS = 60_000
const CUT_MS = 65_000
const HEALTH_INTERVAL_MS = 5_000
/** A new controller may fence a leader, after which the partition is claimed and then returns to its preferred leader. */
const LEADER_CHANGES_MAX = 3

/** Repeats one operation through one broker, and records the longest time without a success. */
interface Probe {
  readonly entry: SimBroker
  /** The partition that the probe writes to, or null if it receives from the queue. */
  readonly partition: number | null
  readonly progress: { succeededAtMs: number; gapMs: number }
}

export class LastingCutScenario {
  readonly #cluster: ClusterSimulation
  readonly #random: SimRandom
  #cut: LastingCut | null = null
  #writes = 0

  constructor(cluster: ClusterSimulation) {
    this.#cluster = cluster
    this.#random = new SimRandom(cluster.swarm.seed, 'lasting cut')
  }

  /** Runs a random cut. For half of the seeds, it stays in force during the faults that follow, until `heal`. */
  run(): void {
    this.prepare()
    this.check(this.#drawCut())
    if (this.#random.chance(0.5)) this.heal()
  }

  /** Waits for the full quorum, and creates the topic and the queue. */
  prepare(): void {
    const cluster = this.#cluster
    const { brokers } = cluster
    const broker = brokers[0].life!.broker!
    const voters = [5, 3, 1].find((count) => count <= brokers.length)
    cluster.until('the quorum is complete', 30_000, () => broker.member.voters.length === voters)
    cluster.ledger.ask(PROBE_TOPIC)
    cluster.finish(broker.submit({ kind: 'create-topic', name: PROBE_TOPIC, partitions: brokers.length }))
    const put = {
      ...PROBE_QUEUE,
      settings: { leaseMs: 2_000 },
      deadLetterIfNew: null,
      from: { kind: 'earliest' },
    } as const
    for (let i = 0; !brokers.some(({ life }) => 'places' in this.#putQueue(life!.broker!, put)); i++) {
      if (i === 20) throw new ClusterInvariantError('the queue of the probes was not created')
      cluster.pass(500)
    }
    cluster.until('the probed partitions are in sync', 30_000, () =>
      [...this.#partitions(PROBE_TOPIC), ...this.#partitions(QUEUES_TOPIC)].every(
        ({ isr }) => isr.length === Math.min(3, brokers.length),
      ),
    )
    cluster.pass(5_000)
  }

  #putQueue(broker: Broker, put: Parameters<Broker['queues']['put']>[0]): object {
    this.#cluster.finish(broker.queues.put(put))
    return this.#cluster.finish(broker.queues.describe(PROBE_QUEUE))
  }

  #drawCut(): LastingCut {
    const random = this.#random
    const nodeIds = this.#cluster.brokers.map(({ nodeId }) => nodeId)
    const victim = random.pick(nodeIds)
    const others = nodeIds.filter((nodeId) => nodeId !== victim)
    const butController = others.filter((nodeId) => nodeId !== this.#controller)
    return {
      drops: random.pick(['all', 'large'] as const),
      direction: random.pick(['both', 'inbound', 'outbound'] as const),
      victim,
      from: random.pick([others, butController, butController, [random.pick(others)]]),
    }
  }

  begin(cut: LastingCut): void {
    const { links } = this.#cluster
    this.#cut = cut
    this.#cluster.say(`lasting cut ${JSON.stringify(cut)}`)
    for (const [from, to] of linksOf(cut)) {
      if (cut.drops === 'all') links.cut(from, to)
      else links.dropLargePackets(from, to)
    }
  }

  heal(): void {
    const { links } = this.#cluster
    if (this.#cut?.drops === 'all') for (const [from, to] of linksOf(this.#cut)) links.heal(from, to)
    links.passLargePackets()
    this.#cut = null
  }

  /** Applies the cut, runs the probes and checks the invariants. The cut stays in force. */
  check(cut: LastingCut): void {
    const cluster = this.#cluster
    const { world, brokers } = cluster
    const monitors = brokers.map(({ life }) => new HealthMonitor(life!.broker!, () => HEALTHY_HOST))
    const numbers = this.#partitions(PROBE_TOPIC).map(({ partition }) => partition)
    // Only the coordinator of the queue delivers, so the probes that receive share one record of their progress.
    const deliveries = { succeededAtMs: world.now, gapMs: 0 }
    const probes = brokers.flatMap((entry): Probe[] => [
      ...numbers.map((partition) => ({ entry, partition, progress: { succeededAtMs: world.now, gapMs: 0 } })),
      { entry, partition: null, progress: deliveries },
    ])
    const endMs = world.now + CUT_MS
    this.begin(cut)
    for (const probe of probes) void this.#repeat(probe, endMs)
    const leaders = numbers.map((): number[] => [])
    for (let evaluatedAtMs = 0; world.now < endMs; cluster.pass(100)) {
      for (const { partition, leader } of this.#partitions(PROBE_TOPIC))
        if (leader !== null && leaders[partition].at(-1) !== leader) leaders[partition].push(leader)
      if (world.now - evaluatedAtMs < HEALTH_INTERVAL_MS) continue
      evaluatedAtMs = world.now
      for (const monitor of monitors) cluster.finish(monitor.evaluate())
    }
    const fail = (why: string): never => {
      throw new ClusterInvariantError(`${why}, under the cut ${JSON.stringify(cut)}, controller ${this.#controller}`)
    }
    for (const [partition, seen] of leaders.entries())
      if (seen.length - 1 > LEADER_CHANGES_MAX) fail(`N2: partition ${partition} was led by ${seen.join(', ')}`)
    for (const probe of probes) {
      const { entry, partition, progress } = probe
      const blockedMs = world.now - progress.succeededAtMs
      const gapMs = Math.round(Math.max(progress.gapMs, blockedMs))
      const image = partition === null ? null : this.#partitions(PROBE_TOPIC)[partition]
      const what = `${image === null ? 'deliveries' : `writes to ${formatPartitionImage(image)}`} through broker ${entry.nodeId}`
      if (gapMs > (image === null ? DELIVERY_GAP_MS_MAX : WRITE_GAP_MS_MAX) && this.#mustResume(cut, entry, image))
        fail(`N1: ${what} stopped for ${gapMs} ms`)
      if (blockedMs < BLOCKED_MS) continue
      const { own, cluster: shared } = cluster.finish(monitors[brokers.indexOf(entry)].evaluate())
      const namesCause = [...own, ...shared].some(
        ({ code, subject }) =>
          code === 'no-controller' ||
          ((code === 'peer-down' || code === 'broker-down') && [cut.victim, ...cut.from].includes(subject.broker!)),
      )
      if (!namesCause) fail(`N3: ${what} are blocked, but it reports [${[...own, ...shared].map(({ code }) => code)}]`)
    }
  }

  /** Whether N1 applies to a probe. `image` is its partition, or null if it receives from the queue. */
  #mustResume(cut: LastingCut, { nodeId: entry }: SimBroker, image: PartitionImage | null): boolean {
    const areLinked = (a: number, b: number): boolean =>
      !(a === cut.victim && cut.from.includes(b)) && !(b === cut.victim && cut.from.includes(a))
    const controller = this.#controller
    // A broker at either end of a faulty link may be unable to forward to a leader that works.
    const isIsolated = cut.from.length === this.#cluster.brokers.length - 1
    if (controller === null || entry === cut.victim || (cut.from.includes(entry) && !isIsolated)) return false
    const needed = image === null ? [...this.#partitions(PROBE_TOPIC), ...this.#partitions(QUEUES_TOPIC)] : [image]
    return needed.every(({ replicas }) => {
      const live = replicas.filter((nodeId) => areLinked(nodeId, controller))
      return live.some((a) => live.some((b) => a !== b && areLinked(a, b)))
    })
  }

  async #repeat(probe: Probe, endMs: number): Promise<void> {
    const cluster = this.#cluster
    const { world } = cluster
    const attempt = async (broker: Broker): Promise<void> => {
      const isDone = await (probe.partition === null ? receive(broker) : this.write(broker, probe.partition))
      if (!isDone) return
      const { progress } = probe
      progress.gapMs = Math.max(progress.gapMs, world.now - progress.succeededAtMs)
      progress.succeededAtMs = world.now
    }
    for (; world.now < endMs; await cluster.sleep(PROBE_INTERVAL_MS)) {
      const life = probe.entry.life!
      life.clock.turn(() => {
        attempt(life.broker!).catch((error: unknown) => life.hasEnded || cluster.fail(String(error)))
      })
    }
  }

  /** Writes one record with `acks=all`, and enters it in the ledger. Resolves to true if it was acknowledged. */
  async write(broker: Broker, partition: number, timeoutMs = PROBE_TIMEOUT_MS): Promise<boolean> {
    const { ledger } = this.#cluster
    const records = [{ value: `probe.${this.#writes++}|${PADDING}` }]
    const entries = ledger.request(PROBE_TOPIC, records)
    const session = await broker.openProduce(buildProduceRequest(PROBE_TOPIC, { partition, timeoutMs }))
    if (!(session instanceof ProduceSession)) return false
    addRecordsToSession(session, records)
    const outcome = await session.finish()
    if (outcome.refusal === null) ledger.kept(entries, outcome.topic, outcome.partitions)
    return outcome.refusal === null
  }

  /** The controller according to a majority of the brokers. */
  get #controller(): number | null {
    const { brokers } = this.#cluster
    const known = brokers.map(({ life }) => life!.broker!.member.controller)
    return (
      known.find((one) => one !== null && 2 * known.filter((other) => other === one).length >= known.length) ?? null
    )
  }

  #partitions(topic: string): readonly PartitionImage[] {
    return this.#cluster.image!.topicNamed(topic)!.partitions
  }
}

function linksOf({ direction, victim, from }: LastingCut): (readonly [from: number, to: number])[] {
  return from.flatMap((other) => [
    ...(direction === 'outbound' ? [] : [[other, victim] as const]),
    ...(direction === 'inbound' ? [] : [[victim, other] as const]),
  ])
}

/** Receives one record and acknowledges it. Resolves to true if a record was delivered. */
export async function receive(broker: Broker): Promise<boolean> {
  const ask = { recordsMax: 1, bytesMax: 10_000, isDone: false, deadlineMs: broker.monotonicMs(), onPark: () => {} }
  const delivery = await broker.queues.receive(PROBE_QUEUE, ask)
  const receipts = delivery.kind === 'delivery' ? decodeDelivery(delivery) : []
  if (receipts.length > 0) void broker.queues.settle({ ...PROBE_QUEUE, receipts, settlement: { kind: 'ack' } })
  return receipts.length > 0
}
