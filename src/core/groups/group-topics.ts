// Topics as the group machines of this broker know them: the metadata image, and the offsets of the partitions that are open here.
// Partitions that this broker leads and has not opened yet are left out, because a member that parked with one would miss its records.

import { isInternalName, type TopicId } from '../base/index.ts'
import type { TopicImage } from '../cluster/index.ts'
import type { GroupTopics } from './machine/state/topics.ts'
import type { Replica, TopicRoutes } from '../replicas/index.ts'
import { epochBefore } from './positions.ts'

/** What group machines ask of topics while they decide. `nodeId` is this broker. */
export function topicsOf(routes: TopicRoutes, nodeId: number): GroupTopics {
  return {
    topicNamed(name) {
      const topic = isInternalName(name) ? null : routes.image.topicNamed(name)
      if (topic === null) return null
      return {
        id: topic.id,
        // Computed only when asked for: a commit needs the id alone, and a topic may have a thousand partitions.
        get partitions() {
          return openPartitions(routes, nodeId, topic)
        },
        get isOpening() {
          return openPartitions(routes, nodeId, topic).length < topic.partitions.length
        },
      }
    },
    isDeleted: (topicId) => routes.image.isDeleted(topicId),
    hasPartition(topicId, partition) {
      const topic = routes.image.topicById(topicId)
      return topic !== null && topic.partitions.some((known) => known.partition === partition)
    },
    endOffset: (topicId, partition) => committed(routes, topicId, partition)?.visibleEnd ?? null,
    highWatermark: (topicId, partition) => committed(routes, topicId, partition)?.highWatermark ?? null,
    leaderEpochBefore(topicId, partition, nextOffset) {
      const replica = routes.route(topicId)?.replica(partition) ?? null
      return replica === null ? null : epochBefore(replica, nextOffset)
    },
  }
}

/** Null also while this broker, as a new leader, does not know how far its predecessors had committed. */
function committed(routes: TopicRoutes, topicId: TopicId, partition: number): Replica | null {
  const replica = routes.route(topicId)?.replica(partition) ?? null
  return replica?.isCommitUnknown === true ? null : replica
}

/** The partitions that members may be given: those that are open here, and those that other brokers lead. */
function openPartitions(routes: TopicRoutes, nodeId: number, topic: TopicImage): number[] {
  const opened = routes.route(topic.id)
  const known = topic.partitions.filter(({ partition, leader }) => {
    return leader !== nodeId || (opened?.replica(partition) ?? null) !== null
  })
  return known.map(({ partition }) => partition)
}
