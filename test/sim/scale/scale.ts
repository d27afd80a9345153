// Runs a large cluster without clients or random faults, and counts what each common event costs. All times are
// virtual, and computation takes no virtual time, so they show only timeouts, syncs and network delays.

import { drainMicrotasks } from 'bun:jsc'
import type { ClusterImage, PartitionImage } from '../../../src/core/cluster/metadata/index.ts'
import { SimPeerNetwork } from '../cluster/links.ts'
import { SimRandom } from '../random.ts'
import { SimWorld } from '../world.ts'
import { CompleteBroker, type ControlPlane, MetadataBroker, type ScaleBroker } from './scale-broker.ts'
import { WorkCounter } from './work-counter.ts'

export interface ScaleShape {
  readonly brokers: number
  /** Each partition has three replicas. */
  readonly partitions: number
  readonly partitionsPerTopic: number
  readonly kind: 'complete' | 'metadata'
  /** The number of brokers that the rolling restart covers, apart from the controller. */
  readonly restarts: number
  readonly idleMs: number
}

export interface ScaleCounts {
  /** The partitions that were created, or that had a replica on a broker that failed or restarted. */
  affected: number
  /** The partitions that the controller read. */
  examined: number
  entries: number
  records: number
  /** The quorum messages and forwarded commands that the controller sent or received. */
  messages: number
  bytes: number
  /** The messages between all brokers, including those of replication. */
  clusterMessages: number
  clusterBytes: number
  virtualMs: number
}

export type ScaleEvent =
  'create' | 'idle' | 'broker failure' | 'controller failure' | 'rolling restart' | 'controller restart'

const CONTROL_SUBJECTS: readonly string[] = ['raft', 'snapshot', 'forward']
const TIMEOUT_MS = 120_000
const CHECK_INTERVAL_MS = 10

export function runScaleSim(shape: ScaleShape): Record<ScaleEvent, ScaleCounts> {
  using work = new WorkCounter()
  return new ScaleSimulation(shape, work).run()
}

class ScaleSimulation {
  readonly #shape: ScaleShape
  readonly #work: WorkCounter
  readonly #world = new SimWorld()
  readonly #brokers: ScaleBroker[]
  #traffic = { messages: 0, bytes: 0, clusterMessages: 0, clusterBytes: 0 }
  #failure: string | null = null

  constructor(shape: ScaleShape, work: WorkCounter) {
    this.#shape = shape
    this.#work = work
    const times = { delayMsMin: 0.2, delayMsMean: 0.1, connectMsMean: 5 }
    const links = new SimPeerNetwork(this.#world, new SimRandom(1, 'links'), times)
    const send = links.send.bind(links)
    links.send = (from, to, lane, message) => {
      if (!send(from, to, lane, message)) return false
      this.#traffic.clusterMessages++
      this.#traffic.clusterBytes += message.bytes.length
      // Only the few messages of an election pass between two brokers of which neither is the controller.
      if (!CONTROL_SUBJECTS.includes(message.subject)) return true
      this.#traffic.messages++
      this.#traffic.bytes += message.bytes.length
      return true
    }
    const around = { world: this.#world, links, fail: (why: string) => void (this.#failure ??= why) }
    const Broker = shape.kind === 'complete' ? CompleteBroker : MetadataBroker
    this.#brokers = Array.from({ length: shape.brokers }, (_, i) => new Broker(i + 1, around))
  }

  run(): Record<ScaleEvent, ScaleCounts> {
    this.#form()
    const create = this.#measure(null, () => this.#create())
    const idle = this.#measure(null, () => (this.#pass(this.#shape.idleMs), 0))
    const brokerFailure = this.#fail(this.#brokers.findLast((one) => one !== this.#controller())!)
    const controllerFailure = this.#fail(this.#controller())
    const others = this.#brokers.filter((one) => one !== this.#controller())
    const restarts = others.slice(-this.#shape.restarts).map((broker) => this.#restart(broker))
    return {
      create,
      idle,
      'broker failure': brokerFailure,
      'controller failure': controllerFailure,
      'rolling restart': restarts.reduce(sumOf),
      'controller restart': this.#restart(this.#controller()),
    }
  }

  #form(): void {
    const [founder, ...others] = this.#brokers
    founder.start()
    this.#until('the first broker is ready', () => founder.control !== null)
    for (const broker of others) broker.start()
    this.#settle()
    // Lets the controller add voters, and lets the timers that start with a broker expire.
    this.#pass(12_000)
  }

  #create(): number {
    const { partitions, partitionsPerTopic } = this.#shape
    const { member } = this.#brokers.at(-1)!.control!
    for (let first = 0; first < partitions; first += partitionsPerTopic) {
      const count = Math.min(partitionsPerTopic, partitions - first)
      const reply = this.#finish(
        member.forwarding.submit({ kind: 'create-topic', name: `t${first}`, partitions: count }),
      )
      if (reply.kind !== 'created') throw new Error(`failed to create a topic: ${reply.kind}`)
    }
    this.#settle()
    return partitions
  }

