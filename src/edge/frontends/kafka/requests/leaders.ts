// Finds the local leader of a partition. Kafka clients go to the leader themselves, so nothing is forwarded.

import { finalOffsetOf, isInternalName } from '../../../../core/foundation/base/index.ts'
import { findPartition, type TopicImage } from '../../../../core/cluster/metadata/index.ts'
import type { Replica } from '../../../../core/data/replicas/index.ts'
import type { OperationOn } from '../../../operations/index.ts'
import { Failure } from '../protocol/errors.ts'
import { topicIdOfUuid } from '../protocol/identifiers.ts'
import { topicFailure } from '../protocol/refusals.ts'
import type { Call } from './call.ts'

export const UNKNOWN_PARTITION = new Failure('UNKNOWN_TOPIC_OR_PARTITION')
export const NOT_LEADER = new Failure('NOT_LEADER_OR_FOLLOWER')

/** Kafka's partition numbers have no gaps, so a removed partition appears as an empty one, which any broker serves. */
export interface RemovedPartition {
  readonly finalOffset: number
}

/** Returns a topic on which the caller may perform the operation. */
export function findTopic(call: Call, operation: OperationOn<'topic'>, name: string): TopicImage | Failure {
  if (isInternalName(name)) return topicFailure({ kind: 'internal-name', name })
  return call.topicDenial(operation, name) ?? call.broker.image.topicNamed(name) ?? UNKNOWN_PARTITION
}

export function findTopicByUuid(call: Call, operation: OperationOn<'topic'>, uuid: string): TopicImage | Failure {
  const id = topicIdOfUuid(uuid)
  const topic = id && call.broker.image.topicById(id)
  if (topic === null) return new Failure('UNKNOWN_TOPIC_ID')
  const found = findTopic(call, operation, topic.name)
  // The message of a denial would reveal the name.
  return found instanceof Failure ? new Failure('TOPIC_AUTHORIZATION_FAILED') : found
}

/** `clientEpoch` is the leader epoch in the client's metadata, or -1. */
export function findLeader(
  call: Call,
  topic: TopicImage | Failure,
  partition: number,
  clientEpoch = -1,
): Replica | RemovedPartition | Failure {
  if (topic instanceof Failure) return topic
  if (partition < 0 || partition >= topic.nextPartition) return UNKNOWN_PARTITION
  const leaderEpoch = findPartition(topic, partition)?.leaderEpoch
  if (leaderEpoch === undefined) return { finalOffset: finalOffsetOf(topic, partition) ?? 0 }
  if (clientEpoch >= 0 && clientEpoch !== leaderEpoch)
    return new Failure(clientEpoch < leaderEpoch ? 'FENCED_LEADER_EPOCH' : 'UNKNOWN_LEADER_EPOCH')
  const replica = call.permitted.route(topic.id)?.replica(partition) ?? null
  return replica === null || replica.hasEnded || replica.isRestoring || !call.broker.member.hasLease
    ? NOT_LEADER
    : replica
}
