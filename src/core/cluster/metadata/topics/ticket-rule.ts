// The topic setting `tickets`. Only the value that a topic stores counts, so every broker decides alike.

import type { ClusterImage, TopicImage } from '../image.ts'

/** Whether a ticket needs `keys` or `tags` to use the topic. */
export function requiresFilteredTickets(topic: Pick<TopicImage, 'config'> | null): boolean {
  return topic?.config.tickets === 'filtered'
}

/** Whether some topic name admits other tickets than before. */
export function hasTicketRuleChanged(before: ClusterImage, after: ClusterImage): boolean {
  const { changed, removed } = after.deltaSince(before)
  return [...changed, ...removed.map((id) => before.topicById(id)!)].some(
    ({ name }) => requiresFilteredTickets(before.topicNamed(name)) !== requiresFilteredTickets(after.topicNamed(name)),
  )
}