  /** Kills the broker, and counts until every other broker knows the new leaders. Then starts it again. */
  #fail(victim: ScaleBroker): ScaleCounts {
    const counts = this.#measure(victim, () => {
      const affected = this.#hostedBy(victim)
      victim.kill()
      this.#until('the broker is fenced', () =>
        this.#running().every(({ metadata }) => metadata.image.broker(victim.nodeId)!.isFenced),
      )
      if (!this.#every(({ leader }) => leader !== null && leader !== victim.nodeId))
        throw new Error('a partition has no leader')
      return affected
    })
    victim.start()
    this.#settle()
    // A new controller checks the leaders of each broker once, at about this time.
    this.#pass(1_000)
    return counts
  }

  /** Counts until the broker is in sync again and leads its share of the partitions. */
  #restart(broker: ScaleBroker): ScaleCounts {
    return this.#measure(broker, () => {
      this.#finish(broker.stop())
      broker.start()
      this.#settle()
      return this.#hostedBy(broker)
    })
  }

  /** Counts what `event` costs. If the controller is `leaving`, any voter may be the one that does the work. */
  #measure(leaving: ScaleBroker | null, event: () => number): ScaleCounts {
    const work = this.#work
    const controller = this.#controller()
    const { voters } = controller.control!.member
    const images = this.#brokers
      .filter((one) => (controller === leaving ? voters.includes(one.nodeId) : one === controller))
      .map(({ control }) => control!.metadata.image)
    work.restart(images)
    this.#traffic = { messages: 0, bytes: 0, clusterMessages: 0, clusterBytes: 0 }
    const startMs = this.#world.now
    const affected = event()
    const { examined, entries, records } = work
    // The simulated disks of a large cluster leave gigabytes of garbage.
    if (this.#shape.partitions > 10_000) Bun.gc(true)
    return { affected, examined, entries, records, ...this.#traffic, virtualMs: Math.round(this.#world.now - startMs) }
  }

  #controller(): ScaleBroker {
    return this.#brokers.find(({ control }) => control?.metadata.isController === true)!
  }

  #running(): ControlPlane[] {
    return this.#brokers.flatMap(({ control }) => control ?? [])
  }

  get #image(): ClusterImage {
    return this.#running().at(-1)!.metadata.image
  }

  #every(isTrue: (partition: PartitionImage) => boolean): boolean {
    return [...this.#image.topics()].every(({ partitions }) => partitions.every(isTrue))
  }

  #hostedBy({ nodeId }: ScaleBroker): number {
    const partitions = [...this.#image.topics()].flatMap((topic) => topic.partitions)
    return partitions.filter(({ replicas }) => replicas.includes(nodeId)).length
  }

  /** Waits until all brokers have applied one image, in which all replicas are in sync and preferred leaders lead. */
  #settle(): void {
    let unsettled: ClusterImage | null = null
    this.#until('the cluster settles', () => {
      const running = this.#running()
      if (running.length < this.#brokers.length || this.#image === unsettled) return false
      const image = this.#image
      if (running.some(({ metadata }) => metadata.image.nextEpoch !== image.nextEpoch)) return false
      unsettled = image
      return (
        [...image.liveBrokers()].length === running.length &&
        this.#every(({ leader, isr, replicas }) => leader === replicas[0] && isr.length === 3)
      )
    })
    this.#finish(Promise.all(this.#running().map(({ metadata }) => metadata.followed)))
  }

  #pass(ms: number): void {
    const endMs = this.#world.now + ms
    do drainMicrotasks()
    while (this.#failure === null && this.#world.runUntil(endMs, () => true))
    if (this.#failure !== null) throw new Error(this.#failure)
  }

  #until(what: string, isDone: () => boolean, intervalMs = CHECK_INTERVAL_MS): void {
    const endMs = this.#world.now + TIMEOUT_MS
    while (!isDone()) {
      if (this.#world.now > endMs) throw new Error(`timed out waiting until ${what}`)
      this.#pass(intervalMs)
    }
  }

  #finish<Value>(promise: Promise<Value>): Value {
    const values: Value[] = []
    promise.then(
      (value) => values.push(value),
      (error) => (this.#failure ??= String(error)),
    )
    this.#until('a broker responds', () => values.length > 0, 1)
    return values[0]
  }
}

function sumOf(a: ScaleCounts, b: ScaleCounts): ScaleCounts {
  const sum = { ...a }
  for (const name of Object.keys(sum) as (keyof ScaleCounts)[]) sum[name] += b[name]
  return sum
}
