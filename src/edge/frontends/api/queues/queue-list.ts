// GET /v1/queues: returns a page of the queues of all topics. Each coordinator returns a page of its own queues, and
// the receiving broker merges these pages and truncates the result to the limit.

import { z } from '@hono/zod-openapi'
import type { QueueServiceRefusal } from '../../../../core/services/queues/index.ts'
import {
  type ControlOperation,
  type ControlPathDeps,
  type ControlRequestContext,
  integerParameter,
  listAcrossCoordinators,
  jsonResponse,
  problemResponse,
  type QueryValues,
  textParameter,
  defineQueryParamHandler,
} from '../../../http/index.ts'
import { queueRefusalToProblem, QueuePageSchema, type QueueView, toListedQueueView } from '../../../wire/index.ts'
import { buildQueueView } from './queue-view.ts'

const PAGE_DEFAULT = 100
const PAGE_MAX = 1_000

type QueuePage = z.output<typeof QueuePageSchema>
type QueueName = Pick<QueueView, 'topic' | 'queue'>

const LIST_QUEUES_QUERY = {
  q: textParameter('Return only queues for which `<topic>/<queue>` contains this text, ignoring case.'),
  after: textParameter('Pagination token: the `after` value of the previous page.'),
  limit: integerParameter('Maximum number of queues to return.', z.int().min(1).max(PAGE_MAX), PAGE_DEFAULT),
}

export const queueListOperation: ControlOperation = {
  id: 'listAllQueues',
  method: 'GET',
  path: '/v1/queues',
  leader: 'queue',
  tag: 'queues',
  summary: 'List the queues of all topics',
  responses: { 200: { about: 'One page of queues.', shape: QueuePageSchema } },
  problems: ['malformed', 'unknown-parameter', 'loading', 'not-coordinator', 'partition-offline', 'shutting-down'],
  ...defineQueryParamHandler(LIST_QUEUES_QUERY, listAllQueues),
}

async function listAllQueues(
  path: ControlPathDeps,
  call: ControlRequestContext<QueryValues<typeof LIST_QUEUES_QUERY>>,
): Promise<Response> {
  const { query, caller } = call
  const { after: pageToken = '', limit } = query
  const q = (query.q ?? '').toLowerCase()
  const { queues: service } = path.broker
  const toError = (refusal: QueueServiceRefusal): Response => problemResponse(queueRefusalToProblem(refusal, ''))
  const isWanted = (name: QueueName): boolean => {
    const key = sortKeyOf(name)
    return key > pageToken && key.toLowerCase().includes(q) && caller.mayOnTopic('read', name.topic)
  }
  const listed = await listAcrossCoordinators(path, call, service, () => service.listAll(isWanted, limit + 1), toError)
  if (listed instanceof Response) return listed
  const found = listed.local.map((queue) => toListedQueueView(buildQueueView(path.broker, caller, queue.topic, queue)))
  let isMore = false
  for (const response of listed.remote) {
    const page = (await response.json()) as QueuePage
    found.push(...page.queues)
    isMore ||= page.after !== null
  }
  const queues = found.sort((a, b) => (sortKeyOf(a) < sortKeyOf(b) ? -1 : 1)).slice(0, limit)
  const last = queues.at(-1)
  const after = last === undefined || (!isMore && found.length <= limit) ? null : sortKeyOf(last)
  return jsonResponse({ queues, after } satisfies QueuePage)
}

function sortKeyOf({ topic, queue }: QueueName): string {
  return `${topic}/${queue}`
}
