// POST /v1/producers: allocates producer ids for idempotent producers.

import { z } from '@hono/zod-openapi'
import { Problem, ProducerIdResponseSchema, parseJsonWithSchema } from '../../../wire/index.ts'
import {
  jsonResponse,
  problemResponse,
  topicCommandReplyToResponse,
  type ControlRequestContext,
  type ControlPathDeps,
  type ControlOperation,
} from '../../../http/index.ts'

const EmptyBodySchema = z.strictObject({})

export const producerOperations: readonly ControlOperation[] = [
  {
    id: 'createProducer',
    method: 'POST',
    path: '/v1/producers',
    leader: 'any',
    tag: 'records',
    summary: 'Create a producer id for idempotent writes',
    body: { shape: EmptyBodySchema, isOptional: true },
    responses: { 201: { about: 'The new producer id and epoch.', shape: ProducerIdResponseSchema } },
    problems: ['malformed', 'body-too-large', 'invalid', 'shutting-down'],
    run: createProducer,
  },
]

async function createProducer(path: ControlPathDeps, { body, caller }: ControlRequestContext): Promise<Response> {
  const given = body.length === 0 ? {} : parseJsonWithSchema(EmptyBodySchema, body)
  if (given instanceof Problem) return problemResponse(given)
  const created = await path.broker.newProducer()
  if ('kind' in created) return topicCommandReplyToResponse(path, created)
  const { producerId } = created
  return jsonResponse({ producerId, producerEpoch: caller.producerEpochOf(producerId) }, 201)
}
