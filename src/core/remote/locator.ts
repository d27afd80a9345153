// Where the leader of a partition is at present, as the metadata of this broker says, and who is to be told when that changes.

import type { TopicId } from '../base/index.ts'
import type { ClusterDelta, ClusterImage, TopicImage } from '../cluster/index.ts'
import type { PlaceRefusal } from '../contracts/index.ts'

export type Location =
  | { readonly kind: 'led'; readonly nodeId: number }
  /** No broker leads it, until one is elected or comes back. */
  | { readonly kind: 'leaderless' }
  /** The topic or the partition is not there any more. */
  | { readonly kind: 'gone'; readonly refusal: PlaceRefusal }

/** Stands at a partition for as long as a request lasts. */
export interface Mover {
  readonly topicId: TopicId
  /** Something about the topic has changed: its leaders perhaps. */
  topicChanged(): void
}

export class Locator {
  readonly #nodeId: number
  readonly #image: () => ClusterImage
  readonly #movers = new Map<TopicId, Set<Mover>>()

  constructor(nodeId: number, image: () => ClusterImage) {
    this.#nodeId = nodeId
    this.#image = image
  }

  locate(topicId: TopicId, name: string, partition: number): Location {
    const topic = this.#image().topicById(topicId)
    if (topic === null) return { kind: 'gone', refusal: { kind: 'unknown-topic', topic: name, recentlyDeleted: true } }
    const { partitions } = topic
    const likely = partitions[partition]
    // Numbers have gaps where partitions have been removed.
    const found = likely?.partition === partition ? likely : partitions.find((one) => one.partition === partition)
    if (found === undefined) {
      const partitionCount = topic.partitions.length
      return { kind: 'gone', refusal: { kind: 'unknown-partition', topic: name, partition, partitionCount } }
    }
    return found.leader === null ? { kind: 'leaderless' } : { kind: 'led', nodeId: found.leader }
  }

  /** A broker of this one's rack whose replica is in sync, the leader before others. Null: there is none. */
  nearest(topicId: TopicId, partition: number, isUp: (nodeId: number) => boolean): number | null {
    const image = this.#image()
    const rack = image.broker(this.#nodeId)?.rack ?? null
    const found = image.topicById(topicId)?.partitions.find((one) => one.partition === partition)
    if (rack === null || found === undefined) return null
    const near = found.isr.filter((one) => image.broker(one)?.rack === rack && isUp(one))
    return near.find((one) => one === found.leader) ?? near[0] ?? null
  }

  /** Whether the topic has as many partitions as when that picture of it was taken. */
  isAsWide({ id, nextPartition }: TopicImage): boolean {
    return this.#image().topicById(id)?.nextPartition === nextPartition
  }

  /** What a client is told while the leader is not there or does not answer. */
  notLed(topicId: TopicId, name: string, partition: number): PlaceRefusal {
    const location = this.locate(topicId, name, partition)
    if (location.kind === 'gone') return location.refusal
    const broker = location.kind === 'led' ? this.#image().broker(location.nodeId) : null
    const leader = broker === null ? null : { nodeId: broker.nodeId, address: broker.address }
    return { kind: 'not-leader', topic: name, leader }
  }

  attend(mover: Mover): void {
    const movers = this.#movers.get(mover.topicId)
    if (movers === undefined) this.#movers.set(mover.topicId, new Set([mover]))
    else movers.add(mover)
  }

  leave(mover: Mover): void {
    const movers = this.#movers.get(mover.topicId)
    if (movers?.delete(mover) === true && movers.size === 0) this.#movers.delete(mover.topicId)
  }

  /** Called with every change of the metadata, once the replicas of this broker have followed it. */
  follow({ changed, removed }: ClusterDelta): void {
    for (const topicId of [...changed.map(({ id }) => id), ...removed]) {
      for (const mover of [...(this.#movers.get(topicId) ?? [])]) mover.topicChanged()
    }
  }
}
