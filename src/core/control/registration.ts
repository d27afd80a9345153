// Registers the local broker at startup, sends its heartbeats and announces its shutdown. If the controller no longer
// knows the registration, for example after a controller failover, the broker registers again.
//
// Heartbeats also renew the leader lease. The lease runs from the send time of the last acknowledged heartbeat and
// expires before the session can. A leader that checks its lease therefore never serves requests at the same time as
// its successor, unless a clock is faulty.

import { isPlanted, topicIdOf } from '../base/index.ts'
import {
  type BrokerReply,
  NEWEST_FEATURE_LEVEL,
  isCountedOn,
  type PartitionName,
  REPLICAS_LEVEL,
  SESSION_MS,
} from '../cluster/index.ts'
import type { Random } from '../ports/index.ts'
import type { FeatureLevels } from './feature-levels.ts'
import type { Forwarding } from './forwarding.ts'
import type { Metadata, MetadataRefusal } from './metadata.ts'
import type { Timers } from '../timers/index.ts'
import type { Quorum } from './voters.ts'

export interface RegistrationWorld {
  readonly nodeId: number
  readonly directoryId: string
  readonly site: { readonly address: string; readonly rack: string | null }
  readonly metadata: Metadata
  readonly forwarding: Forwarding
  readonly quorum: Quorum
  readonly levels: FeatureLevels
  readonly timers: Timers
  readonly random: Random
  /** Lists the partitions whose local replica is unusable. */
  readonly damaged: () => Iterable<PartitionName>
  readonly uncleanFlush: 'group' | 'os' | null
}

/**
 * Heartbeat interval below feature level 2, which has no failover. It is well below the lease duration, so that a
 * leader has a lease when the cluster reaches level 2.
 */
const HEARTBEAT_ALONE_MS = 1_000
/** Several heartbeats fit in `BROKER_SESSION_TIMEOUT_MS`, so losing one is harmless. */
const HEARTBEAT_MS = 500
/** Maximum time to wait for a heartbeat response before scheduling the next heartbeat. */
const ANSWER_MS = 1_000
const LEASE_MS = SESSION_MS - 1_000
/** A shorter interval for a fenced broker or a failed heartbeat, so that the broker can lead again soon. */
const FENCED_MS = 200
/** Maximum number of corrupt replicas in one heartbeat. Later heartbeats report the rest. */
const DAMAGED_MAX = 1_000
/** Maximum time to wait for the controller to acknowledge a shutdown. */
const FAREWELL_MS = 500

export class Registration {
  readonly #world: RegistrationWorld
  /** Identifies this process. */
  readonly incarnationId: string
  #brokerEpoch = 0
  #isClosed = false
  #leaseEndMs = 0
  /** The response to the most recent heartbeat. */
  #answered: Promise<unknown> = Promise.resolve()

  constructor(world: RegistrationWorld) {
    this.#world = world
    const bytes = new Uint8Array(20)
    world.random.fill(bytes)
    this.incarnationId = topicIdOf(bytes)
  }

  /** Whether the local image includes this broker's registration, and therefore all earlier records. */
  get isCaughtUp(): boolean {
    const { metadata, nodeId } = this.#world
    return this.#brokerEpoch > 0 && metadata.image.broker(nodeId)?.brokerEpoch === this.#brokerEpoch
  }

  /** Whether this broker may serve requests as a partition leader. */
  get hasLease(): boolean {
    const { metadata, timers } = this.#world
    if (NARU_PLANTS && isPlanted('ignore-lease')) return true
    return metadata.image.featureLevel < REPLICAS_LEVEL || timers.nowMs() < this.#leaseEndMs
  }

  async register(): Promise<BrokerReply | MetadataRefusal> {
    const { nodeId, directoryId, site, metadata, forwarding, uncleanFlush } = this.#world
    const reply = await forwarding.submit({
      kind: 'register-broker',
      nodeId,
      incarnationId: this.incarnationId,
      directoryId,
      rack: site.rack,
      address: site.address,
      isCaughtUp: metadata.isController,
      epochAtLeast: metadata.leaderEpoch,
      featureLevel: NEWEST_FEATURE_LEVEL,
      ...(uncleanFlush !== null && { uncleanFlush }),
    })
    if (reply.kind === 'registered') this.#brokerEpoch = reply.brokerEpoch
    return reply
  }

  /** Starts sending heartbeats. */
  start(): void {
    void this.#beat()
  }

  async #beat(): Promise<void> {
    if (this.#isClosed) return
    const { timers, quorum, levels, metadata } = this.#world
    const sentMs = timers.nowMs()
    const answered = this.#heartbeat(false)
    this.#answered = answered
    const reply = await this.#within(ANSWER_MS, answered)
    if (this.#isClosed) return
    if (reply?.kind === 'stale-broker') await this.register()
    const isWell = reply?.kind === 'heard' && !reply.isFenced
    if (isWell) this.#leaseEndMs = sentMs + LEASE_MS
    void quorum.grow()
    void levels.settle()
    const replicates = metadata.image.featureLevel >= REPLICAS_LEVEL
    const heartbeatMs = replicates ? HEARTBEAT_MS : HEARTBEAT_ALONE_MS
    timers.at(timers.nowMs() + (isWell ? heartbeatMs : FENCED_MS), { expire: () => void this.#beat() })
  }

  /** Awaits `promise`, or returns null after `ms`. */
  #within<Value>(ms: number, promise: Promise<Value>): Promise<Value | null> {
    const { timers } = this.#world
    return new Promise((resolve) => {
      const late = timers.at(timers.nowMs() + ms, { expire: () => resolve(null) })
      void promise.then((value) => {
        timers.cancel(late)
        resolve(value)
      })
    })
  }

  #heartbeat(isStopping: boolean): Promise<BrokerReply | MetadataRefusal> {
    const { nodeId, forwarding } = this.#world
    const { isCaughtUp } = this
    const damaged = this.#damaged()
    return forwarding.submit({
      kind: 'broker-heartbeat',
      nodeId,
      brokerEpoch: this.#brokerEpoch,
      isCaughtUp,
      isStopping,
      featureLevel: NEWEST_FEATURE_LEVEL,
      ...(damaged.length > 0 && { damaged }),
    })
  }

  /** Returns the unusable local replicas that the metadata still lists as leader, in sync or eligible. */
  #damaged(): readonly PartitionName[] {
    const { metadata, nodeId } = this.#world
    if (metadata.image.featureLevel < REPLICAS_LEVEL || (NARU_PLANTS && isPlanted('hide-damage'))) return []
    const named: PartitionName[] = []
    for (const name of this.#world.damaged()) {
      if (named.length === DAMAGED_MAX) break
      const topic = metadata.image.topicById(name.topicId)
      const partition = topic?.partitions.find((one) => one.partition === name.partition)
      if (partition !== undefined && isCountedOn(partition, nodeId)) named.push(name)
    }
    return named
  }

  /**
   * Announces the shutdown to the controller. The lease ends first, because the controller may elect other leaders even
   * if its response is lost. The previous heartbeat must complete before the announcement. If it arrived later, it
   * would unfence this broker, and leaders would wait for a replica that has stopped.
   */
  async close(): Promise<void> {
    this.#isClosed = true
    this.#leaseEndMs = 0
    const farewell = this.#answered.then(() => this.#heartbeat(true))
    await this.#within(FAREWELL_MS, farewell)
  }
}
