// The topic setting `tickets`. Only the value that a topic stores and the feature level count, so every broker decides alike.

import { hasFeature } from '../features.ts'
import type { ClusterImage, TopicImage } from '../image.ts'
import { TOPIC_SETTINGS, type TopicConfig, type TopicConfigPatch } from '../topic-config.ts'

/** What changes for the topics that do not store `tickets`, once the cluster has the feature `filteredTickets`. */
export const FILTERED_TICKETS_WARNING =
  'tickets need a subject with keys or tags, or "unfiltered". ' +
  'For a public feed, run naru topic alter TOPIC --config tickets=any'

/** The parts of a cluster's image that the rule reads. */
export interface TicketRuleImage {
  readonly featureLevel: number
  topicNamed(name: string): Pick<TopicImage, 'config'> | null
}

/** Returns the value of `tickets` for a topic that stores none, or that does not exist yet. */
export function defaultTicketRule(image: Pick<TicketRuleImage, 'featureLevel'>): TopicConfig['tickets'] {
  return hasFeature(image, 'filteredTickets') ? TOPIC_SETTINGS.tickets.default : 'any'
}

/** Copies the value of `--topic-defaults` into the settings of a new topic. */
export function withBrokerTicketRule(patch: TopicConfigPatch, { tickets }: TopicConfigPatch): TopicConfigPatch {
  return tickets === undefined ? patch : { tickets, ...patch }
}

/** Whether a ticket needs `keys`, `tags` or `unfiltered` to use the topic. */
export function requiresFilteredTickets(image: TicketRuleImage, topic: string): boolean {
  return (image.topicNamed(topic)?.config.tickets ?? defaultTicketRule(image)) === 'filtered'
}

/** Whether some topic name admits other tickets than before. */
export function hasTicketRuleChanged(before: ClusterImage, after: ClusterImage): boolean {
  if (defaultTicketRule(before) !== defaultTicketRule(after)) return true
  const { changed, removed } = after.deltaSince(before)
  return [...changed, ...removed.map((id) => before.topicById(id)!)].some(
    ({ name }) => requiresFilteredTickets(before, name) !== requiresFilteredTickets(after, name),
  )
}
