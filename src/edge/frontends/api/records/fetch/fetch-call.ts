// Parses a fetch request from its path, query and headers: the range, size limits, wait time and response format. The
// broker checks later whether the topics and offsets exist.

import { limits } from '../../../../../core/foundation/base/index.ts'
import type { FetchRequest, FetchStart, FetchEndBound, ReadMode } from '../../../../../core/data/contracts/index.ts'
import type { AuthenticatedCaller, RecordFilter } from '../../../../auth/index.ts'
import {
  checkStateStart,
  Problem,
  RecordMatcher,
  readStartCursor,
  parseFromOrState,
  parseUntilPosition,
} from '../../../../wire/index.ts'
import {
  type HttpRequestContext,
  type RequestHeaderMap,
  negotiateFormat,
  QueryParams,
  type RouteParams,
} from '../../../../http/index.ts'
import { BATCH_FETCH_QUERY, FETCH_QUERY, TOPICS_QUERY } from './fetch-parameters.ts'

export interface ParsedFetchRequest {
  readonly request: FetchRequest
  readonly recordsMax: number
  readonly bytesMax: number
  readonly bytesMin: number
  readonly waitMs: number
  readonly follow: boolean
  readonly tags: ReadonlySet<string> | null
  /** If true, each record in the response includes its topic name. */
  readonly isMultiTopic: boolean
  /**
   * Response format. `json` is a single object. `values` and `records` are NDJSON, with one value or one record per
   * line. `cloudevents` is a JSON array of events.
   */
  readonly form: 'json' | 'values' | 'records' | 'cloudevents'
  /** Values larger than this many bytes are returned as their length and a prefix. */
  readonly previewBytes: number
  /** Key or search filter for records, or null to return all records. */
  readonly match: RecordMatcher | null
  /** The keys of a key filter. */
  readonly keys?: ReadonlySet<string> | null
}

const BATCH_FETCH_PARAMETERS = Object.keys(BATCH_FETCH_QUERY)
const RECORD_FETCH_PARAMETERS = Object.keys(FETCH_QUERY)
const MULTI_TOPIC_FETCH_PARAMETERS = Object.keys({ ...FETCH_QUERY, ...TOPICS_QUERY })
const RECORD_FORMATS = ['json', 'lines'] as const
const TOPIC_FETCH_FORMATS = [...RECORD_FORMATS, 'cloudevents'] as const
const EARLIEST: FetchStart = { kind: 'earliest' }
const ENCODER = new TextEncoder()

export function parseFetchRequest(
  address: RouteParams,
  what: 'records' | 'batches',
  { queryText, headers, caller }: HttpRequestContext,
  nowMs: number,
): ParsedFetchRequest | Problem {
  const isManyTopics = address.topic === ''
  const known =
    what === 'batches' ? BATCH_FETCH_PARAMETERS : isManyTopics ? MULTI_TOPIC_FETCH_PARAMETERS : RECORD_FETCH_PARAMETERS
  const query = queryText === '' ? QueryParams.none : QueryParams.parse(queryText, known, true)
  if (query instanceof Problem) return query
  const topics = isManyTopics ? parseTopicsParam(query) : [address.topic]
  if (topics instanceof Problem) return topics
  const request = parseFetchRange(query, topics, address.partition, nowMs)
  if (request instanceof Problem) return request
  const follow = FETCH_QUERY.follow.parse(query, 'follow')
  if (follow instanceof Problem) return follow
  const bounds = [request.until && 'until', follow && 'follow=true'].filter(Boolean).join(' and ')
  const conflict = what === 'batches' ? 'stored batches' : bounds || null
  const unsupported = checkStateStart(request, conflict)
  if (unsupported !== null) return unsupported
  const form = what === 'batches' ? 'json' : negotiateFetchFormat(query, headers, follow, TOPIC_FETCH_FORMATS)
  if (form instanceof Problem) return form
  const amounts = parseFetchLimits(query, follow)
  if (amounts instanceof Problem) return amounts
  const filter = parseRecordFilter(query, caller)
  if (filter instanceof Problem) return filter
  const { tags, keys } = filter
  const match = RecordMatcher.ofKeys(keys)
  const previewBytes = parsePreviewParam(query, form)
  if (previewBytes instanceof Problem) return previewBytes
  return { request, ...amounts, follow, tags, isMultiTopic: isManyTopics, form, previewBytes, match, keys }
}

