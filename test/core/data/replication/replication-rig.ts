// Test harness with the leader and followers of one partition, connected by real feeds and links in one simulated
// world. Every message passes through the codec, and a test can drop it.

import { concatBytes } from '../../../../src/core/foundation/base/index.ts'
import { topicIdFromRandomBytes } from '../../../../src/core/foundation/base/ids.ts'
import type { LocalPartition } from '../../../../src/core/data/replicas/local-partition.ts'
import { CatchUpThrottle } from '../../../../src/core/data/replication/catch-up-throttle.ts'
import {
  decodeReplicaMessage,
  encodeReplicaMessage,
  type ReplicaMessage,
} from '../../../../src/core/data/replication/fetch-codec.ts'
import { FollowerFetchSession } from '../../../../src/core/data/replication/follower-fetch-session.ts'
import { ReplicaFetcher } from '../../../../src/core/data/replication/replica-fetcher.ts'
import { Timers } from '../../../../src/core/foundation/timers/index.ts'
import type { LeaderAssignment, PartitionConfig } from '../../../../src/core/storage/partition/index.ts'
import { SimClock } from '../../../sim/clock.ts'
import { SimDisk } from '../../../sim/disk.ts'
import { SimRandom } from '../../../sim/random.ts'
import { SimWorld } from '../../../sim/world.ts'
import { PartitionRig } from '../../storage/partition/partition-bench.ts'

const TOPIC_ID = topicIdFromRandomBytes(new Uint8Array(20).fill(7))

/** One broker with its replica of the partition. */
export class ReplicaHost {
  readonly nodeId: number
  readonly bench: PartitionRig
  readonly timers: Timers
  readonly held: LocalPartition

  constructor(nodeId: number, world: SimWorld, config: Partial<PartitionConfig>) {
    this.nodeId = nodeId
    this.bench = new PartitionRig(config, { nodeId, isAlone: false })
    this.bench.disk = new SimDisk(new SimClock(world))
    this.bench.open()
    this.timers = new Timers(this.bench.clock)
    this.held = { topicId: TOPIC_ID, partition: 0, live: this.bench.partition, isClosed: false } as LocalPartition
  }
}

export class ReplicationRig {
  /** Whether the leader's sends fail. */
  isChannelFull = false
  readonly world = new SimWorld()
  readonly leader: ReplicaHost
  readonly faults: string[] = []
  /** The fetch responses that the leader has sent, in order. */
  readonly answers: ReplicaMessage[] = []
  /** Returns true for each message that should be dropped. */
  loses: (message: ReplicaMessage) => boolean = () => false
  readonly pace: CatchUpThrottle
  /** Limit on the message numbers of one replication session. */
  numbersMax = 2 ** 31
  readonly #links = new Map<number, ReplicaFetcher>()
  readonly #feeds = new Map<number, FollowerFetchSession>()
  readonly #config: Partial<PartitionConfig>

  constructor(config: Partial<PartitionConfig> = {}, catchUpBytesPerS = 0) {
    this.#config = config
    this.pace = new CatchUpThrottle(catchUpBytesPerS)
    this.leader = new ReplicaHost(1, this.world, config)
    this.leader.bench.onChange = (change) => {
      if (change === 'appended') for (const feed of this.#feeds.values()) feed.wake(this.leader.held)
    }
  }

  lead(isr: readonly number[], replicas: readonly number[], partitionEpoch = 1): void {
    const assignment: LeaderAssignment = { leaderEpoch: 1, partitionEpoch, replicas, isr, minInSync: 1 }
    this.leader.bench.run(this.leader.bench.partition.becomeLeader(assignment))
  }

  /** Starts a follower with an empty disk. */
  follow(nodeId: number, leaderEpoch = 1): ReplicaHost {
    const side = new ReplicaHost(nodeId, this.world, this.#config)
    const { leader } = this
    const random = new SimRandom(1, `link ${nodeId}`)
    const deliver = (sent: ReplicaMessage, take: (message: never) => void): boolean => {
      const message = decodeReplicaMessage(concatBytes(encodeReplicaMessage(sent)))
      if (message.kind === 'malformed' || message.kind === 'passed-over') throw new Error(message.kind)
      if (message.kind === 'answer') this.answers.push(message)
      if (!this.loses(message)) this.world.after(0.1, () => take(message as never))
      return true
    }
    const feed = new FollowerFetchSession(nodeId, {
      timers: leader.timers,
      throttle: this.pace,
      localPartition: () => leader.held,
      yieldToEventLoop: (run) => leader.bench.clock.yieldToEventLoop(run),
      send: (_, sent) => {
        if (this.isChannelFull) return false
        return deliver(sent, (message: ReplicaMessage) => {
          if (message.kind === 'answer') side.bench.commits.commitImmediately(() => link.onResponse(message))
          else if (message.kind === 'unknown') link.onUnknown(message)
        })
      },
      onBehind: () => {},
    })
    const link = new ReplicaFetcher(1, {
      isCongested: () => false,
      hasSpaceFor: () => true,
      timers: side.timers,
      random,
      brokerEpoch: () => nodeId,
      localPartition: () => side.held,
      send: (_, sent) => deliver(sent, (message) => feed.onFetch(message)),
      onInvalidResponse: (_, why) => this.faults.push(why),
      numbersMax: this.numbersMax,
    })
    this.#feeds.set(nodeId, feed)
    this.#links.set(nodeId, link)
    side.bench.onChange = (change) => {
      if (change === 'synced') link.changed(side.held)
      if (change === 'cut') link.resetPosition(side.held)
      if (change === 'refused') link.onDiskFull(side.held)
    }
    side.bench.partition.becomeFollower(leaderEpoch)
    link.follow(side.held)
    link.up()
    return side
  }

  sentBytesTo(nodeId: number): number {
    return this.#feeds.get(nodeId)!.sentBytes
  }

  /** Moves a follower to a new leader epoch within its existing session. */
  followOn({ nodeId, bench, held }: ReplicaHost, leaderEpoch: number): void {
    bench.partition.becomeFollower(leaderEpoch)
    this.#links.get(nodeId)!.follow(held)
  }

  /** Disconnects the follower's link. `join` reconnects it. */
  cut(nodeId: number): void {
    this.#links.get(nodeId)!.down()
    this.#feeds.get(nodeId)!.down()
  }

  join(nodeId: number): void {
    this.#links.get(nodeId)!.up()
  }

  pass(ms: number): void {
    this.leader.bench.clock.pass(ms)
  }
}
