// One broker of a simulated cluster: a data folder on a simulated disk and the successive processes that run on it.
// Each process is a complete `core/broker`. Only the edge layer is omitted: clients call the broker directly, and peer
// links are simulated.

import { Broker } from '../../../src/core/broker/index.ts'
import type { BrokerOptions } from '../../../src/core/broker/options.ts'
import { type BrokerComponents, startBrokerComponents } from '../../../src/core/broker/start.ts'
import type { SeedBrokerProbeResult } from '../../../src/core/cluster/membership/index.ts'
import { isSegmentPath } from '../../../src/core/storage/log/index.ts'
import type {
  ArchiveStorage,
  Disk,
  EventLogger,
  Meter,
  Peer,
  PushSender,
} from '../../../src/core/foundation/ports/index.ts'
import { DataFolder, JournaledDisk } from '../../../src/core/storage/volume/index.ts'
import { bunCodec, cachingCronEvaluator } from '../../../src/edge/host/index.ts'
import { POISONING } from '../buffer-poisoning.ts'
import { SimClock } from '../clock.ts'
import { type PowerLossPolicy, SimDisk } from '../disk.ts'
import { SimRandom } from '../random.ts'
import type { SimWorld } from '../world.ts'
import { type SimPeerNetwork, type NetworkedProcess, SimPeers } from './links.ts'
import { discoverClusterFromSeeds } from './seed-probes.ts'

/** The settings that all brokers of one seed share. */
export interface SimBrokerSettings {
  readonly seed: number
  readonly isJournaled: boolean
  readonly syncMsMean: number
  /** The latency of an uncached read. */
  readonly readMsMean?: number
  readonly metadataSnapshotBytes: number
  /** If true, topics use `flush: os` instead of syncing after each group of requests. */
  readonly isLazy: boolean
  /** Whether the background scrub runs, about once a second. */
  readonly hasScrub?: boolean
  /** Maximum time that a follower may lag before it leaves the ISR. */
  readonly lagMsMax: number
  readonly rebuildAfterMs?: number
  /** If set, the recent-writes cache has this size and holds even small batches in the buffers that they arrived in. */
  readonly recentBytesMax?: number
}

export interface SimBrokerEnvironment {
  readonly world: SimWorld
  readonly shape: SimBrokerSettings
  readonly links: SimPeerNetwork
  /** Creates the archive client of one process. If omitted, the cluster has no archive. */
  readonly archive?: ((nodeId: number, clock: SimClock) => ArchiveStorage) | undefined
  /** Creates the push sender of one process. If omitted, every push URL is denied. */
  readonly pushSender?: ((clock: SimClock) => PushSender) | undefined
  brokerOf(nodeId: number): SimBroker | null
  /** Called when the broker has a durable identity and starts to report its cluster id. */
  onIdentity(broker: SimBroker, clusterId: string): void
  /** Receives the log events and the process lifecycle events of a broker. */
  note(broker: SimBroker, event: string, fields?: unknown): void
  /** Called just before the process ends, as the last chance to inspect it. */
  onEnding(broker: SimBroker): void
  /** Called if the process halts or crashes and no injected disk fault explains it. */
  onBroken(broker: SimBroker, why: string): void
}

const CLUSTER_ID = 'simulated'
const ARCHIVE_CACHE_BYTES = 16 << 20
const JOURNAL = { filesMin: 1, bytesPerFileMax: 64 * 1024, halfBytes: 16 * 4096 }

/** One process of a broker, from its start to its end. */
export class SimBrokerProcess implements NetworkedProcess {
  /** Reads the bytes in use of each memory pool. */
  readonly pools = new Map<string, () => number>()
  readonly meter: Meter = {
    counter: () => ({ add: () => {} }),
    gauge: (name, read, labels) => {
      if (name === 'naru_budget_used_bytes') this.pools.set(labels!['pool'], read)
    },
    histogram: () => ({ observe: () => {} }),
  }
  peer!: Peer
  readonly clock: SimClock
  readonly peers: SimPeers
  /** The broker, or null while it is starting. */
  broker: Broker | null = null
  /** The internal components of the broker, exposed for the invariant checkers. */
  parts: BrokerComponents | null = null
  journaled: JournaledDisk | null = null
  /** The response to a probe from an empty broker. */
  seedStatus: SeedBrokerProbeResult = { kind: 'unavailable' }
  isClosing = false
  hasEnded = false
  readonly fail: (error: unknown) => void
  readonly #ending = new Set<() => void>()

