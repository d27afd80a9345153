// Verifies the checksums of every replica of a partition on demand, and repairs the corruption that it finds.

import type { ReplicaVerification } from '../../../../core/data/repair/index.ts'
import { Problem, parseJsonWithSchema } from '../../../wire/index.ts'
import { TopicVerificationSchema, type TopicVerificationView, VerifyTopicRequestSchema } from './verify-schema.ts'
import {
  jsonResponse,
  problemResponse,
  type ControlRequestContext,
  type ControlPathDeps,
  type ControlOperation,
} from '../../../http/index.ts'

export const topicVerificationOperations: readonly ControlOperation[] = [
  {
    id: 'verifyTopic',
    method: 'POST',
    path: '/v1/topics/{topic}/verify',
    leader: 'any',
    tag: 'topics',
    summary: 'Verify and repair every replica of a partition',
    body: { shape: VerifyTopicRequestSchema, isOptional: false },
    responses: { 200: { about: 'The result for each replica.', shape: TopicVerificationSchema } },
    problems: ['malformed', 'invalid', 'unknown-topic', 'unknown-partition'],
    run: verifyTopic,
  },
]

async function verifyTopic({ broker }: ControlPathDeps, { address, body }: ControlRequestContext): Promise<Response> {
  const given = parseJsonWithSchema(VerifyTopicRequestSchema, body)
  if (given instanceof Problem) return problemResponse(given)
  const { topic } = address
  const { partition, from = 0 } = given
  const image = broker.image.topicNamed(topic)
  if (image === null) return problemResponse(new Problem('unknown-topic', `Topic "${topic}" does not exist`, { topic }))
  const assignment = image.partitions.find((one) => one.partition === partition)
  if (assignment === undefined) {
    const detail = `Partition ${partition} does not exist in topic "${topic}"`
    return problemResponse(new Problem('unknown-partition', detail, { topic, partition }))
  }
  const results = await broker.repairs.verify(image.id, assignment, from)
  const nextOffsets = results.flatMap((result) => (result.kind === 'verified' ? (result.nextOffset ?? []) : []))
  const nextOffset = nextOffsets.length === 0 ? null : Math.min(...nextOffsets)
  const replicas = results.map(replicaView).sort((a, b) => a.broker - b.broker)
  return jsonResponse({ topic, partition, replicas, nextOffset } satisfies TopicVerificationView)
}

function replicaView(result: ReplicaVerification): TopicVerificationView['replicas'][number] {
  const broker = result.nodeId
  if (result.kind !== 'verified') return { broker, state: result.kind, bytes: 0, repaired: 0, corrupt: [] }
  const { bytes, repaired, isRebuilding } = result
  const corrupt = result.corrupt.map(({ offset, endOffset }) => ({ offset, nextReadableOffset: endOffset }))
  const state = corrupt.length > 0 ? 'corrupt' : isRebuilding ? 'rebuilding' : 'ok'
  return { broker, state, bytes, repaired, corrupt }
}
