// What a stream of events is to read, from its address, query and headers. Where it begins: Last-Event-ID, which a browser sends
// when it comes back, beats `cursor`, and that beats `from`; both may be in a URL that is asked for again and again.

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

/** `lastEventId` and `_` are what EventSource polyfills add: the first is the header they cannot set, the second defeats caches. */
const OF_TOPIC = ['cursor', 'from', 'tag', 'tags', 'replica', 'isolation', 'lastEventId', '_']
const OF_TOPICS = [...OF_TOPIC, 'topics']

/** On the addresses of records. */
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
