// Injects and counts the faults that the seed's swarm configuration enables. Each fault is healed after a random delay.

import type { TopicId } from '../../../src/core/foundation/base/index.ts'
import type { ClusterImage, OperatorCommand } from '../../../src/core/cluster/metadata/index.ts'
import { replaceBroker } from '../../../src/core/cluster/membership/index.ts'
import type { PowerLossPolicy } from '../disk.ts'
import { linksBetween, Nemesis } from '../nemesis.ts'
import type { ClusterSimulation } from './cluster.ts'
import { generateStaleIsrProposals } from './late-proposals.ts'
import { RollbackInjector } from './rollbacks.ts'
import { corruptEveryReplica } from './scattered-corruption.ts'
import type { SimBroker } from './sim-broker.ts'
import type { ClusterFaultKind } from './swarm.ts'

/** Matches no node id. */
const EVERY_BROKER = -1
const DAY_MS = 86_400_000
const STALE_PROPOSAL_POLL_MS = 50
/** Capacity of a disk after a disk-full fault. It is finite because errors send disk sizes to other brokers. */
export const HEALED_DISK_BYTES = 2 ** 50
const STALE_PROPOSAL_PARTITION_MS_MEAN = 3_000

export class ClusterNemesis extends Nemesis<ClusterFaultKind> {
  readonly #cluster: ClusterSimulation
  readonly #rollbacks: RollbackInjector
  /** The broker whose metadata has a flipped bit. Once it is set, no other broker may lose its disk. */
  #corruptMetadataBroker: SimBroker | null = null
  #wrongClockBroker: SimBroker | null = null
  /** The only broker on which each partition has been corrupted, keyed by partition folder. */
  readonly #corruptedPartitions = new Map<string, number>()

  constructor(cluster: ClusterSimulation) {
    super({ world: cluster.world, schedule: cluster.swarm, network: cluster.links, trace: (line) => cluster.say(line) })
    this.#cluster = cluster
    this.#rollbacks = new RollbackInjector(cluster, (broker) => this.#startLater(broker))
  }

  /** Heals all active faults immediately. */
  override heal(): void {
    super.heal()
    this.#undrain()
  }

  /** Cancels all drains, and repeats every second because an earlier drain request may still take effect. */
  #undrain(): void {
    const { image, world } = this.#cluster
    for (const { nodeId, drains } of image?.brokers() ?? [])
      if (drains !== undefined) this.#submit({ kind: 'drain-broker', nodeId, drains: 'none' })
    world.after(1_000, () => this.#undrain())
  }

