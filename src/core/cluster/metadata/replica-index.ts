// An immutable index from each broker to the partitions that have a replica on it. With it, the failure or restart of a
// broker costs time in proportion to that broker's partitions, and not to those of the cluster.

import { PersistentMap, type TopicId } from '../../foundation/base/index.ts'

/** A broker's share of the replicas that partitions will have when their reassignments have finished. */
export interface BrokerLoad {
  replicas: number
  /** The number of partitions for which the broker is the preferred leader. */
  leaders: number
}

interface IndexedTopic {
  readonly replicationFactor: number
  readonly partitions: readonly {
    readonly replicas: readonly number[]
    readonly removing: readonly number[]
    readonly replicasWanted?: number
  }[]
}

/** A broker's part of one topic. */
interface TopicShare extends BrokerLoad {
  readonly topicId: TopicId
  /** The ascending positions of the broker's partitions in the topic's list. */
  readonly positions: number[]
}

interface BrokerShare extends Readonly<BrokerLoad> {
  readonly topics: PersistentMap<TopicShare>
}

/** A topic in which a partition has fewer replicas than it should have. */
interface Shortage {
  readonly topicId: TopicId
  /** The lowest number of replicas of such a partition. */
  readonly fewest: number
}

const NO_SHARE: BrokerShare = { replicas: 0, leaders: 0, topics: PersistentMap.empty() }

export class ReplicaIndex {
  static readonly empty = new ReplicaIndex(new Map(), PersistentMap.empty())
  readonly #brokers: ReadonlyMap<number, BrokerShare>
  readonly #shortages: PersistentMap<Shortage>

  private constructor(brokers: ReadonlyMap<number, BrokerShare>, shortages: PersistentMap<Shortage>) {
    this.#brokers = brokers
    this.#shortages = shortages
  }

  /** Returns the topics that have a replica on the broker, in the order of `ClusterImage.topics`. */
  topicsOn(nodeId: number): Iterable<{ readonly topicId: TopicId; readonly positions: readonly number[] }> {
    return (this.#brokers.get(nodeId) ?? NO_SHARE).topics.values()
  }

  /** Returns a copy of each broker's load, by node id. */
  loads(): Map<number, BrokerLoad> {
    return new Map(Array.from(this.#brokers, ([nodeId, { replicas, leaders }]) => [nodeId, { replicas, leaders }]))
  }

  /** Yields the topics in which a partition lacks a replica that one of `brokerCount` brokers could hold. */
  *topicsLackingReplicas(brokerCount: number): Iterable<TopicId> {
    for (const { topicId, fewest } of this.#shortages.values()) if (fewest < brokerCount) yield topicId
  }

  /** Returns the index with the topic's current replicas. `topic` is undefined if the topic has been deleted. */
  with(topicId: TopicId, topic: IndexedTopic | undefined): ReplicaIndex {
    const shares = new Map<number, TopicShare>()
    const newShare = (): TopicShare => ({ topicId, positions: [], replicas: 0, leaders: 0 })
    let fewest = Infinity
    topic?.partitions.forEach(({ replicas, removing, replicasWanted }, position) => {
      let retained = 0
      for (const nodeId of replicas) {
        const share = shares.getOrInsertComputed(nodeId, newShare)
        share.positions.push(position)
        if (removing.includes(nodeId)) continue
        share.replicas++
        if (retained++ === 0) share.leaders++
      }
      if (retained < (replicasWanted ?? topic.replicationFactor)) fewest = Math.min(fewest, retained)
    })
    const brokers = new Map(this.#brokers)
    for (const nodeId of shares.keys()) brokers.getOrInsert(nodeId, NO_SHARE)
    for (const [nodeId, { replicas, leaders, topics }] of brokers) {
      const [before, after] = [topics.get(topicId), shares.get(nodeId)]
      if (before === after) continue
      brokers.set(nodeId, {
        replicas: replicas - (before?.replicas ?? 0) + (after?.replicas ?? 0),
        leaders: leaders - (before?.leaders ?? 0) + (after?.leaders ?? 0),
        topics: after === undefined ? topics.without(topicId) : topics.with(topicId, after),
      })
    }
    const shortages =
      fewest === Infinity ? this.#shortages.without(topicId) : this.#shortages.with(topicId, { topicId, fewest })
    return new ReplicaIndex(brokers, shortages)
  }
}
