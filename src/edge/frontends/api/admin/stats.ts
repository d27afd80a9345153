// GET /v1/stats and GET /v1/events: the time series and recent log events that each broker stores in memory.

import { z } from '@hono/zod-openapi'
import {
  brokerSeriesView,
  EVENT_LEVELS,
  EventListSchema,
  type EventListView,
  Problem,
  StatsSchema,
  type StatsView,
} from '../../../wire/index.ts'
import {
  jsonResponse,
  problemResponse,
  type ControlRequestContext,
  type ControlPathDeps,
  type ControlOperation,
  relayToBroker,
  fanOutToBrokers,
  BROKER_ID_MAX,
  isForwardedRequest,
  brokerNotLiveProblem,
  durationParameter,
  enumParameter,
  flagParameter,
  integerParameter,
  textParameter,
  type QueryValues,
  defineQueryParamHandler,
} from '../../../http/index.ts'
import { authorizePart } from '../../../operations/index.ts'

const STATS_WINDOW_MAX_MS = 7 * 24 * 60 * 60_000
const EVENTS_DEFAULT = 100
const EVENTS_MAX = 1_000

const STATS_QUERY = {
  broker: integerParameter(
    'Return only the time series of the broker with this id.',
    z.int().min(1).max(BROKER_ID_MAX),
  ),
  topic: textParameter(
    'Return the time series of this topic. Each broker reports only its own share, so add up the values of ' +
      'all brokers to get the total.',
  ),
  group: textParameter(
    'Return the time series of this consumer group. Only the broker that coordinates the group has this data.',
  ),
  since: durationParameter(
    'Time range to return, counted back from now. Data points are 2 seconds apart for a range of up to 10 ' +
      'minutes, 30 seconds apart for up to 4 hours, and 5 minutes apart for up to 7 days.',
    STATS_WINDOW_MAX_MS,
    '10m',
  ),
}

const EVENTS_QUERY = {
  broker: integerParameter(
    'Id of the broker to query. Defaults to the broker that receives the request.',
    z.int().min(1).max(BROKER_ID_MAX),
  ),
  after: textParameter(
    'Pagination token that selects only newer events. Pass the `after` value of the previous response.',
  ),
  level: enumParameter('Minimum severity of the events to return.', EVENT_LEVELS, 'info'),
  limit: integerParameter(
    'Maximum number of events to return. If more match, the most recent are returned.',
    z.int().min(1).max(EVENTS_MAX),
    EVENTS_DEFAULT,
  ),
  timeline: flagParameter(
    'If true, returns only the cluster timeline: which brokers were fenced, impaired or elected, and why.',
  ),
}

export const statsOperations: readonly ControlOperation[] = [
  {
    id: 'getStats',
    method: 'GET',
    path: '/v1/stats',
    leader: 'any',
    tag: 'operations',
    summary: 'Get recent statistics as time series',
    responses: { 200: { about: 'The time series of each broker.', shape: StatsSchema } },
    problems: ['malformed', 'unknown-parameter', 'not-allowed', 'unknown-broker'],
    ...defineQueryParamHandler(STATS_QUERY, getStats),
  },
  {
    id: 'listEvents',
    method: 'GET',
    path: '/v1/events',
    leader: 'any',
    tag: 'operations',
    summary: 'List recent log events of a broker',
    responses: { 200: { about: 'The log events, oldest first.', shape: EventListSchema } },
    problems: ['malformed', 'unknown-parameter', 'unknown-broker'],
    ...defineQueryParamHandler(EVENTS_QUERY, listEvents),
  },
]

async function getStats(
  path: ControlPathDeps,
  call: ControlRequestContext<QueryValues<typeof STATS_QUERY>>,
): Promise<Response> {
  const { caller } = call
  const { broker: only = null, since: sinceMs, topic, group } = call.query
  if (topic !== undefined && group !== undefined) {
    return problemResponse(
      new Problem('malformed', 'The "topic" and "group" parameters cannot be used together', { parameter: 'group' }),
    )
  }
  const denied =
    (topic === undefined ? null : authorizePart(caller, 'getStats', 'topic', { topic })) ??
    (group === undefined ? null : authorizePart(caller, 'getStats', 'group', { group }))
  if (denied !== null) return problemResponse(denied)
  // Do not track series for a topic that does not exist, or a caller could exhaust memory with arbitrary names.
  const topicExists = topic === undefined || path.broker.image.topicNamed(topic) !== null
  const of =
    topic !== undefined
      ? { kind: 'topic' as const, name: topic }
      : group === undefined
        ? null
        : { kind: 'group' as const, name: group }
  const isOwn = (only === null || only === path.nodeId) && topicExists
  const own = isOwn ? path.monitor.stats.since({ of, sinceMs: Date.now() - sinceMs }) : null
  const view: StatsView = { stepMs: own?.stepMs ?? 0, brokers: [] }
  if (own !== null) view.brokers.push(brokerSeriesView(path.nodeId, own))
  if (isForwardedRequest(call) || only === path.nodeId) return jsonResponse(view)
  const silent: number[] = []
  const responses = await fanOutToBrokers<StatsView>(path, call, { only })
  if (only !== null && responses.length === 0) return problemResponse(brokerNotLiveProblem(only))
  for (const { broker, view: other } of responses) {
    if (other === null) silent.push(broker)
    view.brokers.push(...(other?.brokers ?? []))
    view.stepMs = Math.max(view.stepMs, other?.stepMs ?? 0)
  }
  return jsonResponse({ ...view, ...(silent.length === 0 ? null : { silent }) })
}

async function listEvents(
  path: ControlPathDeps,
  call: ControlRequestContext<QueryValues<typeof EVENTS_QUERY>>,
): Promise<Response> {
  const { broker: only = path.nodeId, after = '', level, limit, timeline } = call.query
  if (only !== path.nodeId) return relayToBroker(path, call, only)
  const minSeverity = EVENT_LEVELS.indexOf(level)
  const found = [...path.monitor.events.after(after, timeline)].filter(
    (one) =>
      EVENT_LEVELS.indexOf(one.level) >= minSeverity &&
      (one.event !== 'access-changed' || call.caller.mayOnCluster('access')),
  )
  const events = found.slice(-limit).map(({ id, atMs, level: of, event, fields }) => {
    return { id, time: new Date(atMs).toISOString(), level: of, event, fields: { ...fields } }
  })
  return jsonResponse({ broker: only, events, after: events.at(-1)?.id ?? after } satisfies EventListView)
}
