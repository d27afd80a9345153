// The API path, the console link and the permission check for a queue.

import { isAllowedOnGroup, isAllowedOnTopic } from '../api/access.ts'
import { apiPath } from '../api/urls.ts'
import { buildRouteLink } from '../router.ts'

export interface QueueName {
  readonly topic: string
  readonly queue: string
}

export function queuePath({ topic, queue }: QueueName): string {
  return apiPath`v1/topics/${topic}/queues/${queue}`
}

/** Names a queue as `TOPIC/QUEUE`, or by its one name. */
export function formatQueueName({ topic, queue }: QueueName): string {
  return topic === queue ? queue : `${topic}/${queue}`
}

export function linkToQueue({ topic, queue }: QueueName, tab?: string, query: Record<string, string> = {}): string {
  return buildRouteLink(['queues', topic, queue, ...(tab === undefined ? [] : [tab])], query)
}

/**
 * Returns true if the user may change the queue's settings. Queue names are matched against the group patterns of the
 * user's grants.
 */
export function mayConfigureQueue({ topic, queue }: QueueName): boolean {
  return isAllowedOnTopic('read', topic) && isAllowedOnGroup('consume', queue)
}

/** Returns true if the user may change the queue's push settings and send requests to its endpoint. */
export function mayChangePush(name: QueueName): boolean {
  return mayConfigureQueue(name) && isAllowedOnTopic('push', name.topic)
}
