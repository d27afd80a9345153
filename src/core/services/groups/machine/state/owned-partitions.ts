// The partitions that a member owns. Each is stored with the generation at which the member most recently acquired it.
// That generation distinguishes a current commit from a late commit that the member sent during an earlier period of
// ownership.

import type { TopicId } from '../../../../foundation/base/index.ts'
import type { AssignedPartitions } from './records.ts'

export class OwnedPartitions {
  readonly #since = new Map<TopicId, Map<number, number>>()
  #size = 0

  static of(...lists: readonly (readonly AssignedPartitions[])[]): OwnedPartitions {
    const holding = new OwnedPartitions()
    for (const list of lists) {
      for (const { topicId, partitions, since } of list) {
        for (const partition of partitions) holding.put(topicId, partition, since)
      }
    }
    return holding
  }

  get size(): number {
    return this.#size
  }

  /** Returns the generation at which the member acquired the partition, or null if it does not own it. */
  since(topicId: TopicId, partition: number): number | null {
    return this.#since.get(topicId)?.get(partition) ?? null
  }

  put(topicId: TopicId, partition: number, since: number): void {
    let topic = this.#since.get(topicId)
    if (topic === undefined) {
      topic = new Map()
      this.#since.set(topicId, topic)
    }
    if (!topic.has(partition)) this.#size++
    topic.set(partition, since)
  }

  /**
   * Converts to the format of the member record: grouped by topic id and generation, with partitions in ascending
   * order.
   */
  toRecord(): readonly AssignedPartitions[] {
    const lists: AssignedPartitions[] = []
    for (const [topicId, topic] of this.#since) {
      const bySince = new Map<number, number[]>()
      for (const [partition, since] of topic) {
        const list = bySince.get(since)
        if (list === undefined) bySince.set(since, [partition])
        else list.push(partition)
      }
      for (const [since, list] of bySince) lists.push({ topicId, since, partitions: list.sort((a, b) => a - b) })
    }
    return lists.sort((a, b) => (a.topicId === b.topicId ? a.since - b.since : a.topicId < b.topicId ? -1 : 1))
  }
}
