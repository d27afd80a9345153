// Submits a topic command to the controller and converts the reply to a topic description or a problem.

import type { TopicImage, PreviewableTopicCommand } from '../../../core/cluster/metadata/index.ts'
import { TopicRoutingTable } from '../../../core/data/replicas/index.ts'
import { refusalToProblem, topicView, DRY_RUN_ABOUT, planFields, type PlanView } from '../../wire/index.ts'
import { jsonResponse, problemResponse } from '../responses.ts'
import { type TopicChangeReply, type ChangeRequest, changeTopic } from '../../operations/index.ts'
import type { ControlPathDeps, ControlRequestContext } from './table.ts'
import { defineQueryParamHandler, flagParameter } from './query-definition.ts'

const DRY_RUN_QUERY = { dryRun: flagParameter(DRY_RUN_ABOUT) }

export type ChangeRequestContext = ControlRequestContext & ChangeRequest

/** Defines the handler of an operation that supports a dry run. */
export function defineChangeHandler(
  handler: (path: ControlPathDeps, call: ChangeRequestContext) => Promise<Response>,
): ReturnType<typeof defineQueryParamHandler> {
  return defineQueryParamHandler(DRY_RUN_QUERY, (path, call) =>
    handler(path, { ...call, topic: call.address.topic, isDryRun: call.query.dryRun }),
  )
}

export async function submitTopicCommand(
  path: ControlPathDeps,
  request: ChangeRequest,
  command: PreviewableTopicCommand,
): Promise<Response> {
  const { reply, effects } = await changeTopic(path.broker, request, command)
  return topicCommandReplyToResponse(path, reply, planFields(effects, request.isDryRun))
}

/** Returns a response that describes the topic's current state. */
export async function topicResponse(
  { broker }: ControlPathDeps,
  topic: TopicImage,
  status = 200,
  plan?: PlanView,
): Promise<Response> {
  const statuses = await broker.statuses(topic)
  return jsonResponse(
    { ...topicView(broker.image, topic, broker.metadataRouteOf(topic), statuses, broker.queueKeep), ...plan },
    status,
  )
}

export async function topicCommandReplyToResponse(
  path: ControlPathDeps,
  reply: TopicChangeReply,
  plan?: PlanView,
): Promise<Response> {
  switch (reply.kind) {
    case 'created':
    case 'exists':
    case 'altered':
    case 'grown':
    case 'retiring': {
      if (plan?.dryRun === true) {
        const route = new TopicRoutingTable(reply.topic, path.broker.metadataRouteOf(reply.topic).defaults, [])
        return jsonResponse({ ...topicView(path.broker.image, reply.topic, route, new Map()), ...plan })
      }
      const topic = path.broker.image.topicById(reply.topic.id)
      if (topic === null) return problemResponse(refusalToProblem({ kind: 'unknown-topic', name: reply.topic.name }))
      return topicResponse(path, topic, reply.kind === 'created' ? 201 : 200, plan)
    }
    case 'deleted':
      return jsonResponse({ topic: reply.topic.name, topicId: reply.topic.id, ...plan })
    case 'producer-ids':
      return jsonResponse({ producerId: reply.firstId, producerEpoch: 0 }, 201)
    default:
      return problemResponse(refusalToProblem(reply))
  }
}
