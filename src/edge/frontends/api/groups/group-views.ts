// Converts consumer group state to API views, with topic names instead of ids and ISO 8601 times. A recently deleted
// topic no longer has a name, so any state that a group still has for it is omitted.

import { limits, writeCursor } from '../../../../core/foundation/base/index.ts'
import type {
  DescribedGroup,
  GroupPartitionPosition,
  MembershipResult,
  Assignment,
  Membership,
  MemberView,
  PendingOffset,
  LeaderAssignmentPlanRequest,
} from '../../../../core/services/groups/index.ts'
import type { ClusterImage } from '../../../../core/cluster/metadata/index.ts'
import {
  type AssignmentView,
  type GroupMembershipView,
  type GroupPartitionView,
  type GroupDetailsView,
  type AssignmentPlanInputView,
} from '../../../wire/index.ts'

/** Returns true if the caller may see `topic`. A group can also use topics that are hidden from the caller. */
type TopicVisibilityCheck = (topic: string) => boolean

/** Returns true if the coordinator returned a membership rather than a refusal. */
export function isMembership(result: MembershipResult): result is Membership {
  return 'settings' in result
}

function assignmentView(
  assignment: Assignment,
  image: ClusterImage,
  isTopicVisible: TopicVisibilityCheck = () => true,
): AssignmentView {
  return assignment.flatMap(({ topicId, partitions }) => {
    const topic = image.topicById(topicId)
    return topic === null || !isTopicVisible(topic.name) ? [] : [{ topic: topic.name, partitions: [...partitions] }]
  })
}

export function membershipView(
  { member, leader, plan }: Membership,
  image: ClusterImage,
  isTopicVisible: TopicVisibilityCheck,
): GroupMembershipView {
  return {
    generation: member.generation,
    state: member.state,
    assignment: assignmentView(member.assignment, image),
    ...(member.revoke.length === 0 ? null : { revoke: assignmentView(member.revoke, image) }),
    leader,
    heartbeatMs: limits.GROUP_HEARTBEAT_MS,
    ...(plan === null ? null : { plan: planView(plan, isTopicVisible) }),
  }
}

function planView(
  { epoch, members, partitions }: LeaderAssignmentPlanRequest,
  isTopicVisible: TopicVisibilityCheck,
): AssignmentPlanInputView {
  const seen = partitions.filter(({ topic }) => isTopicVisible(topic))
  return {
    epoch,
    members: members.map(({ member, topics }) => ({ member, topics: topics.filter(isTopicVisible) })),
    partitions: seen.map((of) => ({ topic: of.topic, partitions: [...of.partitions] })),
  }
}

/**
 * Serializes the member's status as JSON fields for the end of a poll response. That response is built by writing JSON
 * text directly around the stored records.
 */
export function formatMemberStatusJson({ member, plan }: Membership, isTopicVisible: TopicVisibilityCheck): string {
  const planText = plan === null ? '' : `,"plan":${JSON.stringify(planView(plan, isTopicVisible))}`
  return `"state":"${member.state}","generation":${member.generation}${planText}`
}

export function groupView(
  { group, places, losses }: DescribedGroup,
  image: ClusterImage,
  isTopicVisible: TopicVisibilityCheck,
): GroupDetailsView {
  const { from, delivery, tags, assignor } = group.settings
  const consumers = group.members.values().every(({ kafka }) => kafka !== undefined)
    ? { protocolType: 'consumer', protocol: assignor, generation: group.epoch }
    : undefined
  const kafka = group.members.size > 0 ? (group.classic ?? consumers) : undefined
  return {
    group: group.name,
    state: group.state,
    epoch: group.epoch,
    from,
    delivery,
    tags: [...tags],
    assignor,
    leader: group.leader,
    emptySince: toIsoTime(group.emptySince),
    members: [...group.members.values()].map((member) => memberView(member, image, isTopicVisible)),
    partitions: places.filter(({ topic }) => isTopicVisible(topic)).map(groupPartitionView),
    ...(kafka && {
      kafka: { protocolType: kafka.protocolType, protocol: kafka.protocol, generation: kafka.generation },
    }),
    ...(losses && {
      lost: losses.lost,
      losses: losses.latest.flatMap(({ topicId, partition, from: first, until, at }) => {
        const topic = image.topicById(topicId)?.name
        return topic !== undefined && isTopicVisible(topic)
          ? [{ at: new Date(at).toISOString(), topic, partition, from: first, until }]
          : []
      }),
    }),
  }
}

/** Lists the partitions that have a committed or pending offset, and encodes the committed offsets as a cursor. */
export function groupOffsetsView(
  { group, places }: DescribedGroup,
  isTopicVisible: TopicVisibilityCheck,
): {
  group: string
  offsets: GroupPartitionView[]
  cursor: string
} {
  const known = places.filter(
    ({ topic, nextOffset, pending }) => (nextOffset !== null || pending !== null) && isTopicVisible(topic),
  )
  const committed = known.filter(({ nextOffset }) => nextOffset !== null)
  const cursor = writeCursor(
    committed.map(({ topicId, partition, nextOffset }) => ({ topicId, partition, offset: nextOffset!, epoch: null })),
  )
  return { group: group.name, offsets: known.map(groupPartitionView), cursor }
}

function memberView(
  member: MemberView,
  image: ClusterImage,
  isTopicVisible: TopicVisibilityCheck,
): GroupDetailsView['members'][number] {
  return {
    member: member.member,
    state: member.state,
    generation: member.generation,
    topics: member.topics.filter(isTopicVisible),
    assignment: assignmentView(member.assignment, image, isTopicVisible),
    revoke: assignmentView(member.revoke, image, isTopicVisible),
    target: assignmentView(member.target, image, isTopicVisible),
    static: member.static,
    sessionMs: member.sessionMs,
    pollMs: member.pollMs,
    rebalanceMs: member.rebalanceMs,
    joinedAt: new Date(member.joinedAt).toISOString(),
  }
}

function groupPartitionView(position: GroupPartitionPosition): GroupPartitionView {
  const { topic, partition, member, nextOffset, lag, highWatermark, logStartOffset, committedAt, metadata } = position
  return {
    topic,
    partition,
    member,
    nextOffset,
    lag,
    isEstimate: position.isEstimate,
    highWatermark,
    logStartOffset,
    committedAt: toIsoTime(committedAt),
    metadata,
    pending: position.pending === null ? null : pendingView(position.pending),
    ...(position.waitingFor !== undefined && { waitingFor: position.waitingFor }),
  }
}

function pendingView({ nextOffset, heldAt, transaction }: PendingOffset): GroupPartitionView['pending'] {
  const { producerId, producerEpoch } = transaction
  return { nextOffset, producerId, producerEpoch, heldAt: new Date(heldAt).toISOString() }
}

function toIsoTime(ms: number | null): string | null {
  return ms === null ? null : new Date(ms).toISOString()
}
