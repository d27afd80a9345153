// Test harness with the leader and followers of one partition, connected by real feeds and links in one simulated
// world. Every message passes through the codec, and a test can drop it.

import { concatBytes } from '../../../src/core/base/index.ts'
import { topicIdOf } from '../../../src/core/base/ids.ts'
import type { HeldPartition } from '../../../src/core/replicas/held-partition.ts'
import { CatchUpPace } from '../../../src/core/replication/catch-up-pace.ts'
import {
  decodeReplicaMessage,
  encodeReplicaMessage,
  type ReplicaMessage,
} from '../../../src/core/replication/fetch-codec.ts'
import { FollowerFeed } from '../../../src/core/replication/follower-feed.ts'
import { LeaderLink } from '../../../src/core/replication/leader-link.ts'
import { Timers } from '../../../src/core/timers/index.ts'
import type { Assignment, PartitionConfig } from '../../../src/core/partition/index.ts'
import { SimClock } from '../../sim/clock.ts'
import { SimDisk } from '../../sim/disk.ts'
import { SimRandom } from '../../sim/random.ts'
import { World } from '../../sim/world.ts'
import { PartitionBench } from '../partition/partition-bench.ts'

const TOPIC_ID = topicIdOf(new Uint8Array(20).fill(7))

/** One broker with its replica of the partition. */
export class ReplicaSide {
  readonly nodeId: number
  readonly bench: PartitionBench
  readonly timers: Timers
  readonly held: HeldPartition

  constructor(nodeId: number, world: World, config: Partial<PartitionConfig>) {
    this.nodeId = nodeId
    this.bench = new PartitionBench(config, { nodeId, isAlone: false })
    this.bench.disk = new SimDisk(new SimClock(world))
    this.bench.open()
    this.timers = new Timers(this.bench.clock)
    this.held = { topicId: TOPIC_ID, partition: 0, live: this.bench.partition, isClosed: false } as HeldPartition
  }
}

export class ReplicationRig {
  readonly world = new World()
  readonly leader: ReplicaSide
  readonly faults: string[] = []
  /** The fetch responses that the leader has sent, in order. */
  readonly answers: ReplicaMessage[] = []
  /** Returns true for each message that should be dropped. */
  loses: (message: ReplicaMessage) => boolean = () => false
  readonly pace: CatchUpPace
  /** Limit on the message numbers of one replication session. */
  numbersMax = 2 ** 31
  readonly #links = new Map<number, LeaderLink>()
  readonly #feeds = new Map<number, FollowerFeed>()
  readonly #config: Partial<PartitionConfig>
  readonly #isStreamed: boolean

  constructor(config: Partial<PartitionConfig> = {}, catchUpBytesPerS = 0, isStreamed = true) {
    this.#isStreamed = isStreamed
    this.#config = config
    this.pace = new CatchUpPace(catchUpBytesPerS)
    this.leader = new ReplicaSide(1, this.world, config)
    this.leader.bench.onChange = (change) => {
      if (change === 'appended') for (const feed of this.#feeds.values()) feed.wake(this.leader.held)
    }
  }

  lead(isr: readonly number[], replicas: readonly number[], partitionEpoch = 1): void {
    const assignment: Assignment = { leaderEpoch: 1, partitionEpoch, replicas, isr, minInSync: 1 }
    this.leader.bench.run(this.leader.bench.partition.becomeLeader(assignment))
  }

  /** Starts a follower with an empty disk. */
  follow(nodeId: number, leaderEpoch = 1): ReplicaSide {
    const side = new ReplicaSide(nodeId, this.world, this.#config)
    const { leader } = this
    const random = new SimRandom(1, `link ${nodeId}`)
    const deliver = (sent: ReplicaMessage, take: (message: never) => void): boolean => {
      const message = decodeReplicaMessage(concatBytes(encodeReplicaMessage(sent)))
      if (message.kind === 'malformed' || message.kind === 'passed-over') throw new Error(message.kind)
      if (message.kind === 'answer') this.answers.push(message)
      if (!this.loses(message)) this.world.after(0.1, () => take(message as never))
      return true
    }
    const feed = new FollowerFeed(nodeId, {
      timers: leader.timers,
      pace: this.pace,
      heldOf: () => leader.held,
      nextTurn: (run) => leader.bench.clock.nextTurn(run),
      send: (_, sent) => {
        return deliver(sent, (message: ReplicaMessage) => {
          if (message.kind === 'answer') side.bench.commits.atOnce(() => link.onAnswer(message))
          else if (message.kind === 'unknown') link.onUnknown(message)
        })
      },
      onBehind: () => {},
    })
    const link = new LeaderLink(1, {
      timers: side.timers,
      random,
      brokerEpoch: () => nodeId,
      heldOf: () => side.held,
      mayStream: () => this.#isStreamed,
      send: (_, sent) => deliver(sent, (message) => feed.onFetch(message)),
      onFault: (_, why) => this.faults.push(why),
      numbersMax: this.numbersMax,
    })
    this.#feeds.set(nodeId, feed)
    this.#links.set(nodeId, link)
    side.bench.onChange = (change) => {
      if (change === 'synced') link.changed(side.held)
      if (change === 'cut') link.placeAnew(side.held)
      if (change === 'refused') link.refused(side.held)
    }
    side.bench.partition.becomeFollower(leaderEpoch)
    link.follow(side.held)
    link.up()
    return side
  }

  /** Moves a follower to a new leader epoch within its existing session. */
  followOn({ nodeId, bench, held }: ReplicaSide, leaderEpoch: number): void {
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
