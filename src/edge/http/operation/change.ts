// Submits a topic command to the controller and converts the reply to a topic description or a problem.

import type { Broker } from '../../../core/broker/index.ts'
import type { TopicCommand, TopicImage } from '../../../core/cluster/index.ts'
import type { Caller } from '../../auth/index.ts'
import { type Problem, problemOf, topicView } from '../../wire/index.ts'
import { jsonAnswer, problemAnswer } from '../answer.ts'
import type { ControlPath } from './table.ts'

export async function change(path: ControlPath, command: TopicCommand): Promise<Response> {
  return replyAnswer(path, await path.broker.submit(command))
}

/**
 * Checks that the broker may copy records to `topics` on the caller's behalf. Missing topics also need the create
 * permission, because the first copy creates them. Returns null if allowed.
 */
export async function copiesRefusal(
  { broker }: ControlPath,
  caller: Caller,
  topics: readonly string[],
): Promise<Problem | null> {
  const denied = caller.topicsRefusal('write', topics)
  const mayNotCreate = (): Problem | null =>
    caller.topicsRefusal(
      'create',
      topics.filter((topic) => broker.image.topicNamed(topic) === null),
    )
  if (denied !== null || mayNotCreate() === null) return denied
  // The topic may have just been created through another broker.
  await broker.member.catchUp()
  return mayNotCreate()
}

/** Returns a response that describes the topic's current state. */
export async function topicAnswer({ broker }: ControlPath, topic: TopicImage, status = 200): Promise<Response> {
  const statuses = await broker.statuses(topic)
  return jsonAnswer(topicView(broker.image, topic, broker.pictureOf(topic), statuses), status)
}

export async function replyAnswer(path: ControlPath, reply: Awaited<ReturnType<Broker['submit']>>): Promise<Response> {
  switch (reply.kind) {
    case 'created':
    case 'exists':
    case 'altered':
    case 'grown':
    case 'retiring': {
      const topic = path.broker.image.topicById(reply.topic.id)
      if (topic === null) return problemAnswer(problemOf({ kind: 'unknown-topic', name: reply.topic.name }))
      return topicAnswer(path, topic, reply.kind === 'created' ? 201 : 200)
    }
    case 'deleted':
      return jsonAnswer({ topic: reply.topic.name, topicId: reply.topic.id })
    case 'producer-ids':
      return jsonAnswer({ producerId: reply.firstId, producerEpoch: 0 }, 201)
    default:
      return problemAnswer(problemOf(reply))
  }
}
