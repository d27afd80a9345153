// POST /v1/producers: allocates producer ids for idempotent producers.

import { z } from '@hono/zod-openapi'
import { Problem, ProducerShape, readShape } from '../../wire/index.ts'
import {
  jsonAnswer,
  problemAnswer,
  replyAnswer,
  type ControlCall,
  type ControlPath,
  type Operation,
} from '../../http/index.ts'

const NothingShape = z.strictObject({})

export const producerOperations: readonly Operation[] = [
  {
    id: 'createProducer',
    method: 'POST',
    path: '/v1/producers',
    leader: 'any',
    needs: [['write', 'any-topic']],
    tag: 'records',
    summary: 'Create a producer id for idempotent writes',
    body: { shape: NothingShape, isOptional: true },
    answers: { 201: { about: 'The new producer id and epoch.', shape: ProducerShape } },
    problems: ['malformed', 'body-too-large', 'invalid', 'shutting-down'],
    run: createProducer,
  },
]

async function createProducer(path: ControlPath, { body, caller }: ControlCall): Promise<Response> {
  const given = body.length === 0 ? {} : readShape(NothingShape, body)
  if (given instanceof Problem) return problemAnswer(given)
  const made = await path.broker.newProducer()
  if ('kind' in made) return replyAnswer(path, made)
  const { producerId } = made
  return jsonAnswer({ producerId, producerEpoch: caller.producerEpochOf(producerId) }, 201)
}
