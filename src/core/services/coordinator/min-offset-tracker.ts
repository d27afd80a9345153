// Determines which offsets of a topic are still needed by groups and queues. All group and queue coordinators are
// queried before consumed records are deleted.

import type { TopicId } from '../../foundation/base/index.ts'
import type { TopicImage } from '../../cluster/metadata/index.ts'
import type { TopicRouter } from '../../data/replicas/index.ts'
import type { CoordinatorRefusal } from '../../data/contracts/index.ts'
import type { CoordinatorRegistry, ClosableCoordinator } from './coordinators.ts'

export interface MinRequiredOffsetsRequest {
  readonly by: 'groups' | 'queues'
  /** The partition of the internal topic whose coordinator is queried. */
  readonly coordinator: number
  readonly topicId: TopicId
}

export interface MinRequiredOffsets {
  readonly kind: 'needed'
  /**
   * The lowest required offset of each partition. A partition is omitted if no group or queue of this coordinator needs
   * it.
   */
  readonly offsets: readonly { readonly partition: number; readonly offset: number }[]
  /** The queues that consume the topic. */
  readonly queues: readonly { readonly queue: string; readonly deletesDone: boolean }[]
}

/**
 * Asks one coordinator for the lowest offsets of a topic that its groups or queues still need. Returns an error if that
 * coordinator is not on this broker.
 */
export async function queryMinRequiredOffsets(
  coordinators: CoordinatorRegistry<
    ClosableCoordinator & { needed(topic: TopicImage): Promise<MinRequiredOffsets | CoordinatorRefusal> }
  >,
  { image }: TopicRouter,
  { coordinator: partition, topicId }: MinRequiredOffsetsRequest,
): Promise<MinRequiredOffsets | CoordinatorRefusal> {
  const topic = image.topicById(topicId)
  const coordinator = await coordinators.at(partition)
  if ('kind' in coordinator) return coordinator
  return topic === null ? { kind: 'coordinator-loading' } : coordinator.needed(topic)
}

/** Tracks the lowest offset added for each partition. */
export class MinOffsetTracker {
  readonly #offsets = new Map<number, number>()

  add(partition: number, offset: number): void {
    this.#offsets.set(partition, Math.min(offset, this.#offsets.get(partition) ?? Infinity))
  }

  /** Returns the partition's lowest offset, or infinity if none was added. */
  of(partition: number): number {
    return this.#offsets.get(partition) ?? Infinity
  }

  all(): { partition: number; offset: number }[] {
    return [...this.#offsets].map(([partition, offset]) => ({ partition, offset }))
  }
}
