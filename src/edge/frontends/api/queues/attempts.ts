// The operations that list the attempts of a queue, and that send a test event or a record to its endpoint.

import { z } from '@hono/zod-openapi'
import type { AttemptEntry } from '../../../../core/services/attempts/index.ts'
import {
  type ControlOperation,
  type ControlPathDeps,
  type ControlRequestContext,
  defineQueryParamHandler,
  enumParameter,
  idempotencyMarkOf,
  integerParameter,
  jsonResponse,
  problemResponse,
  type QueryValues,
  textParameter,
} from '../../../http/index.ts'
import { parseJsonWithSchema, PartitionNumberSchema, Problem, queueRefusalToProblem } from '../../../wire/index.ts'
import { AttemptOffsetSchema, AttemptPageSchema, AttemptSchema, ResendRequestSchema } from './attempt-schemas.ts'

const QUEUE_PATH = '/v1/topics/{topic}/queues/{queue}'
const PAGE_TOKEN = /^\d{1,16}\.\d{1,16}$/
const QUEUE_PROBLEMS = [
  ...(['internal-topic', 'unknown-topic', 'unknown-queue', 'loading', 'not-coordinator'] as const),
  ...(['partition-offline', 'shutting-down'] as const),
]

const LIST_ATTEMPTS_QUERY = {
  partition: integerParameter('Return only attempts of records in this partition.', PartitionNumberSchema),
  offset: integerParameter(
    'Return only attempts of the record at this offset. Requires `partition`.',
    AttemptOffsetSchema,
  ),
  outcome: enumParameter('Return only successful push requests (`delivered`), or only the other attempts (`failed`).', [
    'failed',
    'delivered',
  ]),
  after: textParameter('Pagination token: the `after` value of the previous page.', z.string().regex(PAGE_TOKEN)),
  limit: integerParameter(
    'Maximum number of attempts to return. A page with long details can have fewer.',
    z.int().min(1).max(500),
    50,
  ),
}

const manualPush = {
  method: 'POST',
  leader: 'queue',
  tag: 'queues',
  idempotency: 'A repeat gets the first result, while the coordinator of the queue remembers it.',
  responses: { 200: { about: 'The result of the request, even if the request failed.', shape: AttemptSchema } },
  problems: [...QUEUE_PROBLEMS, 'queue-differs', 'busy', 'outcome-unknown'],
} as const

export const attemptOperations: readonly ControlOperation[] = [
  {
    id: 'listAttempts',
    method: 'GET',
    path: `${QUEUE_PATH}/attempts`,
    leader: 'queue',
    tag: 'queues',
    summary: 'List the failed attempts and push requests of a queue',
    responses: { 200: { about: 'One page of attempts.', shape: AttemptPageSchema } },
    problems: ['malformed', 'unknown-parameter', ...QUEUE_PROBLEMS],
    ...defineQueryParamHandler(LIST_ATTEMPTS_QUERY, listAttempts),
  },
  {
    ...manualPush,
    id: 'testPush',
    path: `${QUEUE_PATH}/push/test`,
    summary: 'Send a test event to the endpoint of a push queue',
    run: (path, call) => push(path, call, null),
  },
  {
    ...manualPush,
    id: 'resendRecord',
    path: `${QUEUE_PATH}/push/resend`,
    summary: 'Send a record to the endpoint of a push queue again',
    body: { shape: ResendRequestSchema, isOptional: false },
    problems: ['malformed', 'invalid', 'not-found', 'no-leader', ...manualPush.problems],
    run: (path, call) => {
      const location = parseJsonWithSchema(ResendRequestSchema, call.body)
      return location instanceof Problem ? problemResponse(location) : push(path, call, location)
    },
  },
]

async function listAttempts(
  { broker }: ControlPathDeps,
  { address, caller, query }: ControlRequestContext<QueryValues<typeof LIST_ATTEMPTS_QUERY>>,
): Promise<Response> {
  const { partition, offset, outcome, after, limit } = query
  if (offset !== undefined && partition === undefined)
    return problemResponse(new Problem('malformed', 'offset requires the partition parameter', { parameter: 'offset' }))
  if (after !== undefined && !PAGE_TOKEN.test(after))
    return problemResponse(
      new Problem('malformed', 'after is not a token from a previous page', { parameter: 'after' }),
    )
  const before = after?.split('.').map((position) => Math.min(Number(position), Number.MAX_SAFE_INTEGER)) ?? []
  const isDelivered = outcome === undefined ? undefined : outcome === 'delivered'
  const page = await broker.queues.attempts.list(address, { partition, offset, isDelivered, before, limit })
  if ('kind' in page) return problemResponse(queueRefusalToProblem(page, address.topic))
  const showsResponse = caller.mayOnTopic('push', address.topic)
  const attempts = page.entries.map((entry) => toAttemptView(entry, showsResponse))
  return jsonResponse({ attempts, after: page.next?.join('.') ?? null } satisfies z.output<typeof AttemptPageSchema>)
}

async function push(
  path: ControlPathDeps,
  call: ControlRequestContext,
  location: z.output<typeof ResendRequestSchema> | null,
): Promise<Response> {
  const { address } = call
  const result = await path.broker.queues.attempts.push(address, location, idempotencyMarkOf(path, call, 'push'))
  if (!('kind' in result)) return jsonResponse(toAttemptView(result, true))
  if (result.kind === 'too-many-manual-pushes')
    return problemResponse(new Problem('busy', 'Too many test events and resent records are in flight. Retry shortly.'))
  if (result.kind !== 'no-record') return problemResponse(queueRefusalToProblem(result, address.topic))
  const detail =
    `The queue has no record at offset ${location?.offset} of partition ${location?.partition}. The record may have ` +
    'expired or been deleted, or may not match the tags of the queue.'
  return problemResponse(new Problem('not-found', detail, { topic: address.topic, ...location }))
}

export function toAttemptView(entry: AttemptEntry, showsResponse: boolean): z.output<typeof AttemptSchema> {
  const { partition = null, offset = null, attempt = null, outcome, durationMs = null, receiver = null } = entry
  const { reason = null, detail = null, trigger, status = null, response = '' } = entry
  return {
    at: new Date(entry.at).toISOString(),
    partition,
    offset,
    attempt,
    outcome,
    counted: entry.isUncounted !== true,
    dead: entry.isDead === true,
    durationMs,
    receiver,
    reason,
    detail,
    ...(trigger !== undefined && { push: { trigger, status, ...(showsResponse && { response }) } }),
  }
}
