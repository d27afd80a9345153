// Controller decisions that change the SQS metadata of a topic. A command contains only the changes, so concurrent
// requests do not overwrite each other.

import { limits } from '../../../foundation/base/index.ts'
import type { StateMachineDecision } from '../../../foundation/machine/index.ts'
import type { ClusterCommandOf } from '../command-schemas.ts'
import type { ClusterImage } from '../image.ts'
import type { ClusterRecord } from '../records.ts'
import type { TopicReply } from '../reply-schemas.ts'
import { isSqsAttributes, type SqsMoveTask, type SqsQueueMetadata } from '../sqs-metadata.ts'
import { decideAlterTopic, type TopicDefaults } from './topics.ts'

export function decideAlterSqsQueue(
  image: ClusterImage,
  command: ClusterCommandOf<'alter-sqs-queue'>,
  now: number,
  defaults: TopicDefaults,
): StateMachineDecision<ClusterRecord, TopicReply> {
  const { id, name, config = {}, attributes, tags = [], removedTags = [], move } = command
  const topic = image.topicById(id)
  if (topic?.sqs === undefined) return { records: [], reply: { kind: 'unknown-topic', name } }
  const before = topic.sqs
  const sqs: SqsQueueMetadata = {
    ...before,
    isComplete: before.isComplete || command.isComplete === true,
    modifiedAt: attributes === undefined ? before.modifiedAt : now,
    attributes: { ...before.attributes, ...attributes },
    tags: [...new Map([...before.tags, ...tags])].filter(([key]) => !removedTags.includes(key)),
    moves: move === undefined ? before.moves : withMoveTask(before.moves, move),
  }
  if (sqs.tags.length > limits.SQS_TAGS_MAX)
    return overLimit('/tags', `a queue can have at most ${limits.SQS_TAGS_MAX} tags`)
  if (!isSqsAttributes(sqs.attributes)) return overLimit('/attributes', 'the queue has too many attributes')
  const { records, reply } = decideAlterTopic(image, { kind: 'alter-topic', name: topic.name, config }, now, defaults)
  if (reply.kind !== 'altered') return { records, reply }
  return {
    records: [...records, { kind: 'topic-sqs-changed', id, sqs }],
    reply: { ...reply, topic: { ...reply.topic, sqs } },
  }
}

/** Adds or updates a task. A task is not added while another one runs, and a task that has ended keeps its status. */
function withMoveTask(moves: readonly SqsMoveTask[], move: SqsMoveTask): readonly SqsMoveTask[] {
  if (!moves.some(({ id }) => id === move.id))
    return moves[0]?.status === 'RUNNING' ? moves : [move, ...moves].slice(0, limits.SQS_MOVE_TASKS_MAX)
  return moves.map((known) =>
    known.id === move.id
      ? { ...(known.status === 'RUNNING' ? move : known), moved: Math.max(known.moved, move.moved) }
      : known,
  )
}

function overLimit(pointer: string, message: string): StateMachineDecision<ClusterRecord, TopicReply> {
  return { records: [], reply: { kind: 'invalid-topic', errors: [{ pointer, code: 'bounds', message }] } }
}
