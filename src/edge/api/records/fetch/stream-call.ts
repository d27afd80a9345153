// Parses a Server-Sent Events request from its path, query and headers. For the start position, `Last-Event-ID` takes
// precedence over `cursor`, and `cursor` over `from`, because a reconnecting browser sends that header with the
// original URL.

import { Problem } from '../../../wire/index.ts'
import {
  type Call,
  type HeaderBag,
  type StreamRequest,
  preferredForm,
  Query,
  type Address,
} from '../../../http/index.ts'
import { modeIn, startAt, startOf, tagsOf, topicsOf } from './fetch-call.ts'

/**
 * Accepted query parameters. EventSource polyfills add `lastEventId`, because they cannot set the header, and `_`, to
 * bypass caches.
 */
const OF_TOPIC = ['cursor', 'from', 'tag', 'tags', 'replica', 'isolation', 'lastEventId', '_']
const OF_TOPICS = [...OF_TOPIC, 'topics']

/** Returns true if a request to a records route prefers Server-Sent Events. */
export function asksForEvents(headers: HeaderBag): boolean {
  return preferredForm(headers['accept'], ['json', 'lines', 'events']) === 'events'
}

export function readStreamCall(address: Address, call: Call, nowMs: number): StreamRequest | Problem {
  const isManyTopics = address.topic === ''
  const query = Query.parse(call.queryText, isManyTopics ? OF_TOPICS : OF_TOPIC)
  if (query instanceof Problem) return query
  const topics = isManyTopics ? topicsOf(query) : [address.topic]
  if (topics instanceof Problem) return topics
  const oneTopic = topics.length === 1
  const lastEventId = call.headers['last-event-id'] || query.get('lastEventId') || ''
  const cursor = query.get('cursor')
  const start =
    lastEventId !== ''
      ? startAt(lastEventId, 'Last-Event-ID', oneTopic)
      : cursor !== undefined
        ? startAt(cursor, 'cursor', oneTopic)
        : startOf(query, oneTopic, address.partition !== null, nowMs)
  if (start instanceof Problem) return start
  const tags = tagsOf(query)
  if (tags instanceof Problem) return tags
  const mode = modeIn(query)
  if (mode instanceof Problem) return mode
  return { topics, partition: address.partition, start, tags, ...mode }
}
