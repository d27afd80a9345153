// Converts consumer group state to API views, with topic names instead of ids and ISO 8601 times. A recently deleted
// topic no longer has a name, so any state that a group still has for it is omitted.

import { limits } from '../../../core/base/index.ts'
import type {
  DescribedGroup,
  GroupPlace,
  Standing,
  Assignment,
  Membership,
  MemberView,
  PendingOffset,
  PlanRequest,
} from '../../../core/groups/index.ts'
import type { ClusterImage } from '../../../core/cluster/index.ts'
import { writeCursor } from '../../wire/index.ts'
import type {
  AssignmentView,
  GroupMembershipView,
  GroupPartitionView,
  GroupShownView,
  PlanRequestView,
} from './schemas.ts'

/** Returns true if the caller may see `topic`. A group can also use topics that are hidden from the caller. */
type IsSeen = (topic: string) => boolean

/** Returns true if the coordinator returned a membership rather than a refusal. */
export function isMembership(standing: Standing): standing is Membership {
  return 'settings' in standing
}

function assignmentView(assignment: Assignment, image: ClusterImage, isSeen: IsSeen = () => true): AssignmentView {
  return assignment.flatMap(({ topicId, partitions }) => {
    const topic = image.topicById(topicId)
    return topic === null || !isSeen(topic.name) ? [] : [{ topic: topic.name, partitions: [...partitions] }]
  })
}

export function membershipView(
  { member, leader, plan }: Membership,
  image: ClusterImage,
  isSeen: IsSeen,
): GroupMembershipView {
  return {
    generation: member.generation,
    state: member.state,
    assignment: assignmentView(member.assignment, image),
    ...(member.revoke.length === 0 ? null : { revoke: assignmentView(member.revoke, image) }),
    leader,
    heartbeatMs: limits.GROUP_HEARTBEAT_MS,
    ...(plan === null ? null : { plan: planView(plan, isSeen) }),
  }
}

function planView({ epoch, members, partitions }: PlanRequest, isSeen: IsSeen): PlanRequestView {
  const seen = partitions.filter(({ topic }) => isSeen(topic))
  return {
    epoch,
    members: members.map(({ member, topics }) => ({ member, topics: topics.filter(isSeen) })),
    partitions: seen.map((of) => ({ topic: of.topic, partitions: [...of.partitions] })),
  }
}

/**
 * Serializes the member's status as the final JSON fields of a poll response, which is assembled directly around the
 * stored records.
 */
export function standingText({ member, plan }: Membership, isSeen: IsSeen): string {
  const planText = plan === null ? '' : `,"plan":${JSON.stringify(planView(plan, isSeen))}`
  return `"state":"${member.state}","generation":${member.generation}${planText}`
}

export function groupView({ group, places }: DescribedGroup, image: ClusterImage, isSeen: IsSeen): GroupShownView {
  const { from, delivery, tags, assignor } = group.settings
  return {
    group: group.name,
    state: group.state,
    epoch: group.epoch,
    from,
    delivery,
    tags: [...tags],
    assignor,
    leader: group.leader,
    emptySince: timeText(group.emptySince),
    members: [...group.members.values()].map((member) => memberView(member, image, isSeen)),
    partitions: places.filter(({ topic }) => isSeen(topic)).map(placeView),
  }
}

/** Lists the partitions that have a committed or pending offset, and encodes the committed offsets as a cursor. */
export function offsetsView(
  { group, places }: DescribedGroup,
  isSeen: IsSeen,
): {
  group: string
  offsets: GroupPartitionView[]
  cursor: string
} {
  const known = places.filter(
    ({ topic, nextOffset, pending }) => (nextOffset !== null || pending !== null) && isSeen(topic),
  )
  const committed = known.filter(({ nextOffset }) => nextOffset !== null)
  const cursor = writeCursor(
    committed.map(({ topicId, partition, nextOffset }) => ({ topicId, partition, offset: nextOffset!, epoch: null })),
  )
  return { group: group.name, offsets: known.map(placeView), cursor }
}

function memberView(member: MemberView, image: ClusterImage, isSeen: IsSeen): GroupShownView['members'][number] {
  return {
    member: member.member,
    state: member.state,
    generation: member.generation,
    topics: member.topics.filter(isSeen),
    assignment: assignmentView(member.assignment, image, isSeen),
    revoke: assignmentView(member.revoke, image, isSeen),
    target: assignmentView(member.target, image, isSeen),
    static: member.static,
    sessionMs: member.sessionMs,
    pollMs: member.pollMs,
    rebalanceMs: member.rebalanceMs,
    joinedAt: new Date(member.joinedAt).toISOString(),
  }
}

function placeView(place: GroupPlace): GroupPartitionView {
  const { topic, partition, member, nextOffset, lag, highWatermark, logStartOffset, committedAt, metadata } = place
  return {
    topic,
    partition,
    member,
    nextOffset,
    lag,
    highWatermark,
    logStartOffset,
    committedAt: timeText(committedAt),
    metadata,
    pending: place.pending === null ? null : pendingView(place.pending),
  }
}

function pendingView({ nextOffset, heldAt, transaction }: PendingOffset): GroupPartitionView['pending'] {
  const { producerId, producerEpoch } = transaction
  return { nextOffset, producerId, producerEpoch, heldAt: new Date(heldAt).toISOString() }
}

function timeText(ms: number | null): string | null {
  return ms === null ? null : new Date(ms).toISOString()
}
