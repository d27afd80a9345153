// The production metadata stack of one broker (log, vote, snapshots, driver, runtime and cluster state machine) on a
// simulated disk, clock and network. The node can be killed, lose power or its data folder, and restart.

import { MetadataService } from '../../../src/core/cluster/membership/metadata.ts'
import type { Meter, Peer } from '../../../src/core/foundation/ports/index.ts'
import { type ReplicaId, replicaIdOf } from '../../../src/core/cluster/raft/index.ts'
import { GroupCommit } from '../../../src/core/storage/volume/index.ts'
import { bunCodec } from '../../../src/edge/host/index.ts'
import { SimClock } from '../clock.ts'
import { type PowerLossPolicy, SimDisk } from '../disk.ts'
import { SimRandom } from '../random.ts'
import type { SimWorld } from '../world.ts'
import { QuorumSimPeers, type QuorumPeerNetwork } from './sim-peers.ts'
import type { QuorumSwarmConfig } from './swarm.ts'

const meter: Meter = {
  counter: () => ({ add: () => {} }),
  gauge: () => {},
  histogram: () => ({ observe: () => {} }),
}

const CLOSE_MS_MAX = 12_000

export interface QuorumNodeEnvironment {
  readonly world: SimWorld
  readonly swarm: QuorumSwarmConfig
  readonly wires: QuorumPeerNetwork
  /** Injected bug: the node responds to read-only requests without confirming its leadership. */
  readonly isUnconfirmed: boolean
  readonly note: (node: SimQuorumNode, event: string) => void
  readonly fail: (why: string) => void
}

export class SimQuorumNode {
  readonly nodeId: number
  /** Number of the current data folder. It is incremented by each wipe. */
  folder = 1
  disk: SimDisk
  metadata: MetadataService | null = null
  peers: QuorumSimPeers | null = null
  /** Incremented on each start and stop, so that callbacks of an earlier process can be ignored. */
  life = 0
  isRunning = false
  /** True if a sync failure has been injected, so that the node is allowed to halt. */
  mayHalt = false
  slowness = 1
  readonly #around: QuorumNodeEnvironment
  readonly #diskRandom: SimRandom

  constructor(nodeId: number, around: QuorumNodeEnvironment) {
    this.nodeId = nodeId
    this.#around = around
    this.#diskRandom = new SimRandom(around.swarm.seed, `disk ${nodeId}`)
    this.disk = this.#emptyDisk()
  }

  get peer(): Peer {
    return { nodeId: this.nodeId, directoryId: `folder${this.folder}` }
  }

  get replica(): ReplicaId {
    return replicaIdOf(this.nodeId, this.peer.directoryId)
  }

  /** Starts the process. If `joins` is true, the node joins an existing quorum instead of forming one. */
  start(joins: boolean): void {
    const { swarm, wires, note } = this.#around
    const life = ++this.life
    const { disk } = this
    const { clock } = disk
    this.isRunning = true
    this.peers = new QuorumSimPeers(this.nodeId, wires)
    wires.attach(this)
    const halt = (why: string, error: unknown): void => this.#onHalt(life, `${why}: ${String(error)}`)
    const say = (event: string): void => note(this, event)
    const events = { info: () => {}, warn: say, error: say }
    note(this, 'start')
    MetadataService.open({
      world: { disk, codec: bunCodec, clock, events, commits: new GroupCommit(disk, clock, meter, halt) },
      random: new SimRandom(swarm.seed, `node ${this.nodeId} ${life}`),
      nodeId: this.nodeId,
      replica: this.replica,
      joins,
      isUsed: false,
      peers: this.peers,
      defaults: { partitions: 1, replicationFactor: 3, config: {} },
      snapshotBytes: swarm.snapshotBytes,
      options: swarm.options,
      halt,
    }).then(
      (metadata) => {
        if (life !== this.life) return
        this.metadata = metadata
        if (this.#around.isUnconfirmed) Object.assign(metadata.quorum, { confirm: () => null })
      },
      (error: unknown) => this.#onRefused(life, error),
    )
  }

  /**
   * Shuts the node down gracefully. The run fails if this takes too long, regardless of the state of the other nodes.
   */
  close(done: () => void): void {
    const { life, metadata } = this
    let isClosed = false
    this.#around.note(this, 'closing')
    metadata!.close().then(
      () => {
        isClosed = true
        if (life !== this.life) return
        this.end(null)
        done()
      },
      // The close rejects if a sync failed, and the node has then halted.
      () => (isClosed = true),
    )
    this.#around.world.after(CLOSE_MS_MAX * Math.max(1, this.slowness), () => {
      if (!isClosed && life === this.life) this.#around.fail(`node ${this.nodeId} failed to close`)
    })
  }

  /** Kills the process. The page cache survives unless `outcome` specifies a power loss. */
  end(outcome: PowerLossPolicy | null): void {
    this.#around.note(this, outcome === null ? 'killed' : 'power lost')
    if (this.isRunning) this.#stop()
    this.disk = outcome === null ? this.disk.kill() : this.disk.powerLoss(outcome)
  }

  /** Replaces the data folder with an empty one, which gives the node a new replica id. */
  wipe(): void {
    if (this.isRunning) this.#stop()
    this.folder++
    this.disk = this.#emptyDisk()
    this.#around.note(this, `wiped, new replica id ${this.replica}`)
  }

  #stop(): void {
    this.life++
    this.isRunning = false
    this.metadata = null
    this.mayHalt = false
    this.disk.die()
    this.#around.wires.detach(this)
  }

  #emptyDisk(): SimDisk {
    const { world, swarm } = this.#around
    return new SimDisk(new SimClock(world), {
      syncMs: () => Math.min(1_500, this.#diskRandom.exponential(swarm.syncMsMean) * this.slowness),
    })
  }

  #onHalt(life: number, why: string): void {
    if (life !== this.life) return
    if (!this.mayHalt) this.#around.fail(`node ${this.nodeId} halted: ${why}`)
    this.#around.note(this, 'halted')
    this.#stop()
    this.disk = this.disk.kill()
  }

  #onRefused(life: number, error: unknown): void {
    if (life !== this.life) return
    if (!this.mayHalt && !/disk is full|no space/.test(String(error)))
      this.#around.fail(`node ${this.nodeId} failed to start: ${String(error)}`)
    this.#around.note(this, 'failed to start')
    this.#stop()
    this.disk = this.disk.kill()
  }
}
