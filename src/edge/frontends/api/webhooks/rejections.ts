// Records the deliveries that an inbound webhook rejects, and lists the recent ones. Anyone who has the URL can cause a
// rejection, so an entry contains no part of the body and only two short headers.

import { z } from '@hono/zod-openapi'
import { truncateText } from '../../../../core/services/attempts/index.ts'
import type { Webhook } from '../../../../core/cluster/metadata/index.ts'
import {
  type ControlOperation,
  defineQueryParamHandler,
  integerParameter,
  jsonResponse,
  problemResponse,
  type RequestHeaderMap,
} from '../../../http/index.ts'
import { type Problem, refusalToProblem } from '../../../wire/index.ts'
import type { Broker } from '../../../operations/index.ts'
import { WebhookRejectionListSchema } from './schemas.ts'
import { webhookProblem } from '../../../operations/index.ts'

const REASON_BYTES_MAX = 400
const HEADER_BYTES_MAX = 100

export function recordRejection(broker: Broker, webhook: Webhook, problem: Problem, headers: RequestHeaderMap): void {
  broker.attempts.record('rejections', webhook, () => {
    const header = (name: string): string | undefined =>
      Object.hasOwn(headers, name) ? truncateText(headers[name] ?? '', HEADER_BYTES_MAX) : undefined
    return {
      at: Math.floor(broker.nowMs()),
      outcome: 'failed',
      status: problem.status,
      code: problem.code,
      reason: truncateText(problem.detail, REASON_BYTES_MAX),
      userAgent: header('user-agent'),
      deliveryId: header('x-github-delivery') ?? header('webhook-id') ?? header('svix-id'),
    }
  })
}

const LIST_REJECTIONS_QUERY = {
  limit: integerParameter('Maximum number of rejections to return.', z.int().min(1).max(500), 50),
}

export const webhookRejectionOperation: ControlOperation = {
  id: 'listWebhookRejections',
  method: 'GET',
  path: '/v1/topics/{topic}/webhooks/{webhook}/rejections',
  leader: 'metadata',
  tag: 'webhooks',
  summary: 'List the recently rejected deliveries of an inbound webhook',
  responses: { 200: { about: 'The rejections.', shape: WebhookRejectionListSchema } },
  problems: [
    'malformed',
    'unknown-parameter',
    'unknown-topic',
    'unknown-webhook',
    'loading',
    'partition-offline',
    'shutting-down',
  ],
  ...defineQueryParamHandler(LIST_REJECTIONS_QUERY, async ({ broker }, { address, query: { limit } }) => {
    const topic = broker.image.topicNamed(address.topic)
    if (topic === null) return problemResponse(webhookProblem('unknown-topic', address.topic))
    const webhook = broker.image.webhooks.named(topic.id, address.webhook)
    if (webhook === null) return problemResponse(webhookProblem('unknown-webhook', topic.name))
    const page = await broker.attempts.list(['rejections'], webhook, { before: [], limit })
    if ('kind' in page) return problemResponse(refusalToProblem(page))
    // Each broker sends its rejections separately, so the stored order is not quite the order in time.
    const rejections = page.entries
      .toSorted((a, b) => b.at - a.at)
      .map(({ at, status, code, reason, userAgent = null, deliveryId = null }) => {
        return { at: new Date(at).toISOString(), status, code, reason, userAgent, deliveryId }
      })
    return jsonResponse({ rejections })
  }),
}
