// A topic route holds the data needed to route records: the local leader replicas, the writable partitions, their slot
// table and the effective configuration. A new route is created whenever the metadata or a replica changes. Existing
// references keep the old one.

import { isSealed, setStartOf, type Partitioner } from '../../foundation/base/index.ts'
import {
  effectiveMinInSyncReplicas,
  findPartition,
  type ResolvedTopicConfig,
  resolveTopicConfig,
  type TopicConfig,
  type TopicConfigPatch,
  type TopicImage,
} from '../../cluster/metadata/index.ts'
import { HashSlotToPartitionTable } from '../../storage/record/index.ts'
import type { RoutingRefusal, ProduceRefusal } from '../contracts/index.ts'
import type { Replica } from './replica.ts'

/** The replica count of an unreplicated partition. */
const SINGLE_REPLICA_COUNT = 1

export class TopicRoutingTable {
  readonly topic: TopicImage
  readonly config: TopicConfig
  readonly resolved: ResolvedTopicConfig
  /** The topic settings in the configuration of this broker. */
  readonly defaults: TopicConfigPatch
  /** The replicas that this broker leads, in ascending partition order. */
  readonly replicas: readonly Replica[]
  /** The numbers of the partitions that accept new records, in ascending order. Empty if none of them is open yet. */
  readonly active: readonly number[]
  /** The effective minimum ISR size for unreplicated partitions. */
  readonly minInSyncReplicas: number
  readonly partitioner: Partitioner
  #slots: HashSlotToPartitionTable | null = null

  readonly #defaults: TopicConfigPatch

  constructor(
    topic: TopicImage,
    defaults: TopicConfigPatch,
    replicas: readonly Replica[],
    active: readonly number[] = activePartitions(topic),
    partitioner: Partitioner = topic.partitioner ?? 'naru',
  ) {
    this.topic = topic
    this.#defaults = defaults
    this.defaults = defaults
    this.resolved = resolveTopicConfig(topic.config, defaults)
    this.config = this.resolved.config
    this.minInSyncReplicas = effectiveMinInSyncReplicas(this.resolved, SINGLE_REPLICA_COUNT)
    this.replicas = replicas
    this.active = active
    this.partitioner = partitioner
  }

  /**
   * Returns the route as it was at time `ms`. At that time, the topic had only the partitions with numbers below `end`.
   * A partition that was retired later counts as active.
   */
  asOf(end: number, ms: number): TopicRoutingTable {
    const { topic } = this
    const start = setStartOf(topic, end - 1)
    // The partition numbers already show that the resize came later, so do not rely on the clocks for that.
    const beforeMs = isSealed(topic, start)
      ? Math.min(ms, topic.resizes!.find(({ firstPartition }) => firstPartition > start)!.resizedAt)
      : ms
    const active = topic.partitions
      .filter(
        ({ partition, retirement }) =>
          partition >= start && partition < end && (retirement?.retiredAt ?? Infinity) >= beforeMs,
      )
      .map(({ partition }) => partition)
    const partitioner = topic.partitionerChanges?.find(({ changedAt }) => ms <= changedAt)?.from ?? this.partitioner
    if (active.join() === this.active.join() && partitioner === this.partitioner) return this
    return new TopicRoutingTable(this.topic, this.#defaults, this.replicas, active, partitioner)
  }

  /**
   * Checks that there are enough in-sync replicas for `acks=all`, and returns an error if there are not. Checks the
   * given partition, or every writable partition if `partition` is null.
   */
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

  /** Whether other brokers lead some of the topic's partitions. */
  get hasRemotePartitions(): boolean {
    return this.replicas.length < this.topic.partitions.length
  }

  /** Returns the partition's latest leader epoch, or undefined if the topic has no such partition. */
  leaderEpoch(partition: number): number | undefined {
    return (this.replica(partition) ?? findPartition(this.topic, partition))?.leaderEpoch
  }

  has(partition: number): boolean {
    return findPartition(this.topic, partition) !== undefined
  }

  /** Returns the local leader replica, or null if this broker does not lead the partition. */
  replica(partition: number): Replica | null {
    const replica = this.replicas[partition]
    if (replica?.partition === partition) return replica
    // The index differs from the partition number if earlier partitions are missing from the list.
    for (const other of this.replicas) if (other.partition === partition) return other
    return null
  }

  /** Returns the error for a partition without a local replica: it either does not exist or is not open yet. */
  missingPartitionRefusal(partition: number): RoutingRefusal {
    if (this.has(partition)) return { kind: 'loading' }
    return {
      kind: 'unknown-partition',
      topic: this.topic.name,
      partition,
      partitionCount: this.topic.partitions.length,
    }
  }

  /** Whether clients that choose partitions themselves may disagree with the topic about the partition of a key. */
  get maySplitKeys(): boolean {
    return this.active.length > 1 && (this.config.kafkaProducers === 'on' || this.partitioner !== 'naru')
  }

  /** Whether Kafka clients have placed the topic's keys with a partitioner that is unknown. */
  get lacksPartitioner(): boolean {
    return this.topic.config.keysPlacedBy === 'kafka' && this.partitioner === 'naru' && this.active.length > 1
  }

  get slots(): HashSlotToPartitionTable {
    this.#slots ??= new HashSlotToPartitionTable(this.active, this.partitioner)
    return this.#slots
  }
}

function activePartitions({ partitions }: TopicImage): number[] {
  return partitions.filter(({ state }) => state === 'active').map(({ partition }) => partition)
}