  /** Injects a fault into a random broker. Returns false if the fault was not injected. */
  protected inject(fault: ClusterFaultKind): boolean {
    const { brokers, links, swarm } = this.#cluster
    const random = this.random
    const running = brokers.filter(({ life }) => life !== null)
    if (running.length === 0) return false
    const victim = random.pick(running)
    const others = brokers.filter((broker) => broker !== victim)
    const { clock } = victim.disk
    this.#cluster.say(`fault ${fault} ${victim.nodeId}`)
    switch (fault) {
      case 'kill':
        return this.#end(victim, null)
      case 'stop':
        if (!victim.isReady || victim.life!.isClosing) return false
        victim.close(() => this.#startLater(victim))
        return true
      case 'power-loss':
        if (swarm.shape.isLazy && !this.#isFullyReplicated) return false
        return this.#end(victim, this.pickPowerLossPolicy())
      case 'power-loss-all':
        for (const broker of running) this.#end(broker, this.pickPowerLossPolicy())
        return true
      case 'rack-lost':
        // With `flush: os`, only one machine at a time may lose power.
        for (const broker of running)
          if (broker.rack === victim.rack) this.#end(broker, swarm.shape.isLazy ? null : this.pickPowerLossPolicy())
        return true
      case 'stall':
        clock.stall()
        return this.healLater(() => clock.goOn(), random.pick([100, 1_000, 5_000]))
      case 'isolate':
      case 'one-way':
      case 'split':
        return this.partitionNetwork(
          fault,
          victim.nodeId,
          brokers.map(({ nodeId }) => nodeId),
        )
      case 'broken-link':
        links.break(victim.nodeId, random.pick(others).nodeId)
        return true
      case 'slow-links':
        links.times = { ...links.times, delayMsMean: random.pick([30, 200]) }
        return this.healLater(() => (links.times = swarm.times))
      case 'slow-disk':
        return this.slowDownDisk(victim)
      case 'disk-full':
        victim.excuses++
        victim.disk.totalBytes = victim.disk.usedBytes + random.int(0, 4_000)
        return this.healLater(() => {
          victim.disk.totalBytes = HEALED_DISK_BYTES
          this.#reviveFrom(victim)
        })
      case 'sync-failure':
        victim.excuses++
        victim.disk.syncsUntilFailure = random.int(1, 20)
        return this.healLater(() => {
          victim.disk.syncsUntilFailure = 0
          this.#reviveFrom(victim)
        })
      case 'clock-jump':
        return this.#jumpClock(victim)
      case 'flip-on-the-way':
        links.flips++
        return true
      case 'flip':
        return this.#flip(victim)
      case 'flip-everywhere':
        return this.#flipEverywhere()
      case 'flip-metadata':
        return this.#flipMetadata(victim)
      case 'lost-disk':
        return this.#mayLoseOne && this.#haveIntactReplicasWithout(victim) && this.#replace(victim)
      case 'founder-wiped':
        return this.#mayLoseOne && this.#wipeFounder()
      case 'rollback':
        return this.#rollbacks.strike()
      case 'move-leader':
      case 'reassign':
      case 'drain':
        return this.#operate(fault)
      case 'late-proposal':
        this.cut(linksBetween([victim.nodeId], [random.pick(others).nodeId]), STALE_PROPOSAL_PARTITION_MS_MEAN)
        return this.#cluster.image !== null && this.#proposeLate(this.#cluster.image)
    }
  }

  /**
   * Simulates leaders that chose the ISRs in image `then` and stalled. Their proposals are submitted once a replica has
   * left an ISR and may lack committed records.
   */
  #proposeLate(then: ClusterImage): true {
    const { image, isCalm, world } = this.#cluster
    const late = image === null ? [] : [...generateStaleIsrProposals(then, image)]
    for (const proposal of late) {
      const leader = this.#cluster.ready().find(({ nodeId }) => nodeId === proposal.nodeId)
      leader?.life!.clock.turn(() => void leader.life!.broker!.member.forwarding.submit(proposal))
    }
    if (late.length === 0 && !isCalm) world.after(STALE_PROPOSAL_POLL_MS, () => this.#proposeLate(then))
    return true
  }

  /** Without a majority of correct clocks, brokers may follow a wrong one. A jump of a day then expires idempotency keys. */
  #jumpClock(victim: SimBroker): true {
    const { isOneClockWrong } = this.#cluster.swarm
    const { clock } = (isOneClockWrong ? (this.#wrongClockBroker ??= victim) : victim).disk
    const sizesMs = isOneClockWrong ? [60_000, 2 * DAY_MS, 30 * DAY_MS] : [500, 60_000, 3_600_000]
    clock.wallOffsetMs += this.random.between(-1, 1) * this.random.pick(sizesMs)
    return true
  }

  #end(broker: SimBroker, outcome: PowerLossPolicy | null): boolean {
    broker.end(outcome)
    return this.#startLater(broker)
  }

  #startLater(broker: SimBroker): boolean {
    return this.healLater(() => this.#revive(broker))
  }

  #reviveFrom(broker: SimBroker): void {
    broker.mended()
    this.#revive(broker)
  }

  #revive(broker: SimBroker): void {
    if (broker.life === null && this.#cluster.brokers.includes(broker)) broker.start()
  }

  // --- faults that destroy a replica ---

  /** True if all brokers are ready and all partitions are replicated and in sync, so that one replica may be lost. */
  get #isFullyReplicated(): boolean {
    const { image, brokers } = this.#cluster
    if (image === null || !brokers.every(({ isReady }) => isReady)) return false
    if ([...image.brokers()].length !== brokers.length) return false
    return [...image.topics()].every(({ partitions }) =>
      partitions.every(({ isr, replicas }) => isr.length === replicas.length && replicas.length > 1),
    )
  }

  hasCorrupted(topicId: TopicId, partition: number): boolean {
    return this.#corruptedPartitions.has(`topics/${topicId}/${partition}`)
  }