/** Parses the `preview` parameter. Returns Infinity if values are to be returned in full. */
export function parsePreviewParam(query: QueryParams, form: ParsedFetchRequest['form']): number | Problem {
  if (query.get('preview') === undefined) return Infinity
  if (form === 'cloudevents')
    return new Problem('malformed', 'preview and a CloudEvents response cannot be used together', {
      parameter: 'preview',
    })
  if (form !== 'values') return FETCH_QUERY.preview.parse(query, 'preview') ?? Infinity
  return new Problem('malformed', 'To use the "preview" parameter with an NDJSON response, also pass format=record', {
    parameter: 'preview',
  })
}

export function parseTopicsParam(query: QueryParams): string[] | Problem {
  const text = query.get('topics')
  if (text === undefined || text === '')
    return new Problem('malformed', 'The topics parameter is required, for example topics=orders,payments')
  const topics = text.split(',')
  if (topics.length > limits.FETCH_TOPICS_MAX) {
    return new Problem('malformed', `The "topics" parameter can list at most ${limits.FETCH_TOPICS_MAX} topics`, {
      parameter: 'topics',
    })
  }
  if (new Set(topics).size < topics.length)
    return new Problem('malformed', 'The "topics" parameter lists the same topic twice', { parameter: 'topics' })
  return topics
}

function parseFetchRange(
  query: QueryParams,
  topics: readonly string[],
  partition: number | null,
  nowMs: number,
): FetchRequest | Problem {
  const start = parseFetchStart(query, topics.length === 1, partition !== null, nowMs)
  if (start instanceof Problem) return start
  const until = parseUntilParam(query, nowMs)
  if (until instanceof Problem) return until
  const clamp = FETCH_QUERY.clamp.parse(query, 'clamp')
  if (clamp instanceof Problem) return clamp
  const mode = parseReadMode(query)
  if (mode instanceof Problem) return mode
  return { topics, partition, start, until, clamp, ...mode }
}

export function parseUntilParam(query: QueryParams, nowMs: number): FetchEndBound | Problem | null {
  const text = query.get('until')
  return text === undefined ? null : parseUntilPosition(text, nowMs)
}

/**
 * Parses the `replica` and `isolation` parameters, which select the replica to read from and the transaction isolation
 * level.
 */
export function parseReadMode(query: QueryParams): ReadMode | Problem {
  const replica = FETCH_QUERY.replica.parse(query, 'replica')
  if (replica instanceof Problem) return replica
  const isUncommitted = parseReadUncommitted(query)
  return isUncommitted instanceof Problem ? isUncommitted : { isNearest: replica === 'nearest', isUncommitted }
}

export function parseReadUncommitted(query: QueryParams): boolean | Problem {
  const isolation = FETCH_QUERY.isolation.parse(query, 'isolation')
  return isolation instanceof Problem ? isolation : isolation === 'uncommitted'
}

export function parseFetchStart(
  query: QueryParams,
  oneTopic: boolean,
  onePartition: boolean,
  nowMs: number,
): FetchStart | Problem {
  const cursor = query.get('cursor')
  const from = query.get('from')
  if (cursor === undefined) return from === undefined ? EARLIEST : parseFromOrState(from, nowMs, onePartition)
  if (from !== undefined && from !== 'state')
    return new Problem('malformed', 'The "cursor" and "from" parameters cannot be used together')
  return parseCursorStart(cursor, 'cursor', oneTopic, from)
}

