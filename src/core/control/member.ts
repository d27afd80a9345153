// The broker as one of a cluster: its commands go to the controller, it is registered, heard, and may come to vote. A broker alone
// is all of that by itself.

import type { AccessCommand, AccessReply, OperatorCommand, OperatorReply, PartitionName } from '../cluster/index.ts'
import type { Events, Peers, Random } from '../ports/index.ts'
import { StartRefused } from '../quorum/index.ts'
import type { DataFolderIdentity } from '../volume/index.ts'
import { Failures } from './failures.ts'
import { FeatureLevels, type RaisePolicy } from './feature-levels.ts'
import type { QuorumCommand, QuorumReply, UpgradeCluster, UpgradeReply } from './commands.ts'
import { Forwarding } from './forwarding.ts'
import type { Metadata, MetadataRefusal } from './metadata.ts'
import { Registration } from './registration.ts'
import type { Timers } from '../timers/index.ts'
import { Quorum } from './voters.ts'

export interface BrokerCluster {
  peers: Peers
  /** A fresh folder waits to be taken in by the others; else it forms a cluster of its own. */
  joins: boolean
  /** Where other brokers and clients find this one: a URL. */
  address: string
  rack: string | null
  /** Of this machine since it was last started; absent or null: it does not tell. */
  bootId?: string | null
}

export interface ClusterMemberWorld {
  readonly identity: DataFolderIdentity
  /** Null: the broker is alone. */
  readonly cluster: BrokerCluster | null
  readonly peers: Peers
  readonly metadata: Metadata
  readonly timers: Timers
  readonly random: Random
  readonly events: Events
  /** This start forms the cluster: its data folder is new and it joins no other. */
  readonly forms: boolean
  /** When the feature level is raised without being asked for. */
  readonly raisePolicy: RaisePolicy
  /** Partitions whose data cannot be used on this broker: the controller elects others for them. */
  readonly damaged: () => Iterable<PartitionName>
  /** See `RegisterBroker`. */
  readonly uncleanFlush: 'group' | 'os' | null
}

const REGISTER_AGAIN_MS = 200
/** A stop waits no longer than this for others to lead. */
const GIVE_UP_MS = 3_000

export class ClusterMember {
  readonly forwarding: Forwarding
  readonly #quorum: Quorum
  readonly #levels: FeatureLevels
  readonly #world: ClusterMemberWorld
  readonly #registration: Registration

