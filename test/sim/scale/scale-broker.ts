// The two kinds of broker in the scale simulation. A complete broker has partition logs and replicates them. A metadata
// broker runs only the production control plane: the quorum, the controller, heartbeats and the metadata image. In
// place of replication, it proposes a returning follower for the ISR of each partition that it leads.

import { topicIdFromRandomBytes } from '../../../src/core/foundation/base/index.ts'
import type { ClusterImage } from '../../../src/core/cluster/metadata/index.ts'
import { ClusterMember, MetadataService } from '../../../src/core/cluster/membership/index.ts'
import type { Meter } from '../../../src/core/foundation/ports/index.ts'
import { replicaIdOf } from '../../../src/core/cluster/raft/index.ts'
import { Timers } from '../../../src/core/foundation/timers/index.ts'
import { type DataFolderIdentity, GroupCommit } from '../../../src/core/storage/volume/index.ts'
import { bunCodec } from '../../../src/edge/host/index.ts'
import { SimClock } from '../clock.ts'
import { type NetworkedProcess, type SimPeerNetwork, SimPeers } from '../cluster/links.ts'
import { SimBroker } from '../cluster/sim-broker.ts'
import { SimDisk } from '../disk.ts'
import { SimRandom } from '../random.ts'
import type { SimWorld } from '../world.ts'

export interface ScaleEnvironment {
  readonly world: SimWorld
  readonly links: SimPeerNetwork
  readonly fail: (why: string) => void
}

export interface ControlPlane {
  readonly metadata: MetadataService
  readonly member: ClusterMember
}

export interface ScaleBroker {
  readonly nodeId: number
  /** Null until the broker is ready, and while it is down. */
  readonly control: ControlPlane | null
  start(): void
  kill(): void
  /** Shuts the broker down as SIGTERM does. */
  stop(): Promise<void>
}

const SEED = 1
const SYNC_MS_MEAN = 1
const SNAPSHOT_BYTES = 16 << 20
/** The time that the replicas of a returning broker take to catch up. */
const CATCH_UP_MS = 200
const meter: Meter = { counter: () => ({ add() {} }), gauge() {}, histogram: () => ({ observe() {} }) }

const rackOf = (nodeId: number): string => `rack-${nodeId % 3}`

export class CompleteBroker implements ScaleBroker {
  readonly nodeId: number
  readonly #broker: SimBroker

  constructor(nodeId: number, { world, links, fail }: ScaleEnvironment) {
    this.nodeId = nodeId
    this.#broker = new SimBroker(nodeId, nodeId > 1, {
      world,
      links,
      shape: {
        seed: SEED,
        isJournaled: false,
        syncMsMean: SYNC_MS_MEAN,
        metadataSnapshotBytes: SNAPSHOT_BYTES,
        isLazy: false,
        lagMsMax: 10_000,
      },
      brokerOf: () => null,
      onIdentity() {},
      note() {},
      onEnding() {},
      onBroken: (_, why) => fail(`broker ${nodeId}: ${why}`),
    })
    this.#broker.rack = rackOf(nodeId)
  }

  get control(): ControlPlane | null {
    return this.#broker.life?.parts ?? null
  }

  start(): void {
    this.#broker.start()
  }

  kill(): void {
    this.#broker.end(null)
  }

  async stop(): Promise<void> {
    await this.control!.member.resignLeaderships()
    await new Promise<void>((resolve) => this.#broker.close(resolve))
  }
}

export class MetadataBroker implements ScaleBroker {
  readonly nodeId: number
  control: (ControlPlane & { readonly timers: Timers }) | null = null
  readonly #around: ScaleEnvironment
  #disk: SimDisk
  #process: NetworkedProcess | null = null
  #starts = 0

  constructor(nodeId: number, around: ScaleEnvironment) {
    this.nodeId = nodeId
    this.#around = around
    const random = new SimRandom(SEED, `disk ${nodeId}`)
    this.#disk = new SimDisk(new SimClock(around.world), { syncMs: () => random.exponential(SYNC_MS_MEAN) })
  }

  start(): void {
    const { links, fail } = this.#around
    const directoryBytes = new Uint8Array(20)
    new SimRandom(SEED, `folder ${this.nodeId}`).fill(directoryBytes)
    const process: NetworkedProcess = {
      peer: { nodeId: this.nodeId, directoryId: topicIdFromRandomBytes(directoryBytes) },
      clock: this.#disk.clock,
      peers: new SimPeers(links, () => process),
      fail: (error) => fail(`broker ${this.nodeId}: ${error instanceof Error ? error.stack : String(error)}`),
    }
    this.#process = process
    links.attach(process)
    this.#run(process).catch((error) => process.fail(error))
  }

  async #run(process: NetworkedProcess): Promise<void> {
    const { peer, clock, peers } = process
    const { nodeId } = this
    const disk = this.#disk
    const isUsed = this.#starts++ > 0
    const joins = nodeId > 1
    const random = new SimRandom(SEED, `broker ${nodeId} ${this.#starts}`)
    const events = { info() {}, warn() {}, error() {} }
    const halt = (why: string, error: unknown): void => process.fail(`${why}: ${String(error)}`)
    const metadata = await MetadataService.open({
      world: { disk, codec: bunCodec, clock, events, commits: new GroupCommit(disk, clock, meter, halt) },
      random,
      nodeId,
      replica: replicaIdOf(nodeId, peer.directoryId),
      joins,
      isUsed,
      peers,
      defaults: { partitions: 1, replicationFactor: 3, config: {} },
      snapshotBytes: SNAPSHOT_BYTES,
      halt,
    })
    const timers = new Timers(clock)
    const member = new ClusterMember({
      identity: peer as DataFolderIdentity,
      cluster: { peers, joins, address: `http://${nodeId}`, rack: rackOf(nodeId) },
      peers,
      metadata,
      timers,
      random,
      events,
      forms: !joins && !isUsed,
      raisePolicy: 'lone',
      findStartRefusal: () => null,
      damaged: () => [],
      uncleanFlush: null,
    })
    await member.register()
    metadata.onBrokers = () => clock.after(CATCH_UP_MS, () => this.#expandIsrs(metadata.image, member))
    member.start()
    this.control = { metadata, member, timers }
  }

  #expandIsrs(image: ClusterImage, member: ClusterMember): void {
    const { nodeId } = this
    const epochOf = (id: number): number => image.broker(id)!.brokerEpoch
    for (const [{ id: topicId }, known] of image.partitionsOn(nodeId)) {
      if (known.leader !== nodeId || known.isr.length === known.replicas.length) continue
      const isr = known.replicas.filter((id) => !image.broker(id)!.isFenced)
      if (isr.length === known.isr.length) continue
      const { partition, leaderEpoch, partitionEpoch } = known
      const proposal = { topicId, partition, leaderEpoch, partitionEpoch, isr, brokerEpochs: isr.map(epochOf) }
      void member.forwarding.submit({ kind: 'alter-partition', nodeId, brokerEpoch: epochOf(nodeId), ...proposal })
    }
  }

  kill(): void {
    this.control = null
    this.#disk.die()
    this.#around.links.detach(this.#process!, false)
    this.#disk = this.#disk.kill()
  }

  async stop(): Promise<void> {
    const { member, metadata, timers } = this.control!
    await member.resignLeaderships()
    await member.close()
    timers.close()
    await metadata.close()
    this.kill()
  }
}
