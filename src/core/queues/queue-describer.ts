// Builds queue descriptions for the API and for metrics. A queue's committed view lacks two figures that must be read
// from the topic: the backlog of each partition and the append time of the oldest unacknowledged record.

import { type FetchSessionDependencies, OldestUnreadTimestampCache } from '../fetch/index.ts'
import { fetchOffsetBounds } from '../groups/index.ts'
import type { TopicRouter } from '../replicas/index.ts'
import type { QueueView } from './machine/commands.ts'
import type { DescribedQueue, QueuePartitionDescription } from './requests.ts'

type CountedQueue = Omit<DescribedQueue, 'oldestAt'>

const NO_UNACKNOWLEDGED_RECORDS = {
  firstHeld: null,
  firstLive: null,
  held: { ready: 0, leased: 0, waiting: 0, dead: 0 },
}

export class QueueDescriber {
  readonly #routes: TopicRouter
  readonly #fetchPath: FetchSessionDependencies
  /** Caches append times for metrics, which request the same offsets repeatedly. */
  readonly #times: OldestUnreadTimestampCache

  constructor(routes: TopicRouter, fetchPath: FetchSessionDependencies) {
    this.#routes = routes
    this.#fetchPath = fetchPath
    this.#times = new OldestUnreadTimestampCache(fetchPath)
  }

  /** Describes queues with cached append times, stopping before their total partition count exceeds `partitionsMax`. */
  async measure(
    views: Iterable<QueueView>,
    partitionsMax: number,
  ): Promise<readonly (DescribedQueue & { readonly topic: string })[]> {
    const measured: (CountedQueue & { readonly topic: string })[] = []
    let partitions = 0
    for (const view of views) {
      const topic = this.#routes.image.topicById(view.topicId)
      if (topic === null) continue
      partitions += topic.partitions.length
      if (partitions > partitionsMax) break
      measured.push({ ...(await this.#withBacklog(view)), topic: topic.name })
    }
    return this.#withOldestTime(measured, this.#times)
  }

  /** Describes one queue without using cached append times. */
  async describe(view: QueueView): Promise<DescribedQueue> {
    return (
      await this.#withOldestTime([await this.#withBacklog(view)], new OldestUnreadTimestampCache(this.#fetchPath))
    )[0]
  }

  /** Adds the backlog of each partition to a view, including partitions that the queue has not read yet. */
  async #withBacklog(view: QueueView): Promise<CountedQueue> {
    const topic = this.#routes.image.topicById(view.topicId)
    const known = new Map(view.places.map((position) => [position.partition, position]))
    const positions = (topic?.partitions ?? []).map(async ({ partition }): Promise<QueuePartitionDescription> => {
      const position = known.get(partition) ?? { partition, nextOffset: 0, ...NO_UNACKNOWLEDGED_RECORDS }
      const end = await fetchOffsetBounds(this.#fetchPath, view.topicId, partition)
      if ('kind' in end) return { ...position, backlog: null }
      return { ...position, backlog: Math.max(0, end.visibleEnd - Math.max(position.nextOffset, end.logStartOffset)) }
    })
    return { ...view, places: await Promise.all(positions) }
  }

  /** Adds to each queue the append time of its oldest record that is neither acknowledged nor dead. */
  async #withOldestTime<Counted extends CountedQueue>(
    queues: readonly Counted[],
    times: OldestUnreadTimestampCache,
  ): Promise<(Counted & Pick<DescribedQueue, 'oldestAt'>)[]> {
    const oldest = queues.flatMap(({ topicId, places }, queue) =>
      places
        .filter(({ firstLive, backlog }) => firstLive !== null || (backlog ?? 0) > 0)
        .map(({ partition, firstLive, nextOffset }) => {
          return { queue, topicId, partition, nextOffset: firstLive ?? nextOffset }
        }),
    )
    const ages: number[] = queues.map(() => Infinity)
    for (const { queue, appendedAt } of await times.lookUp(oldest)) ages[queue] = Math.min(ages[queue], appendedAt)
    return queues.map((queue, i) => ({ ...queue, oldestAt: ages[i] === Infinity ? null : ages[i] }))
  }
}
