// Detects a data loss that an operator accepts while a poll is open. The poll's positions may then lie among the reused
// offsets, so the poll must end and the next one must start from the group's rewound offsets.

import { isResuming, lossEpochOf, type TopicId } from '../../foundation/base/index.ts'
import type { ClusterImage } from '../../cluster/metadata/index.ts'

export class PollLossCheck {
  /** The metadata from before the poll's positions were decided. */
  readonly before: ClusterImage
  readonly #routes: { readonly image: ClusterImage }

  constructor(before: ClusterImage, routes: { readonly image: ClusterImage }) {
    this.before = before
    this.#routes = routes
  }

  /** Whether the partition has resumed after a loss since the poll began. */
  hasResumed(topicId: TopicId, partition: number): boolean {
    const { image } = this.#routes
    if (image === this.before) return false
    return lossEpochOf(image.losses(topicId, partition)) !== lossEpochOf(this.before.losses(topicId, partition))
  }

  /** Whether the poll's position may be wrong. The leader can resume before this broker has learned of it. */
  isUnsafe(topicId: TopicId, partition: number): boolean {
    return this.hasResumed(topicId, partition) || isResuming(this.#routes.image.losses(topicId, partition))
  }
}
