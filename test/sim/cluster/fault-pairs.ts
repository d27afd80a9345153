// Keeps one lasting fault, adds a second, and checks that work resumes. The strength of each fault is drawn from a wide
// range. Failure messages use these labels:
//
//   P1  While a majority and `minInSyncReplicas` replicas can store records, writes and deliveries resume within a
//       bound that is proportional to their slowness.
//   P2  A rebuild never makes a disk reject writes.
//   P3  After the faults end, all replicas return to the ISR and all moves finish, without an operator.
//
// The ledger and the replication checker verify that no acknowledged record is lost.

import type { Broker } from '../../../src/core/broker/index.ts'
import { type PartitionImage, QUEUES_TOPIC } from '../../../src/core/cluster/metadata/index.ts'
import type { ProduceSession } from '../../../src/core/data/produce/index.ts'
import { addRecordsToSession, buildProduceRequest } from '../../support/broker-rig.ts'
import { loseAllUnsynced } from '../disk.ts'
import { SimRandom } from '../random.ts'
import type { ClusterSimOptions, ClusterSimulation } from './cluster.ts'
import { startHealthyCluster } from './healthy-cluster.ts'
import { LastingCutScenario, PROBE_TOPIC, receive } from './lasting-cuts.ts'
import { HEALED_DISK_BYTES } from './nemesis.ts'
import { ClusterInvariantError, formatPartitionImage } from './replication-checker.ts'
import type { SimBroker } from './sim-broker.ts'

/** A broker with one of these faults can still store records. */
const SLOWING_FAULTS = ['slow-disk', 'slow-disk', 'stuttering-disk', 'slow-process', 'crowded-disks'] as const
const DISABLING_FAULTS = ['killed', 'power-loss', 'hung-disk', 'full-disk'] as const
type Fault = (typeof SLOWING_FAULTS | typeof DISABLING_FAULTS)[number]

const BASE_BOUND_MS = 30_000
/** The bound grows by this many times the longest delay of a sync or a process. */
const BOUND_DELAYS = 40
const REBUILD_AFTER_MS = 3_000
const BALLAST = { topic: 'ballast', partitions: 8, records: 12, recordBytes: 60_000 }

export class FaultPairScenario {
  readonly cluster: ClusterSimulation
  readonly probes: LastingCutScenario
  readonly #random: SimRandom
  readonly #disabled = new Set<number>()
  readonly #faults: string[] = []
  #delayMs = 0
  #isHealed = false

  constructor(seed: number, options: ClusterSimOptions & { brokers?: number } = {}) {
    this.#random = new SimRandom(seed, 'fault pair')
    const brokers = this.#random.pick([3, 3, 4, 5])
    this.cluster = startHealthyCluster(seed, { brokers, rebuildAfterMs: REBUILD_AFTER_MS, ...options })
    this.probes = new LastingCutScenario(this.cluster)
    this.probes.prepare()
  }

