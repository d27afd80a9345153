// How many partitions a broker takes on: every one costs memory for as long as it is open, and a descriptor while it is used. A command
// that would make more is refused where a client gave it, before the controller hears of it, so nothing is half done.
//
// The count is of partitions that are open on this broker. In a cluster the controller may place a new topic on another broker; a broker
// that is full then refuses what another one could hold, and the client asks that one. Internal topics are exempt: groups need theirs.

import { limits } from '../base/index.ts'
import type { ClusterImage, TopicCommand, TopicDefaults } from '../cluster/index.ts'
import type { PartitionsRefusal } from '../contracts/index.ts'

/** Partitions that are open on this broker now: all, and those of one topic. */
export interface OpenPartitions {
  readonly count: number
  countOf(topic: string): number
}

/** Partitions that a command asked for. Those of them that are open already are not counted a second time. */
interface Pending {
  readonly topic: string
  readonly asked: number
  /** So many of the topic are open before the first of these is, those of earlier commands among them. */
  readonly openBefore: number
}

export class PartitionQuota {
  readonly partitionsMax: number
  readonly #defaults: TopicDefaults
  /** Of commands that have no answer yet, or whose partitions are still being opened. */
  readonly #pending = new Set<Pending>()

  constructor(partitionsMax: number, defaults: TopicDefaults) {
    this.partitionsMax = partitionsMax
    this.#defaults = defaults
  }

  /**
   * Runs a command unless it makes more partitions than there is room for beside the `open` ones. A command may be answered before its
   * partitions are open; they count as pending until `followed`, asked for after the answer, says that all of them are.
   */
  async submit<Reply>(
    command: TopicCommand,
    image: ClusterImage,
    open: OpenPartitions,
    run: () => Promise<Reply>,
    followed: () => Promise<void>,
  ): Promise<Reply | PartitionsRefusal> {
    const request = this.#requestIn(command, image)
    if (request === null) return run()
    const { topic, asked } = request
    const { partitionsMax } = this
    const partitions = open.count + this.#pendingBeside(open, null)
    if (partitions + asked > partitionsMax) return { kind: 'too-many-partitions', partitions, asked, partitionsMax }
    const pending = { topic, asked, openBefore: open.countOf(topic) + this.#pendingBeside(open, topic) }
    this.#pending.add(pending)
    try {
      return await run()
    } finally {
      void followed().then(() => this.#pending.delete(pending))
    }
  }

  /** Asked for and not open yet: of one topic, or of all for null. */
  #pendingBeside(open: OpenPartitions, only: string | null): number {
    let count = 0
    for (const { topic, asked, openBefore } of this.#pending) {
      if (only !== null && topic !== only) continue
      count += Math.max(0, asked - Math.max(0, open.countOf(topic) - openBefore))
    }
    return count
  }

  /** Null where none are made. A count that no topic can have is left to the controller, which says what is wrong with it. */
  #requestIn(command: TopicCommand, image: ClusterImage): { topic: string; asked: number } | null {
    if (command.kind !== 'create-topic' && command.kind !== 'add-partitions') return null
    const topic = image.topicNamed(command.name)
    let asked = 0
    if (command.kind === 'create-topic') {
      if (topic === null) asked = boundedCount(command.partitions ?? this.#defaults.partitions)
    } else if (topic !== null) {
      asked = boundedCount(command.count) - topic.partitions.filter(({ state }) => state === 'active').length
    }
    return asked > 0 ? { topic: command.name, asked } : null
  }
}

function boundedCount(count: number): number {
  return Number.isSafeInteger(count) && count > 0 && count <= limits.PARTITIONS_PER_TOPIC_MAX ? count : 0
}
