// Where the records of a topic go: its live replicas, the partitions that take new records, the slot table over them, and
// the configuration in force. Made anew when the metadata image or a replica changes; holders keep the one they began with.

import {
  minInSyncReplicasInForce,
  type ResolvedTopicConfig,
  resolveTopicConfig,
  type TopicConfig,
  type TopicConfigPatch,
  type TopicImage,
} from '../cluster/index.ts'
import { SlotTable } from '../record/index.ts'
import type { PlaceRefusal, ProduceRefusal } from '../contracts/index.ts'
import type { Replica } from './replica.ts'

/** Of a partition that no other broker holds a replica of. */
const REPLICAS_ALONE = 1

export class TopicRoute {
  readonly topic: TopicImage
  readonly config: TopicConfig
  readonly resolved: ResolvedTopicConfig
  /** Those that this broker leads, by partition number, rising. */
  readonly replicas: readonly Replica[]
  /** Partition numbers that take new records, rising; none where those that would are not open yet. */
  readonly active: readonly number[]
  /** In force for partitions that no other broker holds a replica of. */
  readonly minInSyncReplicas: number
  #slots: SlotTable | null = null

  readonly #defaults: TopicConfigPatch

  constructor(
    topic: TopicImage,
    defaults: TopicConfigPatch,
    replicas: readonly Replica[],
    active: readonly number[] = activeIn(topic),
  ) {
    this.topic = topic
    this.#defaults = defaults
    this.resolved = resolveTopicConfig(topic.config, defaults)
    this.config = this.resolved.config
    this.minInSyncReplicas = minInSyncReplicasInForce(this.resolved, REPLICAS_ALONE)
    this.replicas = replicas
    this.active = active
  }

  /** As records were routed when there were partitions below `end` only, and what has begun to retire since was active. */
  asOf(end: number, ms: number): TopicRoute {
    const active = this.topic.partitions
      .filter(
        ({ partition, retirement }) => partition < end && (retirement === undefined || retirement.retiredAt >= ms),
      )
      .map(({ partition }) => partition)
    if (active.join() === this.active.join()) return this
    return new TopicRoute(this.topic, this.#defaults, this.replicas, active)
  }

  /** Why `acks=all` cannot be given, for one partition or for any that takes records. */
  acksRefusal(acks: 'all' | '1' | '0', partition: number | null): ProduceRefusal | null {
    if (acks !== 'all') return null
    for (const replica of this.replicas) {
      if (partition === null ? replica.isRetiring : replica.partition !== partition) continue
      const inSyncReplicas = replica.inSyncCount
      const minInSyncReplicas = replica.isReplicated ? replica.minInSync : this.minInSyncReplicas
      if (inSyncReplicas >= minInSyncReplicas) continue
      return { kind: 'not-enough-replicas', topic: this.topic.name, inSyncReplicas, minInSyncReplicas }
    }
    return null
  }

  /** Other brokers lead some of the partitions. */
  get isSpanning(): boolean {
    return this.replicas.length < this.topic.partitions.length
  }

  /** Of the leader there is, or was last. Undefined: the topic has no such partition. */
  leaderEpoch(partition: number): number | undefined {
    const replica = this.replica(partition)
    if (replica !== null) return replica.leaderEpoch
    return this.topic.partitions.find((one) => one.partition === partition)?.leaderEpoch
  }

  has(partition: number): boolean {
    const { partitions } = this.topic
    return partitions[partition]?.partition === partition || partitions.some((one) => one.partition === partition)
  }

  /** Null: this broker leads no such partition. */
  replica(partition: number): Replica | null {
    const replica = this.replicas[partition]
    if (replica?.partition === partition) return replica
    // Others before it have been removed.
    return this.replicas.find((other) => other.partition === partition) ?? null
  }

  /** Why no replica of this partition answers here: there is none of that number, or this broker has yet to open it. */
  missing(partition: number): PlaceRefusal {
    if (this.has(partition)) return { kind: 'loading' }
    return {
      kind: 'unknown-partition',
      topic: this.topic.name,
      partition,
      partitionCount: this.topic.partitions.length,
    }
  }

  get slots(): SlotTable {
    this.#slots ??= new SlotTable(this.active)
    return this.#slots
  }
}

function activeIn({ partitions }: TopicImage): number[] {
  return partitions.filter(({ state }) => state === 'active').map(({ partition }) => partition)
}
