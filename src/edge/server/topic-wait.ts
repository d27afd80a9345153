// Decides what a request waits for while the broker opens its topics in the background. A route waits for all topics
// unless it is known to need less, so no response describes a partly opened broker.

import type { Broker } from '../../core/broker/index.ts'
import type { RouteParams } from '../http/index.ts'
import type { Route } from './route.ts'

const OPERATIONS_WITHOUT_TOPICS: ReadonlySet<string> = new Set(['getHealth', 'getReadiness', 'createProducer'])
/** The targets of the routes that use only the topic in their path. */
const SINGLE_TOPIC_TARGETS: ReadonlySet<Route['leader']> = new Set([
  'topic',
  'partition',
  'topic-view',
  'partition-view',
])

/** Resolves to true when the topics that the route needs are open, or to false if the broker stops first. */
export function waitForTopics(broker: Broker, route: Route, { topic }: RouteParams): Promise<boolean> {
  if (OPERATIONS_WITHOUT_TOPICS.has(route.operation?.id ?? '')) return Promise.resolve(true)
  return SINGLE_TOPIC_TARGETS.has(route.leader) ? broker.whenTopicOpen(topic) : broker.whenTopicsOpen()
}