  constructor(clock: SimClock, links: SimPeerNetwork, fail: (error: unknown) => void) {
    this.clock = clock
    this.peers = new SimPeers(links, () => this)
    this.fail = fail
  }

  /** Registers a callback that runs once when the process ends. Returns a function that unregisters it. */
  onEnd(told: () => void): () => void {
    this.#ending.add(told)
    return () => this.#ending.delete(told)
  }

  end(): void {
    this.hasEnded = true
    for (const told of this.#ending) told()
  }
}

export class SimBroker {
  rack: string | null = null
  readonly nodeId: number
  disk: SimDisk
  /** The running process, or null if the broker is down. */
  life: SimBrokerProcess | null = null
  /**
   * Number of active disk faults (failing syncs or a full disk). While it is positive, the process is allowed to halt.
   */
  excuses = 0
  /** Multiplier for the sync latency, used to simulate a slow disk. */
  slowness = 1
  /** The time added to every sync. */
  extraSyncMs = 0
  isDiskHung = false
  /** True if the broker joins an existing cluster instead of forming one. */
  joins: boolean
  /** The node ids in `--seeds`. If the list is not empty, `joins` is ignored. */
  seeds: readonly number[] = []
  /** Runs once, just before the next process starts. */
  beforeStart: (() => void) | null = null
  /** True if the data folder has been replaced by an older copy. */
  wasRolledBack = false
  readonly #around: SimBrokerEnvironment
  readonly #diskRandom: SimRandom
  #lives = 0
  #boots = 0
  /** The process that was starting when a disk fault was healed. It may still fail because of an earlier disk error. */
  #excusedStart: SimBrokerProcess | null = null

  constructor(nodeId: number, joins: boolean, around: SimBrokerEnvironment) {
    this.nodeId = nodeId
    this.joins = joins
    this.#around = around
    this.#diskRandom = new SimRandom(around.shape.seed, `disk ${nodeId}`)
    this.disk = this.#emptyDisk()
  }

  /** Ends the process and replaces its disk with an empty one. */
  wipe(): void {
    this.end(null)
    this.disk = this.#emptyDisk()
  }

  #emptyDisk(): SimDisk {
    const { world, shape } = this.#around
    const syncMs = (): number =>
      Math.min(1_500, this.#diskRandom.exponential(shape.syncMsMean) * this.slowness) + this.extraSyncMs
    const disk = new SimDisk(new SimClock(world), {
      syncMs,
      isHung: () => this.isDiskHung,
      readMs: () => this.#diskRandom.exponential(shape.readMsMean ?? 0.1),
    })
    disk.fileGeneration = 0
    return disk
  }

  get isReady(): boolean {
    return this.life?.broker !== null && this.life?.broker !== undefined
  }

  /** Records that one disk fault has been healed. */
  mended(): void {
    this.excuses--
    this.#around.note(this, 'disk repaired')
    if (!this.isReady) this.#excusedStart = this.life
  }

