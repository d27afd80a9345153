// Remembers which brokers have no room for a moving partition. Only the controller keeps this, in
// memory: the brokers repeat their reports, so its successor learns it again.

import type { TopicId } from '../../../foundation/base/index.ts'
import type { ClusterCommandOf } from '../command-schemas.ts'
import { type ClusterImage, findPartition } from '../image.ts'

const NOBODY: ReadonlySet<number> = new Set()

export class DeclinedMoves {
  readonly #moves = new Map<string, { topicId: TopicId; partition: number; nodeIds: Set<number> }>()

  /** Adds a broker's report, and forgets the moves that have ended. */
  add(image: ClusterImage, { nodeId, partitions }: ClusterCommandOf<'decline-moves'>): void {
    for (const { topicId, partition } of partitions)
      this.#moves.getOrInsert(`${topicId}/${partition}`, { topicId, partition, nodeIds: new Set() }).nodeIds.add(nodeId)
    this.forgetEnded(image)
  }

  forgetEnded(image: ClusterImage): void {
    for (const [key, { topicId, partition }] of this.#moves)
      if (!findPartition(image.topicById(topicId), partition)?.adding.length) this.#moves.delete(key)
  }

  brokersOf(topicId: TopicId, partition: number): ReadonlySet<number> {
    return this.#moves.get(`${topicId}/${partition}`)?.nodeIds ?? NOBODY
  }
}
