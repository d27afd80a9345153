// What groups and queues still need of a topic: asked of each of their coordinators before a topic lets go of what is done.

import type { TopicId } from '../base/index.ts'
import type { TopicImage } from '../cluster/index.ts'
import type { TopicRoutes } from '../replicas/index.ts'
import type { CoordinatorRefusal } from '../contracts/index.ts'
import type { Coordinators, OnLedPartition } from './coordinators.ts'

export interface NeededAsk {
  readonly by: 'groups' | 'queues'
  /** The partition of their internal topic. */
  readonly coordinator: number
  readonly topicId: TopicId
}

export interface Needed {
  readonly kind: 'needed'
  /** The lowest offset that is needed of each partition. One that is absent is not needed by any that this coordinator has. */
  readonly offsets: readonly { readonly partition: number; readonly offset: number }[]
  /** The queues of the topic. */
  readonly queues: readonly { readonly queue: string; readonly deletesDone: boolean }[]
}

/** What the coordinator of the partition that is asked for needs, if it is on this broker. */
export async function neededAt(
  coordinators: Coordinators<OnLedPartition & { needed(topic: TopicImage): Promise<Needed | CoordinatorRefusal> }>,
  { image }: TopicRoutes,
  { coordinator: partition, topicId }: NeededAsk,
): Promise<Needed | CoordinatorRefusal> {
  const topic = image.topicById(topicId)
  const coordinator = await coordinators.at(partition)
  if ('kind' in coordinator) return coordinator
  return topic === null ? { kind: 'coordinator-loading' } : coordinator.needed(topic)
}

/** Keeps the lowest offset of each partition. */
export class LowestOffsets {
  readonly #offsets = new Map<number, number>()

  add(partition: number, offset: number): void {
    this.#offsets.set(partition, Math.min(offset, this.#offsets.get(partition) ?? Infinity))
  }

  /** Infinity: nobody needs the partition. */
  of(partition: number): number {
    return this.#offsets.get(partition) ?? Infinity
  }

  all(): { partition: number; offset: number }[] {
    return [...this.#offsets].map(([partition, offset]) => ({ partition, offset }))
  }
}
