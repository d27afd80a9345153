// GET /v1/topics: returns a page of topics, optionally with their size and throughput. Every broker has all topic
// names. It has statistics only for the partitions that it leads and the traffic that it serves, so statistics are
// summed across brokers. Sorting by name reads only the topics on the page. Any other order reads all matching topics,
// and periodically yields to the event loop.

import { z } from '@hono/zod-openapi'
import { isSealed } from '../../../../core/foundation/base/index.ts'
import type { TopicImage } from '../../../../core/cluster/metadata/index.ts'
import {
  mergeTopicStats,
  Problem,
  TOPIC_LIST_SORT_KEYS,
  TopicListSchema,
  type TopicListView,
  type TopicStatsView,
  topicStatsView,
} from '../../../wire/index.ts'
import {
  jsonResponse,
  problemResponse,
  type ControlRequestContext,
  type ControlPathDeps,
  type ControlOperation,
  fanOutToBrokers,
  isForwardedRequest,
  enumParameter,
  flagParameter,
  integerParameter,
  textParameter,
  type QueryValues,
  defineQueryParamHandler,
} from '../../../http/index.ts'

const PAGE_DEFAULT = 100
const PAGE_MAX = 1_000
/** Maximum number of topics that can be sorted by a statistic. */
const SORTED_TOPICS_MAX = 20_000

type TopicSort = (typeof TOPIC_LIST_SORT_KEYS)[number]
type ListedTopic = TopicListView['topics'][number]

interface TopicListQuery {
  readonly prefix: string
  /** Substring to search for in topic names, in lower case. */
  readonly q: string
  readonly after: string
  readonly limit: number
  readonly sort: TopicSort
}

const LIST_TOPICS_QUERY = {
  prefix: textParameter('Return only topics whose name starts with this prefix. Use `__` to list internal topics.'),
  q: textParameter('Return only topics whose name contains this text, ignoring case.'),
  stats: flagParameter('Include the size, throughput and health of each topic.'),
  sort: enumParameter(
    'Sort order. `name` sorts in ascending order. `records`, `bytes`, `in` and `out` (incoming and outgoing ' +
      'bytes per second) sort in descending order. Sorting by a statistic implies `stats=true`, and fails if ' +
      `more than ${SORTED_TOPICS_MAX} topics match.`,
    TOPIC_LIST_SORT_KEYS,
    'name',
  ),
  after: textParameter('Pagination token: the `after` value of the previous page.'),
  limit: integerParameter('Maximum number of topics to return.', z.int().min(1).max(PAGE_MAX), PAGE_DEFAULT),
}

export const topicListOperations: readonly ControlOperation[] = [
  {
    id: 'listTopics',
    method: 'GET',
    path: '/v1/topics',
    leader: 'metadata',
    tag: 'topics',
    summary: 'List topics',
    responses: { 200: { about: 'One page of topics.', shape: TopicListSchema } },
    problems: ['malformed', 'unknown-parameter', 'limit-reached'],
    ...defineQueryParamHandler(LIST_TOPICS_QUERY, listTopics),
  },
]

async function listTopics(
  path: ControlPathDeps,
  call: ControlRequestContext<QueryValues<typeof LIST_TOPICS_QUERY>>,
): Promise<Response> {
  const { prefix = '', q = '', stats: hasStats, sort, after: pageToken = '', limit } = call.query
  const listQuery: TopicListQuery = { prefix, q: q.toLowerCase(), after: pageToken, limit, sort }
  if (sort !== 'name') return listSortedTopics(path, call, listQuery)
  const found = await findMatchingTopics(path, call, listQuery, limit + 1)
  const topics = found.slice(0, limit)
  const after = found.length > limit ? topics.at(-1)!.name : null
  if (!hasStats) return jsonResponse({ topics: topics.map(toListedTopic), after } satisfies TopicListView)
  const stats = await collectLocalStats(path, topics)
  const silent = isForwardedRequest(call) ? [] : await mergeRemoteStats(path, call, stats)
  return jsonResponse(buildTopicListView(topics, stats, after, silent))
}

/** Returns up to `countMax` topics that sort after `after`, match the filters and are visible to the caller. */
async function findMatchingTopics(
  { broker }: ControlPathDeps,
  { caller }: ControlRequestContext,
  listQuery: TopicListQuery,
  countMax: number,
): Promise<TopicImage[]> {
  const { prefix, q, after } = listQuery
  const { image } = broker
  const names = prefix.startsWith('__')
    ? [...image.internalNames, ...image.names.filter((name) => name.startsWith('__'))].sort()
    : image.names
  const found: TopicImage[] = []
  const candidateNames = function* (): Iterable<string> {
    const first = findPageStart(names, after > prefix ? after : prefix, after)
    for (let i = first; i < names.length && found.length < countMax; i++) {
      if (names[i].startsWith(prefix)) yield names[i]
      else if (names[i] > prefix) return
    }
  }
  await broker.inSlices(candidateNames(), (name) => {
    if (name.toLowerCase().includes(q) && caller.mayOnTopic('describe', name)) found.push(image.topicNamed(name)!)
  })
  return found
}

/**
 * Returns the index of the first name that sorts at or after `from` and is not equal to `after`. `names` must be sorted
 * by UTF-16 code units.
 */
function findPageStart(names: readonly string[], from: string, after: string): number {
  let low = 0
  let high = names.length
  while (low < high) {
    const middle = (low + high) >>> 1
    if (names[middle] < from || names[middle] === after) low = middle + 1
    else high = middle
  }
  return low
}

