// Tells a service when a partition of a topic has resumed after an accepted data loss.

import { lossEpochOf, type TopicId } from '../../foundation/base/index.ts'
import type { TopicImage } from './image.ts'

export class LossObserver {
  /** The sum of the partitions' loss epochs, for each topic that has had a loss. It changes with every resumption. */
  readonly #sums = new Map<TopicId, number>()

  /** Whether the topic has a loss that the previous call for it did not see. */
  hasNewLoss(topic: TopicImage | null): boolean {
    if (topic === null) return false
    const sum = topic.partitions.reduce((total, { losses }) => total + lossEpochOf(losses), 0)
    if (sum === (this.#sums.get(topic.id) ?? 0)) return false
    this.#sums.set(topic.id, sum)
    return true
  }
}