export function parseCursorStart(
  cursor: string,
  parameter: string,
  oneTopic: boolean,
  from?: string,
): FetchStart | Problem {
  const start = readStartCursor(cursor, parameter, from)
  if (start instanceof Problem) return start
  if (!oneTopic && start.entries.some((entry) => entry.topicId === null)) {
    return new Problem(
      'malformed',
      'A cursor of the form partition.offset, such as 0.42, applies to a single topic. To read several topics, ' +
        'use the cursor returned by a previous fetch.',
    )
  }
  return start
}

export function parseFetchLimits(
  query: QueryParams,
  follow: boolean,
): Pick<ParsedFetchRequest, 'recordsMax' | 'bytesMax' | 'bytesMin' | 'waitMs'> | Problem {
  const recordsMax =
    follow && query.get('limit') === undefined ? Number.POSITIVE_INFINITY : FETCH_QUERY.limit.parse(query, 'limit')
  if (recordsMax instanceof Problem) return recordsMax
  const bytesMax = FETCH_QUERY.maxBytes.parse(query, 'maxBytes')
  if (bytesMax instanceof Problem) return bytesMax
  const bytesMin = FETCH_QUERY.minBytes.parse(query, 'minBytes') ?? 1
  if (bytesMin instanceof Problem) return bytesMin
  const waitMs = FETCH_QUERY.wait.parse(query, 'wait')
  if (waitMs instanceof Problem) return waitMs
  if (follow) {
    for (const name of ['wait', 'minBytes', 'maxBytes']) {
      if (query.get(name) !== undefined) return new Problem('malformed', `${name} cannot be used with follow=true`)
    }
  }
  return { recordsMax, bytesMax, bytesMin, waitMs }
}

/** Parses the key and tag parameters, and restricts them to the records that the caller's ticket allows. */
export function parseRecordFilter(query: QueryParams, caller: AuthenticatedCaller): RecordFilter | Problem {
  const tags = parseTagParams(query)
  if (tags instanceof Problem) return tags
  if (query.keys.length > limits.FILTER_KEYS_MAX) {
    return new Problem('malformed', `The "key" parameter can appear at most ${limits.FILTER_KEYS_MAX} times`, {
      parameter: 'key',
    })
  }
  return caller.restrictFilter({ keys: query.keys.length === 0 ? null : new Set(query.keys), tags })
}

export function parseTagParams(query: QueryParams): ReadonlySet<string> | Problem | null {
  const text = query.get('tags')
  if (text === undefined && query.tag.length === 0) return null
  const tags = [...(text === undefined ? [] : text.split(',')), ...query.tag]
  const isGood = tags.every((tag) => tag !== '' && ENCODER.encode(tag).length <= limits.TAG_BYTES_MAX)
  if (isGood && tags.length <= limits.BATCH_TAGS_MAX) return new Set(tags)
  return new Problem(
    'malformed',
    `Specify 1 to ${limits.BATCH_TAGS_MAX} non-empty tags, as tags=a,b or as tag=a&tag=b. Use the second form if ` +
      'a tag contains a comma.',
    {
      parameter: 'tags',
    },
  )
}

/** Negotiates the response format. The default is a single JSON object, unless the client prefers NDJSON. */
export function negotiateFetchFormat(
  query: QueryParams,
  headers: RequestHeaderMap,
  follow: boolean,
  offered: readonly (typeof TOPIC_FETCH_FORMATS)[number][] = RECORD_FORMATS,
): ParsedFetchRequest['form'] | Problem {
  const format = FETCH_QUERY.format.parse(query, 'format')
  if (format instanceof Problem) return format
  const accepted = negotiateFormat(headers['accept'], offered)
  if (accepted === null) {
    return new Problem(
      'not-acceptable',
      'Accept must allow application/json, application/x-ndjson or text/event-stream',
    )
  }
  if (accepted === 'lines') return format === 'record' ? 'records' : 'values'
  if (follow) return new Problem('not-acceptable', 'follow=true requires Accept: application/x-ndjson')
  // `format=value` is the default, so it is accepted with any response format. Only `format=record` requires an NDJSON
  // response.
  if (format === 'record') {
    return new Problem('malformed', 'format=record requires Accept: application/x-ndjson', { parameter: 'format' })
  }
  return accepted
}
