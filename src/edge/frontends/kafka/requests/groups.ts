// Lists, describes and deletes groups. A group of HTTP members appears as a group of Kafka consumers.

import {
  type Assignment,
  type ClassicGroupView,
  type GroupView,
  MemberEpoch,
  type MemberView,
} from '../../../../core/services/groups/index.ts'
import { CONSUMER_PROTOCOL_TYPE, decodeEmbedded, encodeEmbedded } from '../protocol/consumer-protocol.ts'
import { Failure } from '../protocol/errors.ts'
import type { KafkaRequest, KafkaResponse } from '../protocol/frames.ts'
import { escapeName, unescapeName, uuidOfTopic } from '../protocol/identifiers.ts'
import { groupFailure, groupProtectionFailure } from '../protocol/refusals.ts'
import { checkGroupProtection } from '../../../operations/index.ts'
import { groupOperations } from './authorized-operations.ts'
import type { Call } from './call.ts'
import { isListed } from './cluster.ts'
import { MemberResets } from './member-reset.ts'
import { assignmentOf, metadataOf } from './group-members.ts'

type DescribedGroup = NonNullable<KafkaResponse<'DescribeGroups'>['groups']>[number]
type DescribedMember = NonNullable<DescribedGroup['members']>[number]

const STATE_NAMES: Readonly<Record<GroupView['state'], string>> = {
  empty: 'Empty',
  reconciling: 'PreparingRebalance',
  assigning: 'CompletingRebalance',
  stable: 'Stable',
}

const CONSUMER_STATE_NAMES: typeof STATE_NAMES = { ...STATE_NAMES, reconciling: 'Reconciling', assigning: 'Assigning' }

function usesConsumerProtocol({ members }: GroupView): boolean {
  return members.values().some(({ kafka }) => kafka !== undefined)
}

/** As in Kafka, a group that has never had members has no protocol type. */
function summarize({
  name,
  state,
  classic,
  epoch,
}: GroupView): Record<'groupId' | 'groupState' | 'protocolType', string> {
  const protocolType = classic?.protocolType ?? (epoch === 0 ? '' : CONSUMER_PROTOCOL_TYPE)
  return { groupId: unescapeName(name), groupState: STATE_NAMES[state], protocolType }
}

export async function listGroups(
  request: KafkaRequest<'ListGroups'>,
  call: Call,
): Promise<KafkaResponse<'ListGroups'>> {
  if (!call.admits('listGroups')) return {}
  const { groups } = call.permitted
  // The list must not omit the groups of a coordinator that is still loading.
  for (const { partition, remoteCoordinator } of groups.coordinated()) {
    if (remoteCoordinator !== null) continue
    const coordinator = await groups.coordinators.at(partition)
    if ('kind' in coordinator || 'kind' in (await coordinator.view()))
      return new Failure('COORDINATOR_LOAD_IN_PROGRESS')
  }
  const passes = (filter: readonly string[], value: string): boolean =>
    filter.length === 0 || filter.some((one) => one.toLowerCase() === value.toLowerCase())
  const listed = await call.map(groups.localGroups(), (group) => {
    const groupType = usesConsumerProtocol(group) ? 'consumer' : 'classic'
    const groupState = (groupType === 'consumer' ? CONSUMER_STATE_NAMES : STATE_NAMES)[group.state]
    const isWanted =
      call.caller.mayOnGroup('describe', group.name) &&
      passes(request.statesFilter, groupState) &&
      passes(request.typesFilter, groupType)
    return isWanted ? [{ ...summarize(group), groupState, groupType }] : []
  })
  return { groups: listed.flat() }
}

export async function describeGroups(
  request: KafkaRequest<'DescribeGroups'>,
  call: Call,
): Promise<KafkaResponse<'DescribeGroups'>> {
  const groups = await call.map(new Set(request.groups), async (groupId): Promise<DescribedGroup> => {
    const name = escapeName(groupId)
    const reply = call.groupDenial('getGroup', name) ?? (await call.permitted.groups.read(name))
    if (reply instanceof Failure) return { groupId, ...reply }
    const authorizedOperations = request.includeAuthorizedOperations ? groupOperations(call.caller, name) : undefined
    const isEmpty = reply.kind === 'unknown-group' || (reply.kind === 'described' && reply.group.members.size === 0)
    if (isEmpty && request.groups.length === 1)
      (call.session.resets ??= new MemberResets()).noteEmpty(name, call.broker.monotonicMs())
    if (reply.kind === 'unknown-group') return { groupId, groupState: 'Dead', authorizedOperations }
    if (reply.kind !== 'described') return { groupId, ...groupFailure(reply) }
    const { group } = reply
    const members = await call.map(group.members.values(), (member) => ({
      memberId: unescapeName(member.member),
      groupInstanceId: member.static && unescapeName(member.static),
      ...(group.classic === undefined
        ? { ...clientOf(member), ...encodeVisibleParts(member, call) }
        : describeClassicMember(group.classic, member, call)),
    }))
    const protocolData = group.state === 'stable' ? (group.classic?.protocol ?? group.settings.assignor) : ''
    return { ...summarize(group), protocolData, members, authorizedOperations }
  })
  return { groups }
}