  constructor(world: ClusterMemberWorld) {
    const { identity, cluster, peers, metadata, timers, random, events, raisePolicy, damaged, uncleanFlush } = world
    const { nodeId, directoryId } = identity
    this.#world = world
    this.#quorum = new Quorum(metadata, timers, events)
    this.#levels = new FeatureLevels(metadata, timers, events, raisePolicy)
    const deciders = { quorum: this.#quorum, levels: this.#levels }
    const failures = new Failures({ nodeId, peers, metadata, timers, events })
    metadata.onDeciding = () => failures.lookAtAll()
    this.forwarding = new Forwarding({ nodeId, peers, timers, random, metadata, failures, ...deciders })
    this.#registration = new Registration({
      nodeId,
      directoryId,
      site: { address: cluster?.address ?? '', rack: cluster?.rack ?? null },
      metadata,
      forwarding: this.forwarding,
      ...deciders,
      timers,
      random,
      damaged,
      uncleanFlush,
    })
  }

  /** Identifies this process in its registration. */
  get incarnationId(): string {
    return this.#registration.incarnationId
  }

  /** Whether this broker may answer as the leader of a partition at this moment. One that is alone always may. */
  get hasLease(): boolean {
    return this.#world.cluster === null || this.#registration.hasLease
  }

  /** As far as this broker knows. Null: nobody decides. */
  get controller(): number | null {
    return this.#world.metadata.controller
  }

  get voters(): readonly number[] {
    return this.#quorum.voters
  }

  /** Resolves when this broker knows all that was answered anywhere before this was asked; to why not, where it cannot. */
  async catchUp(): Promise<MetadataRefusal | null> {
    if (this.#world.cluster === null) return null
    const reply = await this.forwarding.submit({ kind: 'look' })
    if (reply.kind === 'no-controller' || reply.kind === 'closing') return reply
    return reply.kind === 'done' ? null : { kind: 'no-controller' }
  }

  changeVoters(command: QuorumCommand): Promise<QuorumReply | MetadataRefusal> {
    return this.forwarding.submit(command)
  }

  /** What an operator asks of partitions and brokers. */
  operate(command: OperatorCommand): Promise<OperatorReply | MetadataRefusal> {
    return this.forwarding.submit(command)
  }

  /** Changes who may do what. */
  changeAccess(command: AccessCommand): Promise<AccessReply | MetadataRefusal> {
    return this.forwarding.submit(command)
  }

  /** Raises the feature level of the cluster, or says which brokers are in the way. */
  upgrade(command: UpgradeCluster): Promise<UpgradeReply | MetadataRefusal> {
    return this.forwarding.submit(command)
  }

  /**
   * This start becomes known; under new epochs from here on it leads what it led. One of several waits for the controller, and
   * until it has heard all that came before: by less it would take good folders for strays.
   */
  async register(): Promise<void> {
    const { cluster, events, timers } = this.#world
    let awaitsReplacement = false
    for (let isWaiting = false; ; isWaiting = true) {
      const reply = await this.#registration.register()
      const { unreadable } = this.#world.metadata
      if (unreadable !== null) throw unreadable
      if (reply.kind === 'registered' && this.#registration.isCaughtUp) return this.#raiseAlone()
      if (reply.kind === 'level-too-low') throw new StartRefused(levelTooLow(reply.knows, reply.level))
      if (reply.kind === 'epoch-out-of-bounds') throw new StartRefused(epochOutOfBounds(reply))
      if (reply.kind === 'foreign-directory') {
        const { nodeId, address } = reply
        if (cluster === null) throw new StartRefused(foreignDirectory(nodeId, address))
        if (!awaitsReplacement)
          events.error('replacement-required', { nodeId, command: `naru cluster replace ${nodeId}` })
        awaitsReplacement = true
      }
      if (reply.kind === 'no-space' && cluster === null) {
        throw new StartRefused(
          'cannot write the metadata log because the disk is full. Free some disk space and restart the broker.',
        )
      }
      if (!isWaiting) events.warn('waiting-for-controller', { why: reply.kind })
      await new Promise<void>((resolve) => {
        timers.at(timers.nowMs() + REGISTER_AGAIN_MS, { expire: resolve })
      })
    }
  }

  async #raiseAlone(): Promise<void> {
    const { identity, metadata, forms } = this.#world
    if (!this.#levels.raisesAlone(metadata.image, identity.nodeId, forms)) return
    // Refused where another registers at this moment, or the disk is full: then it is raised by hand, or at another start.
    await this.upgrade({ kind: 'upgrade-cluster', isDryRun: false })
  }

  /** From now on it is heard. Nobody listens to one that is alone. */
  start(): void {
    if (this.#world.cluster !== null) this.#registration.start()
  }

  /**
   * Lets others decide and lead in this broker's place, before it stops, while it still serves everybody. What nobody else can lead, it
   * leads to the end. Resolves when its own replicas have followed, or when that takes too long.
   */
  async giveUpLeads(): Promise<void> {
    const { cluster, timers } = this.#world
    if (cluster === null) return
    let isLate = false
    const late = new Promise<void>((resolve) => {
      timers.at(timers.nowMs() + GIVE_UP_MS, { expire: () => resolve() })
    }).then(() => void (isLate = true))
    await Promise.race([late, this.#giveUpLeads(() => isLate)])
  }

  async #giveUpLeads(isLate: () => boolean): Promise<void> {
    const { metadata, identity } = this.#world
    await metadata.handOver()
    while (!isLate()) {
      const reply = await this.operate({ kind: 'leave-leads', nodeId: identity.nodeId })
      if (reply.kind !== 'leaders-balanced' || reply.left === 0) return
    }
  }

  async close(): Promise<void> {
    if (this.#world.cluster !== null) await this.#registration.close()
    this.forwarding.close()
  }
}

function levelTooLow(knows: number, level: number): string {
  return (
    `the cluster is at feature level ${level}, but this version supports only levels up to ${knows}. Upgrade ` +
    'Naru on this broker.'
  )
}

function epochOutOfBounds({ epochAtLeast, epochMax }: { epochAtLeast: number; epochMax: number }): string {
  return (
    `the metadata in this data directory is at epoch ${epochAtLeast}, but the cluster accepts at most ` +
    `${epochMax}. The directory is corrupt or belongs to another cluster. To rejoin as a new broker, run naru ` +
    'rejoin --as-new'
  )
}

function foreignDirectory(nodeId: number, address: string): string {
  return (
    `broker ID ${nodeId} is registered to another data directory (the broker at ${address}). Start with that ` +
    'directory, or with an empty directory and a different --node-id.'
  )
}
