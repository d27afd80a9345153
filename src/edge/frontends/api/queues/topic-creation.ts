// Creates the topic of a new queue under the same conditions as a produce request: automatic creation is enabled, and
// the caller has the `create` permission.

import { isValidResourceName } from '../../../../core/foundation/base/index.ts'
import {
  type ControlPathDeps,
  isForwardedRequest,
  problemResponse,
  topicCommandReplyToResponse,
  type ChangeRequestContext,
  forwardControlRequest,
} from '../../../http/index.ts'
import { refusalToProblem, queueRefusalToProblem } from '../../../wire/index.ts'
import { ensureTopic, checkAutoCreation } from '../../../operations/index.ts'

/**
 * Creates the topic of a validated PUT request if it is missing. Resolves to null if the caller should go on to create
 * the queue. Otherwise resolves to an error, or to the response from the queue's coordinator if the request was
 * forwarded.
 */
export async function createTopicOfQueue(path: ControlPathDeps, call: ChangeRequestContext): Promise<Response | null> {
  const { broker } = path
  const { address, caller } = call
  const { topic, queue } = address
  if (call.isDryRun) {
    const refusal = broker.image.topicNamed(topic) === null ? checkAutoCreation(broker, caller, topic) : null
    return refusal && problemResponse(refusalToProblem(refusal))
  }
  if (broker.image.topicNamed(topic) === null) {
    if (!isValidResourceName(queue)) return null
    const reply = await ensureTopic(broker, caller, topic)
    if (reply.kind === 'unknown-topic') return null
    if (reply.kind === 'may-not-create') return problemResponse(refusalToProblem(reply))
    if (reply.kind === 'recently-deleted')
      return problemResponse(refusalToProblem({ kind: 'unknown-topic', topic, recentlyDeleted: true }))
    if (reply.kind !== 'created' && reply.kind !== 'exists') return topicCommandReplyToResponse(path, reply)
  }
  const refusal = await broker.queues.ensureTopic()
  if (refusal !== null) return problemResponse(queueRefusalToProblem(refusal, topic))
  // The coordinator depends on the topic's id, so the request could not be forwarded before the topic existed.
  const leader = broker.queues.remoteCoordinator(address)?.leader ?? null
  if (leader === null || isForwardedRequest(call)) return null
  return forwardControlRequest(path, call, leader.address)
}
