// Parses a Server-Sent Events request from its path, query and headers. The start position comes from `Last-Event-ID`,
// then `cursor`, then `from`. The header has the highest precedence, because a reconnecting browser sends it together
// with the original URL.

import { Problem } from '../../../../wire/index.ts'
import {
  type HttpRequestContext,
  type RequestHeaderMap,
  type EventStreamRequest,
  negotiateFormat,
  QueryParams,
  type RouteParams,
} from '../../../../http/index.ts'
import { parseReadMode, parseCursorStart, parseFetchStart, parseRecordFilter, parseTopicsParam } from './fetch-call.ts'
import { STREAM_QUERY, TOPICS_QUERY } from './fetch-parameters.ts'

const STREAM_PARAMETERS = Object.keys(STREAM_QUERY)
const MULTI_TOPIC_STREAM_PARAMETERS = Object.keys({ ...STREAM_QUERY, ...TOPICS_QUERY })

/** Returns true if a request to a records route prefers Server-Sent Events. */
export function prefersEventStream(headers: RequestHeaderMap): boolean {
  return negotiateFormat(headers['accept'], ['json', 'lines', 'events']) === 'events'
}

export function parseEventStreamRequest(
  address: RouteParams,
  call: HttpRequestContext,
  nowMs: number,
): EventStreamRequest | Problem {
  const isManyTopics = address.topic === ''
  const query = QueryParams.parse(
    call.queryText,
    isManyTopics ? MULTI_TOPIC_STREAM_PARAMETERS : STREAM_PARAMETERS,
    true,
  )
  if (query instanceof Problem) return query
  const topics = isManyTopics ? parseTopicsParam(query) : [address.topic]
  if (topics instanceof Problem) return topics
  const oneTopic = topics.length === 1
  const lastEventId = call.headers['last-event-id'] || query.get('lastEventId') || ''
  const cursor = query.get('cursor')
  const start =
    lastEventId !== ''
      ? parseCursorStart(lastEventId, 'Last-Event-ID', oneTopic, query.get('from'))
      : cursor !== undefined
        ? parseCursorStart(cursor, 'cursor', oneTopic, query.get('from'))
        : parseFetchStart(query, oneTopic, address.partition !== null, nowMs)
  if (start instanceof Problem) return start
  const filter = parseRecordFilter(query, call.caller)
  if (filter instanceof Problem) return filter
  const mode = parseReadMode(query)
  if (mode instanceof Problem) return mode
  return { topics, partition: address.partition, start, ...filter, ...mode }
}
