// Lists, describes and deletes groups. A group of HTTP members appears as a group of Kafka consumers.

import type { ClassicGroupView, GroupView, MemberView } from '../../../core/services/groups/index.ts'
import { CONSUMER_PROTOCOL_TYPE, decodeEmbedded, encodeEmbedded } from '../protocol/consumer-protocol.ts'
import { Failure } from '../protocol/errors.ts'
import type { KafkaRequest, KafkaResponse } from '../protocol/frames.ts'
import { escapeName, unescapeName } from '../protocol/identifiers.ts'
import { groupFailure } from '../protocol/refusals.ts'
import { groupOperations } from './authorized-operations.ts'
import type { Call } from './call.ts'
import { isListed } from './cluster.ts'
import { assignmentOf, metadataOf } from './group-members.ts'

type DescribedGroup = NonNullable<KafkaResponse<'DescribeGroups'>['groups']>[number]
type DescribedMember = NonNullable<DescribedGroup['members']>[number]

const GROUP_TYPE = 'classic'
const STATE_NAMES: Readonly<Record<GroupView['state'], string>> = {
  empty: 'Empty',
  reconciling: 'PreparingRebalance',
  assigning: 'CompletingRebalance',
  stable: 'Stable',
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
  const { groups } = call.broker
  // The list must not omit the groups of a coordinator that is still loading.
  for (const { partition, remoteCoordinator } of groups.coordinated()) {
    if (remoteCoordinator !== null) continue
    const coordinator = await groups.coordinators.at(partition)
    if ('kind' in coordinator || 'kind' in (await coordinator.view()))
      return new Failure('COORDINATOR_LOAD_IN_PROGRESS')
  }
  const passes = (filter: readonly string[], value: string): boolean =>
    filter.length === 0 || filter.some((one) => one.toLowerCase() === value.toLowerCase())
  if (!passes(request.typesFilter, GROUP_TYPE)) return {}
  const listed = await call.map(groups.localGroups(), (group) => {
    const isWanted =
      call.caller.mayOnGroup('describe', group.name) && passes(request.statesFilter, STATE_NAMES[group.state])
    return isWanted ? [{ ...summarize(group), groupType: GROUP_TYPE }] : []
  })
  return { groups: listed.flat() }
}

export async function describeGroups(
  request: KafkaRequest<'DescribeGroups'>,
  call: Call,
): Promise<KafkaResponse<'DescribeGroups'>> {
  const groups = await call.map(new Set(request.groups), async (groupId): Promise<DescribedGroup> => {
    const name = escapeName(groupId)
    const reply = call.groupDenial('describe', name) ?? (await call.broker.groups.read(name))
    if (reply instanceof Failure) return { groupId, ...reply }
    const authorizedOperations = request.includeAuthorizedOperations ? groupOperations(call.caller, name) : undefined
    if (reply.kind === 'unknown-group') return { groupId, groupState: 'Dead', authorizedOperations }
    if (reply.kind !== 'described') return { groupId, ...groupFailure(reply) }
    const { group } = reply
    const members = await call.map(group.members.values(), (member) => ({
      memberId: member.member,
      groupInstanceId: member.static && unescapeName(member.static),
      ...(group.classic === undefined
        ? { clientId: member.member, ...encodeVisibleParts(member, call) }
        : describeClassicMember(group.classic, member, call)),
    }))
    const protocolData = group.state === 'stable' ? (group.classic?.protocol ?? group.settings.assignor) : ''
    return { ...summarize(group), protocolData, members, authorizedOperations }
  })
  return { groups }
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
    const reply = call.groupDenial('delete', group) ?? (await call.broker.groups.delete(group))
    if (reply instanceof Failure) return { groupId, ...reply }
    if (reply.kind !== 'deleted') return { groupId, ...groupFailure(reply) }
    call.auditChange({ group })
    return { groupId }
  })
  return { results }
}
