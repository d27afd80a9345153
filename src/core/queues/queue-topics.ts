// Topics as the metadata of this broker has them, for machines that keep something of each: which are gone for good.

import type { QueueTopics } from './machine/queue-machine.ts'
import type { TopicRoutes } from '../replicas/index.ts'

export function topicsOf(routes: TopicRoutes): QueueTopics {
  return {
    isDeleted: (topicId) => routes.image.isDeleted(topicId),
    isRemoved(topicId, partition) {
      const topic = routes.image.topicById(topicId)
      return (
        topic !== null &&
        partition < topic.nextPartition &&
        !topic.partitions.some((one) => one.partition === partition)
      )
    },
  }
}