  start(): void {
    const { beforeStart } = this
    this.beforeStart = null
    beforeStart?.()
    const { links } = this.#around
    const life = new SimBrokerProcess(this.disk.clock, links, (error) => this.#broke(life, formatErrorWithStack(error)))
    this.life = life
    this.#lives++
    this.#around.note(this, 'starting')
    this.#run(life).catch((error: unknown) => this.#broke(life, `failed to start: ${formatErrorWithStack(error)}`))
  }

  async #run(life: SimBrokerProcess): Promise<void> {
    const { shape, links, archive, pushSender } = this.#around
    const random = new SimRandom(shape.seed, `broker ${this.nodeId} ${this.#lives}`)
    const note = (event: string, fields?: unknown): void => this.#around.note(this, event, fields)
    const events: EventLogger = { info: note, warn: note, error: note }
    const disk = await this.#diskFor(life, random, events)
    const folder = { disk, codec: bunCodec, random, events }
    const origin = await this.#origin(life, disk, random)
    const { identity, isFounder } = await DataFolder.open(folder, { ...origin, nodeId: this.nodeId }, ['journal'])
    this.#around.onIdentity(this, identity.clusterId)
    life.seedStatus = { kind: 'member', clusterId: identity.clusterId }
    life.peer = identity
    links.attach(life)
    const sizes = new SimRandom(shape.seed, `skip index ${this.nodeId}`)
    const options: BrokerOptions = {
      cronTimes: cachingCronEvaluator,
      disk,
      clock: life.clock,
      random,
      codec: bunCodec,
      freeing: POISONING,
      ...(shape.recentBytesMax !== undefined && { recentBytesMax: shape.recentBytesMax, directBytesMin: 1 }),
      meter: life.meter,
      events,
      ...(pushSender && { pushSender: pushSender(life.clock) }),
      settings: {
        ...(shape.hasScrub === true && { scrub: { intervalMs: 1_000, bytesPerS: 8 << 20 } }),
        skipIndexShape: { blockBytes: sizes.pick([16, 64, 256]), hashBits: sizes.pick([4, 23]) },
        budgets: { skipIndexBytesMax: sizes.pick([10_000, 1_000_000]) },
        batchPieceBytes: 8,
        autoCreateTopics: true,
        topicDefaults: {
          partitions: 1,
          replicationFactor: 3,
          config: { flush: shape.isLazy ? 'os' : 'group', replicaLagMsMax: shape.lagMsMax },
        },
        foreignFiles: ['journal'],
        ...(archive && { archive: { archive: archive(this.nodeId, life.clock), cacheBytes: ARCHIVE_CACHE_BYTES } }),
      },
      cluster: {
        peers: life.peers,
        joins: this.seeds.length > 0 ? !isFounder : this.joins,
        address: `http://${this.nodeId}`,
        rack: this.rack,
        rebuildAfterMs: shape.rebuildAfterMs ?? 0,
        bootId: `${this.#boots}`,
      },
      metadataSnapshotBytes: shape.metadataSnapshotBytes,
      scheduleSnapshotBytes: shape.metadataSnapshotBytes,
      eraseJournalHalf: async () => life.journaled?.eraseJournalHalf(),
      halt: (why, error) => this.#broke(life, `halted: ${why}: ${formatErrorWithStack(error)}`),
    }
    life.parts = await startBrokerComponents(options)
    // Call the constructor directly, because `Broker.start` does not expose the parts.
    life.broker = Reflect.construct(Broker, [options, life.parts]) as Broker
    note('ready')
  }

  /** Determines the cluster of the data folder, as `connectToCluster` does. */
  async #origin(
    life: SimBrokerProcess,
    disk: Disk,
    random: SimRandom,
  ): Promise<{ clusterId?: string; isFounder?: boolean }> {
    if (this.seeds.length === 0) return { clusterId: CLUSTER_ID }
    if (disk.exists('identity') || disk.exists('identity.copy')) return {}
    const formation = await discoverClusterFromSeeds(this, life, random, this.#around)
    return formation.kind === 'join' ? { clusterId: formation.clusterId } : { isFounder: true }
  }

  async #diskFor(life: SimBrokerProcess, random: SimRandom, events: EventLogger): Promise<Disk> {
    const { disk } = this
    if (!this.#around.shape.isJournaled) return disk
    const around = { codec: bunCodec, random, events }
    return (life.journaled = await JournaledDisk.open(disk, around, isSegmentPath, JOURNAL))
  }

  /** Shuts the broker down gracefully, as on SIGTERM. */
  close(closed: () => void): void {
    const { life } = this
    const { broker } = life!
    life!.isClosing = true
    this.#around.note(this, 'closing')
    const closing = async (): Promise<void> => {
      broker!.stopTakingWork()
      await broker!.close()
      await life!.journaled?.close()
    }
    closing().then(
      () => {
        if (this.life !== life) return
        this.end(null)
        closed()
      },
      (error: unknown) => this.#broke(life!, `failed to close: ${formatErrorWithStack(error)}`),
    )
  }

  /**
   * Kills the process. If `outcome` is not null, the host also loses power, and `outcome` selects the writes that
   * survive.
   */
  end(outcome: PowerLossPolicy | null): void {
    const { life, disk } = this
    this.#around.onEnding(this)
    this.#around.note(this, outcome === null ? 'killed' : 'power lost')
    this.life = null
    disk.die()
    life?.end()
    if (life?.peer !== undefined) this.#around.links.detach(life, outcome !== null)
    if (outcome !== null) this.#boots++
    this.disk = outcome === null ? disk.kill() : disk.powerLoss(outcome)
  }

  #broke(life: SimBrokerProcess, why: string): void {
    if (this.life !== life) return
    this.#around.note(this, why)
    const isExcused =
      this.disk.hasFailed || (life === this.#excusedStart && !this.isReady && why.includes('the disk is full'))
    this.end(null)
    // The broker restarts when its disk fault is healed, or immediately if the fault was healed before the broker
    // halted.
    if (this.excuses > 0) return
    if (isExcused) this.start()
    else this.#around.onBroken(this, why)
  }
}

function formatErrorWithStack(error: unknown): string {
  return error instanceof Error ? `${error.message}\n${error.stack ?? ''}` : String(error)
}