  /** Flips one bit in a random segment, unless another replica of that partition has been corrupted before. */
  #flip({ nodeId, disk }: SimBroker): boolean {
    const segments = disk.paths().filter((path) => /^topics\/.*\.log$/.test(path) && disk.contentOf(path).length > 0)
    if (segments.length === 0) return false
    const path = this.random.pick(segments)
    const place = path.slice(0, path.lastIndexOf('/'))
    const [, topicId, partition] = place.split('/')
    const image = this.#cluster.image?.topicById(topicId as TopicId)?.partitions[Number(partition)]
    const others = [...(image?.isr ?? []), ...(image?.elr ?? [])].filter(
      (other) => other !== nodeId && this.#cluster.brokerOf(other) !== null,
    )
    if (others.length === 0 || (this.#corruptedPartitions.get(place) ?? nodeId) !== nodeId) return false
    this.#corruptedPartitions.set(place, nodeId)
    const byte = this.random.int(0, disk.contentOf(path).length - 1)
    this.#cluster.say(`flip ${nodeId} ${path} at ${byte}`)
    disk.flip(path, byte, this.random.int(0, 7))
    return true
  }

  #haveIntactReplicasWithout({ nodeId }: SimBroker): boolean {
    return this.#corruptedPartitions.entries().every(([folder, corrupted]) => {
      const [, topicId, partition] = folder.split('/')
      const image = this.#cluster.image!.topicById(topicId as TopicId)?.partitions[Number(partition)]
      return image?.isr.some((other) => other !== nodeId && other !== corrupted) ?? true
    })
  }

  /** Corrupts every replica of a partition that has not been corrupted before. */
  #flipEverywhere(): boolean {
    const topics = [...(this.#cluster.image?.topics() ?? [])]
    const partitions = topics.flatMap((topic) => topic.partitions.map((image) => ({ topic, image })))
    for (const { topic, image } of this.random.shuffled(partitions)) {
      const folder = `topics/${topic.id}/${image.partition}`
      if (this.#corruptedPartitions.has(folder) || !corruptEveryReplica(this.#cluster, this.random, topic, image))
        continue
      this.#corruptedPartitions.set(folder, EVERY_BROKER)
      return true
    }
    return false
  }

  /** True if losing one broker would leave a majority of voters and a replica of every partition. */
  get #mayLoseOne(): boolean {
    const rafts = this.#cluster.brokers.flatMap(({ life }) => life?.parts?.metadata.quorum.raft ?? [])
    // A disconnected broker may still list voters that have been removed, so only the newest list counts.
    const newest = Math.max(...rafts.map(({ votersIndex }) => votersIndex))
    // A partitioned leader may have appended a voter change that no other broker has seen.
    const hasThreeVoters = rafts.some(
      ({ voters, votersIndex, commitIndex }) =>
        votersIndex === newest && votersIndex <= commitIndex && voters.length >= 3,
    )
    const isDrained = [...(this.#cluster.image?.brokers() ?? [])].some(({ drains }) => drains !== undefined)
    return hasThreeVoters && this.#isFullyReplicated && this.#corruptMetadataBroker === null && !isDrained
  }

  /**
   * Flips one bit in a metadata file. The broker may repair it, or halt when it detects it, immediately or on restart.
   */
  #flipMetadata(victim: SimBroker): boolean {
    const { disk } = victim
    const files = disk.paths().filter((path) => path.startsWith('metadata/') && disk.contentOf(path).length > 0)
    if (files.length === 0 || !this.#mayLoseOne) return false
    const path = this.random.pick(files)
    const byte = this.random.int(0, disk.contentOf(path).length - 1)
    this.#cluster.say(`flip ${victim.nodeId} ${path} at ${byte}`)
    disk.flip(path, byte, this.random.int(0, 7))
    this.#corruptMetadataBroker = victim
    return true
  }

  /** Restarts a broker that is about to use its wrong clock, because no other broker has reported the time. */
  onClockUnchecked(nodeId: number): void {
    const broker = this.#wrongClockBroker
    if (broker?.nodeId === nodeId) this.#end(broker, null)
  }

  /** Returns true if corrupt metadata explains why the broker halted, and in that case replaces the broker. */
  hasSpoilt(broker: SimBroker): boolean {
    return this.#corruptMetadataBroker === broker && this.#replace(broker)
  }

  /** Permanently removes a broker. An operator unregisters it, and a new broker joins. */
  #replace(victim: SimBroker): boolean {
    const { brokers } = this.#cluster
    if (victim.life !== null) victim.end(null)
    brokers.splice(brokers.indexOf(victim), 1)
    const { nodeId } = victim
    const forget = { kind: 'forget-broker', nodeId, isLost: true, acceptDataLoss: false } as const
    this.#submitUntil(forget, (image) => {
      this.#removeVoter(nodeId)
      return image.broker(nodeId) === null
    })
    return this.healLater(() => this.#cluster.add(true).start())
  }

  /**
   * Wipes the disk of the first seed and restarts it with the same settings. An operator replaces it before or after
   * that restart.
   */
  #wipeFounder(): boolean {
    const { brokers, image } = this.#cluster
    const [founder] = brokers
    if (founder.excuses > 0) return false
    const lost = image!.broker(founder.nodeId)!.directoryId
    founder.wipe()
    founder.seeds = brokers.map(({ nodeId }) => nodeId)
    this.healLater(() => this.#replaceUntilDone(founder.nodeId, lost))
    return this.#startLater(founder)
  }

  /** Runs `naru cluster replace` every second until the node id no longer belongs to the lost folder. */
  #replaceUntilDone(nodeId: number, lostDirectoryId: string): void {
    const { image, world } = this.#cluster
    if (image !== null && image.broker(nodeId)?.directoryId !== lostDirectoryId) return
    const ready = this.#cluster.ready()
    if (ready.length > 0) {
      const { clock, broker } = this.random.pick(ready).life!
      clock.turn(() => {
        void replaceBroker(broker!.member, () => broker!.image, nodeId, false).then((reply) => {
          this.#cluster.say(`operator: replace ${nodeId} ${JSON.stringify(reply)}`)
        })
      })
    }
    world.after(1_000, () => this.#replaceUntilDone(nodeId, lostDirectoryId))
  }

  // --- operator commands ---

  #operate(fault: 'move-leader' | 'reassign' | 'drain'): boolean {
    const { image } = this.#cluster
    const command = image === null ? null : this.#command(fault, image)
    if (command === null) return false
    this.#submit(command)
    return true
  }

  #command(fault: 'move-leader' | 'reassign' | 'drain', image: ClusterImage): OperatorCommand | null {
    const random = this.random
    const nodeIds = this.#cluster.brokers.map(({ nodeId }) => nodeId)
    if (fault === 'drain') {
      const nodeId = random.pick(nodeIds)
      this.healLater(() => this.#submit({ kind: 'drain-broker', nodeId, drains: 'none' }))
      const drains = random.pick(['leaders', 'replicas'] as const)
      // A topic created during the drain could have its only replica on the broker with corrupt metadata, which may be
      // lost.
      return this.#corruptMetadataBroker === null ? { kind: 'drain-broker', nodeId, drains } : null
    }
    const topics = [...image.topics()]
    if (topics.length === 0) return null
    const { name, partitions } = random.pick(topics)
    const { partition } = random.pick(partitions)
    if (fault === 'move-leader') return { kind: 'move-leader', name, partition, nodeId: random.pick(nodeIds) }
    // Keep at least two replicas if an enabled fault can destroy one.
    const { shape, faults } = this.#cluster.swarm
    const isCopyLost =
      shape.isLazy ||
      faults.has('rollback') ||
      faults.has('flip') ||
      faults.has('lost-disk') ||
      faults.has('flip-metadata')
    const replicas = random.shuffled(nodeIds).slice(0, random.int(isCopyLost ? 2 : 1, nodeIds.length))
    return { kind: 'reassign-partition', name, partition, replicas: random.chance(0.2) ? null : replicas }
  }

  /** Submits the command every second until `isDone` returns true. */
  #submitUntil(command: OperatorCommand, isDone: (image: ClusterImage) => boolean): void {
    const { image, world } = this.#cluster
    if (image !== null && isDone(image)) return
    this.#submit(command)
    world.after(1_000, () => this.#submitUntil(command, isDone))
  }

  #removeVoter(nodeId: number): void {
    const [broker] = this.#cluster.ready()
    if (broker === undefined || !broker.life!.broker!.member.voters.includes(nodeId)) return
    broker.life!.clock.turn(() => void broker.life!.broker!.member.changeVoters({ kind: 'remove-voter', nodeId }))
  }

  #submit(command: OperatorCommand): void {
    const ready = this.#cluster.ready()
    if (ready.length === 0) return
    const { life, nodeId } = this.random.pick(ready)
    life!.clock.turn(() => {
      void life!.broker!.member.operate(command).then((reply) => {
        const why = 'why' in reply ? reply.why : ''
        this.#cluster.say(`operator at ${nodeId}: ${JSON.stringify(command)} ${reply.kind} ${why}`)
      })
    })
  }
}
