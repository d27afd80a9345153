// The permissions that no row of the catalogue can state, because they depend on the cluster's state or on a named action.

import {
  type Action,
  CLUSTER_ACTIONS,
  GROUP_ACTIONS,
  isActionIn,
  TOPIC_ACTIONS,
} from '../../../core/foundation/access/index.ts'
import type { TopicId } from '../../../core/foundation/base/index.ts'
import type { AuthenticatedCaller } from '../../auth/index.ts'
import { Problem, refusalToProblem } from '../../wire/index.ts'
import type { Broker } from '../broker.ts'

/**
 * Checks that the broker may copy records to `topics` on the caller's behalf. If a topic does not exist, the caller
 * also needs the create permission, because the first copy creates the topic. Returns null if the copy is allowed.
 */
export async function authorizeCopies(
  broker: Broker,
  caller: AuthenticatedCaller,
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
  const behind = await broker.member.catchUp()
  return behind === null ? mayNotCreate() : refusalToProblem(behind)
}

/** Authorizes the commit of a cursor, which names its topics by id. */
export function authorizePositions(
  { image }: Pick<Broker, 'image'>,
  caller: AuthenticatedCaller,
  positions: Iterable<{ readonly topicId: TopicId | null }>,
): Problem | null {
  return caller.positionsRefusal(positions, image)
}

/** Authorizes replacing a schedule that writes to `topic`. The error does not reveal that topic. */
export function authorizeReplacement(caller: AuthenticatedCaller, schedule: string, topic: string): Problem | null {
  return caller.mayOnTopic('write', topic) ? null : caller.refusal('write', { schedule })
}

/**
 * Returns the error that `caller` would receive for `action` on the given resource, or null if the action is allowed.
 */
export function authorizeAction(
  caller: AuthenticatedCaller,
  action: Action,
  topic?: string,
  group?: string,
): Problem | null {
  if (topic !== undefined && group === undefined && isActionIn(TOPIC_ACTIONS, action)) {
    return caller.topicsRefusal(action, [topic])
  }
  if (group !== undefined && topic === undefined && isActionIn(GROUP_ACTIONS, action)) {
    return caller.groupRefusal(action, group)
  }
  if (topic === undefined && group === undefined && isActionIn(CLUSTER_ACTIONS, action))
    return caller.clusterRefusal(action)
  return Problem.at(
    '/action',
    'does not apply to this resource. Set "topic" for an action on a topic, or "group" for an action on a ' +
      'consumer group. For an action on the cluster, omit both.',
  )
}
