// Limits the number of partitions on a broker. Each open partition uses memory, and file descriptors while it is
// active. A command that would exceed the limit is rejected by the broker that received it, before it reaches the
// controller, so it is never partly applied.
//
// Only this broker's partitions are counted. A full broker may therefore reject a topic that the controller could have
// placed on another, and the client must use that broker instead. Internal topics are exempt, because groups depend on
// them.

import { limits } from '../../foundation/base/index.ts'
import type { ClusterImage, TopicCommand, TopicDefaults } from '../../cluster/metadata/index.ts'
import type { PartitionLimitRefusal } from '../contracts/index.ts'

/** The number of open partitions on this broker, in total and per topic. */
export interface OpenPartitionCounts {
  readonly count: number
  countOf(topic: string): number
}

/** The partitions requested by one command. Those that are already open are not counted twice. */
interface PendingPartitions {
  readonly topic: string
  readonly asked: number
  /**
   * The topic's partition count before this command. It includes partitions that earlier commands are still creating.
   */
  readonly openBefore: number
}

export class PartitionLimitEnforcer {
  readonly partitionsMax: number
  readonly #defaults: TopicDefaults
  /** The commands that are in flight or whose partitions are still being opened. */
  readonly #pending = new Set<PendingPartitions>()

  constructor(partitionsMax: number, defaults: TopicDefaults) {
    this.partitionsMax = partitionsMax
    this.#defaults = defaults
  }

  /**
   * Runs a command unless it would exceed the partition limit. The controller can reply before the new partitions are
   * open. They therefore count as pending until the promise returned by `followed` resolves.
   */
  async submit<Reply>(
    command: TopicCommand,
    image: ClusterImage,
    open: OpenPartitionCounts,
    run: () => Promise<Reply>,
    followed: () => Promise<void>,
  ): Promise<Reply | PartitionLimitRefusal> {
    const request = this.#requestIn(command, image)
    if (request === null) return run()
    const { topic, asked } = request
    const { partitionsMax } = this
    const partitions = open.count + this.#countPending(open, null)
    if (partitions + asked > partitionsMax) return { kind: 'too-many-partitions', partitions, asked, partitionsMax }
    const pending = { topic, asked, openBefore: open.countOf(topic) + this.#countPending(open, topic) }
    this.#pending.add(pending)
    try {
      return await run()
    } finally {
      void followed().then(() => this.#pending.delete(pending))
    }
  }

  /**
   * Counts the partitions that have been requested but are not open yet. `only` limits the count to one topic. If it is
   * null, all topics are counted.
   */
  #countPending(open: OpenPartitionCounts, only: string | null): number {
    let count = 0
    for (const { topic, asked, openBefore } of this.#pending) {
      if (only !== null && topic !== only) continue
      count += Math.max(0, asked - Math.max(0, open.countOf(topic) - openBefore))
    }
    return count
  }

  /**
   * Returns the number of partitions that a command creates, or null if it creates none. An invalid count is left for
   * the controller to reject.
   */
  #requestIn(command: TopicCommand, image: ClusterImage): { topic: string; asked: number } | null {
    if (command.kind !== 'create-topic' && command.kind !== 'add-partitions' && command.kind !== 'resize-topic')
      return null
    const topic = image.topicNamed(command.name)
    let asked = 0
    if (command.kind === 'create-topic') {
      if (topic === null) asked = boundedCount(command.partitions ?? this.#defaults.partitions)
    } else if (topic !== null) {
      asked = boundedCount(command.count) - topic.partitions.filter(({ state }) => state === 'active').length
      // A resize keeps the old partitions.
      if (command.kind === 'resize-topic' && asked !== 0) asked = boundedCount(command.count)
    }
    return asked > 0 ? { topic: command.name, asked } : null
  }
}

function boundedCount(count: number): number {
  return Number.isSafeInteger(count) && count > 0 && count <= limits.PARTITIONS_PER_TOPIC_MAX ? count : 0
}