  run(): void {
    const { brokers } = this.cluster
    const random = this.#random
    let victim: SimBroker | null = null
    for (const isSecond of [false, true]) {
      const others = brokers.filter((broker) => broker !== victim)
      const controller = others.find(({ nodeId, life }) => life?.broker?.member.controller === nodeId)
      victim = controller !== undefined && random.chance(0.5) ? controller : random.pick(others)
      const mayDisable = 2 * (this.#disabled.size + 1) < brokers.length
      const faults: readonly Fault[] =
        mayDisable && random.chance(isSecond ? 0.8 : 0.3) ? DISABLING_FAULTS : SLOWING_FAULTS
      this.inject(random.pick(faults.filter((fault) => !isSecond || fault !== 'crowded-disks')), victim)
      // The second fault may begin before the cluster has dealt with the first.
      if (isSecond || random.chance(0.5)) this.checkProgress()
    }
    this.heal()
  }

  /** `strength` is between 0 and 1. */
  inject(fault: Fault, victim: SimBroker, strength = this.#random.int(0, 100) / 100): void {
    this.#faults.push(`${fault} (${strength}) on broker ${victim.nodeId}`)
    this.cluster.say(`fault ${this.#faults.at(-1)}`)
    if (DISABLING_FAULTS.some((disabling) => disabling === fault)) this.#disabled.add(victim.nodeId)
    const delayUpTo = (maxMs: number): number => {
      const ms = Math.round(maxMs ** Math.sqrt(strength))
      this.#delayMs = Math.max(this.#delayMs, ms)
      return ms
    }
    switch (fault) {
      case 'slow-disk':
        victim.extraSyncMs = delayUpTo(5_000)
        return
      case 'stuttering-disk':
        return this.#alternate(delayUpTo(2_500), 1_000, (isOn) => (victim.isDiskHung = isOn))
      case 'slow-process':
        return this.#alternate(delayUpTo(600), 20, (isOn) => victim.disk.clock[isOn ? 'stall' : 'goOn']())
      case 'crowded-disks':
        return this.#fillDisks(0.7 + 0.15 * strength)
      case 'killed':
      case 'power-loss':
        return victim.end(fault === 'killed' ? null : loseAllUnsynced)
      case 'hung-disk':
        victim.isDiskHung = true
        return
      case 'full-disk':
        victim.excuses++
        victim.disk.totalBytes = victim.disk.usedBytes
    }
  }

  /** Checks P1 at once, and again after the rebuilds and impairments that the faults cause. */
  checkProgress(): void {
    this.#awaitProgress()
    this.cluster.pass(5 * REBUILD_AFTER_MS)
    const full = this.#able.find(({ life }) => life!.broker!.status.disk.isLow)
    if (full !== undefined)
      throw new ClusterInvariantError(`P2: the disk of broker ${full.nodeId} is full ${this.#describe()}`)
    this.#awaitProgress()
  }

  heal(): void {
    const { cluster } = this
    cluster.say('all faults healed')
    this.#isHealed = true
    for (const broker of cluster.brokers) {
      broker.extraSyncMs = 0
      broker.isDiskHung = false
      broker.disk.totalBytes = HEALED_DISK_BYTES
      if (broker.excuses > 0) broker.mended()
      if (broker.life === null) broker.start()
    }
    const isWhole = ({ isr, replicas }: PartitionImage): boolean => isr.length === 3 && replicas.length === 3
    const isHealthy = (): boolean =>
      cluster.brokers.every(({ isReady }) => isReady) &&
      [...cluster.image!.topics()].every(({ partitions }) => partitions.every(isWhole))
    cluster.until('P3: all replicas are in sync', 400_000, isHealthy, () => this.#describe())
    cluster.pass(3_000)
    cluster.finish(cluster.ledger.check(this.#able[0].life!.broker!))
  }

  get #able(): SimBroker[] {
    return this.cluster.brokers.filter(({ nodeId }) => !this.#disabled.has(nodeId))
  }

  #partitions(topic: string): readonly PartitionImage[] {
    return this.cluster.image!.topicNamed(topic)!.partitions
  }

  #describe(): string {
    return `with ${this.#faults.join(' and ')}: ${this.#partitions(PROBE_TOPIC).map(formatPartitionImage).join('; ')}`
  }

  #awaitProgress(): void {
    const { cluster } = this
    const blocked = new Set<string>()
    const probe = (name: string, attempt: (broker: Broker) => Promise<boolean>): void => {
      const repeat = async (broker: Broker): Promise<void> => {
        while (blocked.has(name) && !(await attempt(broker))) await cluster.sleep(1_000)
        blocked.delete(name)
      }
      blocked.add(name)
      for (const { life } of this.#able) repeat(life!.broker!).catch((error: unknown) => cluster.fail(String(error)))
    }
    const canCommit = ({ replicas, adding }: PartitionImage): boolean =>
      replicas.filter((nodeId) => !this.#disabled.has(nodeId) && !adding.includes(nodeId)).length >= 2
    for (const { partition } of this.#partitions(PROBE_TOPIC).filter(canCommit))
      probe(`writes to ${partition}`, (broker) => this.probes.write(broker, partition, 30_000))
    if (this.#partitions(QUEUES_TOPIC).every(canCommit)) probe('deliveries', receive)
    const why = (): string => `(${[...blocked].join(', ')}) ${this.#describe()}`
    cluster.until('P1: work resumes', BASE_BOUND_MS + BOUND_DELAYS * this.#delayMs, () => blocked.size === 0, why)
  }

  #alternate(onMs: number, offMs: number, set: (isOn: boolean) => unknown): void {
    if (this.#isHealed) return
    set(true)
    this.cluster.world.after(onMs, () => void set(false))
    this.cluster.world.after(onMs + offMs, () => this.#alternate(onMs, offMs, set))
  }

  /** Stores records, and then shrinks every disk until `share` of it is used. */
  #fillDisks(share: number): void {
    const { cluster } = this
    const broker = this.#able[0].life!.broker!
    const { topic, partitions } = BALLAST
    cluster.ledger.ask(topic)
    cluster.finish(broker.submit({ kind: 'create-topic', name: topic, partitions }))
    for (let i = 0; i < partitions * BALLAST.records; i++) {
      const records = [{ value: `ballast.${i}|${'x'.repeat(BALLAST.recordBytes)}` }]
      const entries = cluster.ledger.request(topic, records)
      const opening = broker.openProduce(buildProduceRequest(topic, { partition: i % partitions }))
      const session = cluster.finish(Promise.resolve(opening)) as ProduceSession
      addRecordsToSession(session, records)
      const outcome = cluster.finish(Promise.resolve(session.finish()))
      if (outcome.refusal === null) cluster.ledger.kept(entries, outcome.topic, outcome.partitions)
    }
    for (const { disk } of cluster.brokers) disk.totalBytes = Math.ceil(disk.usedBytes / share)
  }
}