/** Returns this broker's share of each topic's statistics, keyed by topic name. */
async function collectLocalStats(
  { broker }: ControlPathDeps,
  topics: readonly TopicImage[],
): Promise<Map<string, TopicStatsView>> {
  const stats = new Map<string, TopicStatsView>()
  await broker.inSlices(topics, (topic) => stats.set(topic.name, topicStatsView(topic, broker.statsOf(topic))))
  // Only a limited amount of work may be spent on counting records. Start with the smallest topics, so that as many
  // topics as possible are counted.
  const statsOf = ({ name }: TopicImage): TopicStatsView => stats.get(name)!
  const filled = topics
    .filter((topic) => statsOf(topic).records > 0)
    .sort((a, b) => statsOf(a).bytes - statsOf(b).bytes)
  const counts = await broker.countRecords(filled.slice(0, PAGE_MAX))
  for (const topic of filled) {
    const counted = counts.get(topic.id)
    if (counted !== undefined)
      stats.set(topic.name, { ...statsOf(topic), records: counted.count, isEstimate: counted.isEstimate })
  }
  return stats
}

/**
 * Adds the other brokers' statistics for the same page to `stats`. Returns the ids of the brokers that did not respond.
 */
async function mergeRemoteStats(
  path: ControlPathDeps,
  call: ControlRequestContext,
  stats: Map<string, TopicStatsView>,
  search?: URLSearchParams,
): Promise<number[]> {
  const silent: number[] = []
  for (const { broker, view } of await fanOutToBrokers<TopicListView>(
    path,
    call,
    search === undefined ? {} : { search },
  )) {
    if (view === null) silent.push(broker)
    for (const { topic, stats: told } of view?.topics ?? []) {
      const known = stats.get(topic)
      if (known !== undefined && told !== undefined) stats.set(topic, mergeTopicStats(known, told))
    }
  }
  return silent
}

const SORT_VALUE_GETTERS: Readonly<Record<Exclude<TopicSort, 'name'>, (stats: TopicStatsView) => number>> = {
  records: ({ records }) => records,
  bytes: ({ bytes }) => bytes,
  in: ({ inBytesPerS }) => inBytesPerS,
  out: ({ outBytesPerS }) => outBytesPerS,
}

/**
 * Returns a page of topics sorted by a statistic. The pagination token has the form `<value>/<name>`, and the page
 * resumes at that position even if the values have changed.
 */
async function listSortedTopics(
  path: ControlPathDeps,
  call: ControlRequestContext,
  listQuery: TopicListQuery,
): Promise<Response> {
  const { prefix, q, limit, sort } = listQuery
  const topics = await findMatchingTopics(path, call, { ...listQuery, after: '' }, SORTED_TOPICS_MAX + 1)
  if (topics.length > SORTED_TOPICS_MAX) {
    const detail =
      `At most ${SORTED_TOPICS_MAX} topics can be sorted by statistics. Narrow the list with the "q" or ` +
      '"prefix" parameter, or sort by name.'
    return problemResponse(new Problem('limit-reached', detail, { topicsMax: SORTED_TOPICS_MAX }))
  }
  const stats = await collectLocalStats(path, topics)
  const silent = new Set<number>()
  for (let at = 0; at < topics.length; at += PAGE_MAX) {
    const page = { stats: 'true', limit: String(PAGE_MAX), prefix, q, after: at === 0 ? '' : topics[at - 1].name }
    for (const broker of await mergeRemoteStats(path, call, stats, new URLSearchParams(page))) silent.add(broker)
  }
  const valueOf = SORT_VALUE_GETTERS[sort as Exclude<TopicSort, 'name'>]
  const rows = topics.map((topic) => ({ topic, value: valueOf(stats.get(topic.name)!) }))
  rows.sort((a, b) => b.value - a.value || (a.topic.name < b.topic.name ? -1 : 1))
  const [, value, name] = /^([\d.]+)\/(.*)$/.exec(listQuery.after) ?? []
  const isAfterToken = (row: (typeof rows)[number]): boolean =>
    value === undefined || row.value < Number(value) || (row.value === Number(value) && row.topic.name > name)
  const left = rows.filter(isAfterToken)
  const page = left.slice(0, limit)
  const last = page.at(-1)
  const after = left.length > limit && last !== undefined ? `${last.value}/${last.topic.name}` : null
  return jsonResponse(
    buildTopicListView(
      page.map(({ topic }) => topic),
      stats,
      after,
      [...silent],
    ),
  )
}

function buildTopicListView(
  topics: readonly TopicImage[],
  stats: ReadonlyMap<string, TopicStatsView>,
  after: string | null,
  silent: readonly number[],
): TopicListView {
  const reported = topics.map((topic) => ({ ...toListedTopic(topic), stats: stats.get(topic.name)! }))
  return { topics: reported, after, ...(silent.length === 0 ? null : { silent: [...silent] }) }
}

function toListedTopic(topic: TopicImage): ListedTopic {
  const { id, name, replicationFactor } = topic
  const partitions = topic.partitions.filter(({ partition }) => !isSealed(topic, partition))
  const replicas = Math.min(...partitions.map((one) => one.replicas.length - (one.adding?.length ?? 0)))
  return { topic: name, topicId: id, partitions: partitions.length, replicationFactor, replicas }
}
