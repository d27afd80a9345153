// The ConsumerGroupHeartbeat request (KIP-848), with which a member joins, subscribes, gets its partitions and leaves.

import { isValidGroupName, isValidResourceName, limits } from '../../../../core/foundation/base/index.ts'
import { type ClassicSender, type ClassicServiceRefusal, MemberEpoch } from '../../../../core/services/groups/index.ts'
import { Failure } from '../protocol/errors.ts'
import type { KafkaRequest, KafkaResponse } from '../protocol/frames.ts'
import { topicIdOfUuid, uuidOfTopic } from '../protocol/identifiers.ts'
import { groupFailure } from '../protocol/refusals.ts'
import type { Call } from './call.ts'
import { newMemberId, senderOf } from './group-members.ts'

/** A member that waits for partitions gets them only with a heartbeat. */
const WAITING_HEARTBEAT_MS = 500
const CLIENT_ID_LENGTH_MAX = 249

type HeartbeatRequest = KafkaRequest<'ConsumerGroupHeartbeat'>

export async function consumerGroupHeartbeat(
  request: HeartbeatRequest,
  call: Call,
): Promise<KafkaResponse<'ConsumerGroupHeartbeat'>> {
  const { version, clientId } = call.header
  const { groupId, memberEpoch: epoch, rebalanceTimeoutMs, topicPartitions } = request
  const memberId = request.memberId || (version === 0 && epoch === MemberEpoch.join ? newMemberId(call, clientId) : '')
  const sender = senderOf({ groupId, memberId, groupInstanceId: request.instanceId }, call)
  const invalid = validate(request, sender) ?? call.groupDenial('actAsMember', sender.group)
  if (invalid !== null) return invalid
  const { classic: service } = call.permitted.groups

  // A request omits the fields that have not changed.
  const known = epoch > 0 ? await service.findMember(sender) : null
  if (known !== null && 'kind' in known) return groupFailure(known)
  const names = [...new Set(request.subscribedTopicNames ?? known?.kafka?.names)].filter(isValidResourceName).sort()
  const pattern = request.subscribedTopicRegex ?? known?.kafka?.pattern ?? ''
  const topics = epoch < 0 ? [] : await resolveTopics(names, pattern, call)
  if (topics instanceof Failure) return topics
  const rebalanceMs = rebalanceTimeoutMs < 0 ? (known?.rebalanceMs ?? 0) : rebalanceTimeoutMs
  const owned = topicPartitions?.flatMap(({ topicId: uuid, partitions }) => {
    const topicId = topicIdOfUuid(uuid)
    return topicId === null ? [] : [{ topicId, partitions }]
  })
  const reply = await service.consumerHeartbeat({
    kind: 'consumer-heartbeat',
    ...sender,
    epoch,
    kafka: {
      clientId: clientId.slice(0, CLIENT_ID_LENGTH_MAX),
      clientHost: call.session.remoteAddress,
      names,
      pattern,
    },
    topics,
    rebalanceMs: Math.min(Math.max(rebalanceMs, limits.GROUP_REBALANCE_MS_MIN), limits.GROUP_POLL_MS_MAX),
    assignor: request.serverAssignor === 'range' ? 'range' : 'sticky',
    owned: owned ?? null,
  })
  if (reply.kind === 'left') return { memberId, memberEpoch: epoch }
  if (reply.kind !== 'consumer-alive') return heartbeatFailure(reply, epoch)

  const { generation, state, assignment } = reply.member
  // After an error, a client sends all fields, and may have missed its assignment.
  const mayBeNews = generation !== epoch || state === 'revoking' || rebalanceTimeoutMs >= 0
  return {
    memberId,
    memberEpoch: generation,
    heartbeatIntervalMs: state === 'waiting' ? WAITING_HEARTBEAT_MS : limits.GROUP_HEARTBEAT_MS,
    assignment: mayBeNews
      ? {
          topicPartitions: assignment.map(({ topicId, partitions }) => ({ topicId: uuidOfTopic(topicId), partitions })),
        }
      : null,
  }
}

function validate(request: HeartbeatRequest, { group, member, instance }: ClassicSender): Failure | null {
  const { memberEpoch, rebalanceTimeoutMs, topicPartitions, serverAssignor } = request
  if (![group, member, instance ?? member].every(isValidGroupName))
    return new Failure('INVALID_REQUEST', 'A group id, member id or instance id must have 1 to 249 characters')
  if (memberEpoch < (instance === null ? MemberEpoch.leave : MemberEpoch.pause))
    return new Failure('INVALID_REQUEST', `The member epoch ${memberEpoch} is invalid`)
  const subscribes = request.subscribedTopicNames !== null || request.subscribedTopicRegex !== null
  if (memberEpoch === MemberEpoch.join && (rebalanceTimeoutMs < 0 || topicPartitions?.length !== 0 || !subscribes))
    return new Failure(
      'INVALID_REQUEST',
      'A join needs a rebalance timeout, a subscription and an empty list of partitions',
    )
  return [null, 'uniform', 'range'].includes(serverAssignor)
    ? null
    : new Failure('UNSUPPORTED_ASSIGNOR', 'The assignors are uniform and range')
}

/** A subscription keeps records from being deleted, so it covers only topics that the member may read. */
async function resolveTopics(names: readonly string[], pattern: string, call: Call): Promise<string[] | Failure> {
  const { caller, context, broker, slices } = call
  const matches = await context.patterns.match(pattern, broker.image.names, slices)
  if (matches instanceof Failure) return matches
  const topics = new Set([...names, ...matches.filter((name) => caller.mayOnTopic('read', name))])
  if (topics.size > limits.KAFKA_MEMBER_TOPICS_MAX)
    return new Failure(
      'INVALID_REQUEST',
      `The subscription has ${topics.size} topics, but the limit is ${limits.KAFKA_MEMBER_TOPICS_MAX}. Use group.protocol=classic.`,
    )
  return (
    names
      .values()
      .map((name) => call.topicDenial('fetch', name))
      .find(Boolean) ?? [...topics].sort()
  )
}

function heartbeatFailure(refusal: ClassicServiceRefusal, epoch: number): Failure {
  // Clients retry this code, so a rolling restart can change the protocol of a group, or the API key of a static member.
  if (refusal.kind === 'group-not-empty')
    return new Failure(
      'COORDINATOR_LOAD_IN_PROGRESS',
      'This member can join when those with group.protocol=classic have left',
    )
  if (refusal.kind === 'foreign-member' && epoch === MemberEpoch.join)
    return new Failure('COORDINATOR_LOAD_IN_PROGRESS', 'A member with other credentials still has this id')
  if (refusal.kind === 'classic-refused' && refusal.reason === 'other-protocol')
    return new Failure(
      'INVALID_REQUEST',
      'The HTTP members of this group use tags, at-most-once delivery or their own assignor',
    )
  return groupFailure(refusal, 'UNKNOWN_MEMBER_ID')
}
