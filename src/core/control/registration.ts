// This broker among the others: it registers at each start and sends heartbeats from then on. If the controller does not know it any
// more, as its registration was lost with a leader, it registers again. A broker that stops says so.
//
// Heartbeats also carry the lease to lead. It runs from the sending of the last one that was answered, and ends before the controller
// can have fenced this broker for silence: a leader that looks at it never answers beside its successor, unless a clock is wrong.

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
  /** Partitions whose data cannot be used on this broker. */
  readonly damaged: () => Iterable<PartitionName>
  readonly uncleanFlush: 'group' | 'os' | null
}

/** Below feature level 2 no other broker takes over. It is well below the lease, so that a leader has one when level 2 is taken up. */
const HEARTBEAT_ALONE_MS = 1_000
/** Several fit a session (SESSION_MS in core/cluster), so that one lost on the way costs nothing. */
const HEARTBEAT_MS = 500
/** An answer that takes longer is not waited for: the next heartbeat goes out. */
const ANSWER_MS = 1_000
const LEASE_MS = SESSION_MS - 1_000
/** While it leads nothing it is heard more often, to lead again soon. */
const FENCED_MS = 200
/** More are named in the heartbeats to come. */
const DAMAGED_MAX = 1_000
/** A stop is told at most so long. */
const FAREWELL_MS = 500

export class Registration {
  readonly #world: RegistrationWorld
  /** Identifies this process. */
  readonly incarnationId: string
  #brokerEpoch = 0
  #isClosed = false
  #leaseEndMs = 0
  /** The answer to the last heartbeat. */
  #answered: Promise<unknown> = Promise.resolve()

  constructor(world: RegistrationWorld) {
    this.#world = world
    const bytes = new Uint8Array(20)
    world.random.fill(bytes)
    this.incarnationId = topicIdOf(bytes)
  }

  /** This broker's image holds its own registration, and so all that came before. */
  get isCaughtUp(): boolean {
    const { metadata, nodeId } = this.#world
    return this.#brokerEpoch > 0 && metadata.image.broker(nodeId)?.brokerEpoch === this.#brokerEpoch
  }

  /** Whether this broker may answer as a leader. */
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

  /** From now on it is heard. */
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

  /** Null: it took longer. */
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

  /** Of the partitions that cannot be used here, those that the metadata still counts on. */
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
   * Says that it stops, if anybody is there to hear it. The controller lets others lead once it has heard that, so the lease ends before,
   * also where no answer comes. A heartbeat that the controller hears after that would bring this broker back, and leaders would wait for a
   * replica that is gone: the last one is answered first.
   */
  async close(): Promise<void> {
    this.#isClosed = true
    this.#leaseEndMs = 0
    const farewell = this.#answered.then(() => this.#heartbeat(true))
    await this.#within(FAREWELL_MS, farewell)
  }
}