export async function consumerGroupDescribe(
  request: KafkaRequest<'ConsumerGroupDescribe'>,
  call: Call,
): Promise<KafkaResponse<'ConsumerGroupDescribe'>> {
  const describeAssignment = (assignment: Assignment): object => ({
    topicPartitions: [...Map.groupBy(assignment, ({ topicId }) => topicId)].flatMap(([topicId, lists]) => {
      const partitions = lists.flatMap((list) => list.partitions)
      const topicName = call.broker.image.topicById(topicId)?.name
      return topicName !== undefined && isListed(call, topicName)
        ? [{ topicId: uuidOfTopic(topicId), topicName, partitions }]
        : []
    }),
  })
  const groups = await call.map(new Set(request.groupIds), async (groupId) => {
    const name = escapeName(groupId)
    const reply = call.groupDenial('getGroup', name) ?? (await call.permitted.groups.read(name))
    if (reply instanceof Failure) return { groupId, ...reply }
    if (reply.kind !== 'described') return { groupId, ...groupFailure(reply) }
    // The client then sends DescribeGroups.
    if (!usesConsumerProtocol(reply.group)) return { groupId, ...new Failure('GROUP_ID_NOT_FOUND') }
    const { state, epoch, settings, members } = reply.group
    return {
      groupId,
      groupState: CONSUMER_STATE_NAMES[state],
      groupEpoch: epoch,
      assignmentEpoch: state === 'assigning' ? epoch - 1 : epoch,
      assignorName: settings.assignor === 'range' ? 'range' : 'uniform',
      authorizedOperations: request.includeAuthorizedOperations ? groupOperations(call.caller, name) : undefined,
      members: await call.map(members.values(), (member) => ({
        memberId: unescapeName(member.member),
        instanceId: member.static && unescapeName(member.static),
        memberEpoch: member.state === 'away' ? MemberEpoch.pause : member.generation,
        ...clientOf(member),
        subscribedTopicNames: (member.kafka?.names ?? member.topics).filter((topic) => isListed(call, topic)),
        subscribedTopicRegex: member.topics.every((topic) => isListed(call, topic)) ? member.kafka?.pattern : null,
        assignment: describeAssignment([...member.assignment, ...member.revoke]),
        targetAssignment: describeAssignment(member.target),
      })),
    }
  })
  return { groups }
}

function clientOf({ member, kafka }: MemberView): { clientId: string; clientHost?: string } {
  return kafka === undefined ? { clientId: member } : { clientId: kafka.clientId, clientHost: `/${kafka.clientHost}` }
}

function describeClassicMember(group: ClassicGroupView, view: MemberView, call: Call): DescribedMember {
  const member = group.members.get(view.member)!
  const client = { clientId: member.clientId, clientHost: `/${member.clientHost}` }
  const memberMetadata = metadataOf(group, member)
  const subscription =
    group.protocolType === CONSUMER_PROTOCOL_TYPE
      ? decodeEmbedded('ConsumerProtocolSubscription', memberMetadata)
      : null
  if (subscription?.topics.some((topic) => !isListed(call, topic)))
    return { ...client, ...encodeVisibleParts(view, call) }
  const memberAssignment = assignmentOf(group, member.member)
  return { ...client, memberAssignment, ...(group.phase === 'stable' && { memberMetadata }) }
}

/** Encodes a member's subscription and assignment, without the topics that the caller may not see. */
function encodeVisibleParts(member: MemberView, call: Call): DescribedMember {
  const topics = member.topics.filter((topic) => isListed(call, topic))
  const assignedPartitions = member.assignment.flatMap(({ topicId, partitions }) => {
    const topic = call.broker.image.topicById(topicId)?.name
    return topic !== undefined && isListed(call, topic) ? [{ topic, partitions }] : []
  })
  return {
    memberMetadata: encodeEmbedded('ConsumerProtocolSubscription', { topics }),
    memberAssignment: encodeEmbedded('ConsumerProtocolAssignment', { assignedPartitions }),
  }
}

export async function deleteGroups(
  request: KafkaRequest<'DeleteGroups'>,
  call: Call,
): Promise<KafkaResponse<'DeleteGroups'>> {
  const results = await call.mapConcurrently([...new Set(request.groupsNames)], async (groupId) => {
    const group = escapeName(groupId)
    const denial = call.groupDenial('deleteGroup', group)
    if (denial !== null) return { groupId, ...denial }
    const refusal = await checkGroupProtection(call.permitted, group)
    if (refusal !== null) return { groupId, ...groupProtectionFailure(refusal) }
    const reply = await call.permitted.groups.delete(group)
    if (reply.kind !== 'deleted') return { groupId, ...groupFailure(reply) }
    call.auditChange({ group })
    return { groupId }
  })
  return { results }
}
