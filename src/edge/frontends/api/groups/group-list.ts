// GET /v1/groups: returns a page of consumer groups, optionally with their lag. Each coordinator returns a page of its
// own groups, and the receiving broker merges these pages and truncates the result to the limit.

import { z } from '@hono/zod-openapi'
import type { GroupServiceRefusal } from '../../../../core/services/groups/index.ts'
import { GROUP_SORT_ORDERS, GroupListSchema, type GroupListView, groupRefusalToProblem } from '../../../wire/index.ts'
import {
  jsonResponse,
  problemResponse,
  type ControlRequestContext,
  type ControlPathDeps,
  type ControlOperation,
  listAcrossCoordinators,
  enumParameter,
  flagParameter,
  integerParameter,
  textParameter,
  type QueryValues,
  defineQueryParamHandler,
} from '../../../http/index.ts'

const PAGE_DEFAULT = 100
const PAGE_MAX = 1_000

type ListedGroup = GroupListView['groups'][number]

const LIST_GROUPS_QUERY = {
  prefix: textParameter('Return only groups whose name starts with this prefix.'),
  q: textParameter('Return only groups whose name contains this text, ignoring case.'),
  topic: textParameter('Return only groups that subscribe to this topic or have a committed offset in it.'),
  stats: flagParameter('Include the lag of each group.'),
  sort: enumParameter(
    'Sort order. `name` is ascending. `lag` puts the largest lag first and implies `stats=true`.',
    GROUP_SORT_ORDERS,
    'name',
  ),
  after: textParameter('Pagination token: the `after` value of the previous page.'),
  limit: integerParameter('Maximum number of groups to return.', z.int().min(1).max(PAGE_MAX), PAGE_DEFAULT),
}

export const groupListOperations: readonly ControlOperation[] = [
  {
    id: 'listGroups',
    method: 'GET',
    path: '/v1/groups',
    leader: 'group',
    tag: 'groups',
    summary: 'List consumer groups',
    responses: { 200: { about: 'One page of groups.', shape: GroupListSchema } },
    problems: ['malformed', 'unknown-parameter', 'loading', 'not-coordinator', 'partition-offline', 'shutting-down'],
    ...defineQueryParamHandler(LIST_GROUPS_QUERY, listGroups),
  },
]

async function listGroups(
  path: ControlPathDeps,
  call: ControlRequestContext<QueryValues<typeof LIST_GROUPS_QUERY>>,
): Promise<Response> {
  const { query, caller } = call
  const { prefix = '', stats: hasStats, sort, limit } = query
  const isByLag = sort === 'lag'
  const listed = await listAcrossCoordinators(
    path,
    call,
    path.broker.groups,
    () => listLocalGroups(path, hasStats || isByLag, query.topic),
    (refusal: GroupServiceRefusal) => groupErrorResponse(path, refusal),
  )
  if (listed instanceof Response) return listed
  const q = (query.q ?? '').toLowerCase()
  const isAfterToken = afterTokenFilter(query.after ?? '', isByLag)
  const found = listed.local.filter((one) => {
    const { group } = one
    const isMatch = group.startsWith(prefix) && group.toLowerCase().includes(q) && isAfterToken(one)
    return isMatch && caller.mayOnGroup('describe', group)
  })
  let isMore = false
  for (const response of listed.remote) {
    const page = (await response.json()) as GroupListView
    found.push(...page.groups)
    isMore ||= page.after !== null
  }
  found.sort((a, b) => (isByLag ? lagOf(b) - lagOf(a) : 0) || (a.group < b.group ? -1 : 1))
  const groups = found.slice(0, limit)
  const last = groups.at(-1)
  const after = last === undefined || (!isMore && found.length <= limit) ? null : pageTokenOf(last, isByLag)
  return jsonResponse({ groups, after } satisfies GroupListView)
}

async function listLocalGroups(
  { broker, nodeId }: ControlPathDeps,
  hasStats: boolean,
  topic: string | undefined,
): Promise<ListedGroup[] | GroupServiceRefusal> {
  const { groups } = broker
  const listed = await groups.list(topic)
  if ('kind' in listed) return listed
  if (!hasStats) return [...listed]
  await groups.lag.refresh()
  const oldest = new Map<string, number>()
  for (const { group, appendedAt } of groups.lag.unread) {
    oldest.set(group, Math.min(appendedAt, oldest.get(group) ?? Infinity))
  }
  const nowMs = broker.nowMs()
  return listed.map((one) => {
    const { topics, records, isEstimate } = groups.lag.of(one.group) ?? { topics: 0, records: 0, isEstimate: false }
    const since = oldest.get(one.group)
    const lagMs = records === 0 ? 0 : since === undefined ? null : Math.max(0, nowMs - since)
    return { ...one, stats: { topics, lagRecords: records, isEstimate, lagMs, coordinator: nodeId } }
  })
}

/**
 * Returns a predicate that selects the groups that sort after the pagination token `after`. The token is a group name,
 * or `<lag>/<name>` when sorting by lag.
 */
function afterTokenFilter(after: string, isByLag: boolean): (listed: ListedGroup) => boolean {
  if (after === '') return () => true
  if (!isByLag) return ({ group }) => group > after
  const [lag, name = ''] = after.split('/')
  return (one) => lagOf(one) < Number(lag) || (lagOf(one) === Number(lag) && one.group > name)
}

function pageTokenOf(listed: ListedGroup, isByLag: boolean): string {
  return isByLag ? `${lagOf(listed)}/${listed.group}` : listed.group
}

function lagOf({ stats }: ListedGroup): number {
  return stats?.lagRecords ?? 0
}

function groupErrorResponse({ broker }: ControlPathDeps, refusal: GroupServiceRefusal): Response {
  return problemResponse(groupRefusalToProblem(refusal, broker.image))
}
