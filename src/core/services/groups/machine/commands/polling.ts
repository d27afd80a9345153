// Decides a poll. One decision renews the session, commits offsets, completes revocations and returns the position of
// each assigned partition. A member polls sequentially, so it is not processing any records during a poll.

import { isBugInjected, type TopicId } from '../../../../foundation/base/index.ts'
import { renewSessionTimers } from '../state/timers.ts'
import type { ConsumerGroupState, GroupMemberState } from '../state/group.ts'
import type { CommittedOffsetRecord } from '../state/records.ts'
import type { GroupReply, AssignedPosition, Membership, PollCommand, PartitionWithPendingOffset } from '../commands.ts'
import { validateOffsetCommit } from './committing.ts'
import {
  buildMembershipFromChangeSet,
  createGroupChangeSet,
  validateGeneration,
  type GroupDecisionContext,
  type GroupDecision,
  hasReleasedRevokedPartitions,
  buildMembership,
  findActiveMember,
  rejectGroupCommand,
} from './decision.ts'
import { isPendingInTransaction, describePartitionWithPendingOffset } from './pending.ts'
import { rewound } from './rewinding.ts'
import { findMissedOffsets, hasReadEarlierSet } from '../assign/current-set.ts'

/**
 * Maximum number of offsets that a poll may commit if it also completes a revocation. With more offsets, the revocation
 * is not completed, because both changes might not fit in one batch. A poll that commits a cursor always stays below
 * this limit.
 */
const COMMITS_WITH_REVOCATION_MAX = 500

export function decidePoll(
  group: ConsumerGroupState,
  command: PollCommand,
  now: number,
  context: GroupDecisionContext,
): GroupDecision {
  const { member: name, generation, waitMs, owned = [] } = command
  const member = findActiveMember(group, name)
  if (member === null) return rejectGroupCommand({ kind: 'unknown-member', group: group.name, member: name })
  const fence = validateGeneration(member, generation)
  if (fence !== null) return rejectGroupCommand(fence)
  // A late retry carries offsets that are already committed, possibly in partitions that another member now owns.
  // Ignore them.
  const further = command.commit.filter((offset) => {
    const committed = group.offsets.get(offset.topicId, offset.partition)
    return committed === null || offset.nextOffset > committed.nextOffset
  })
  const commits = validateOffsetCommit(group, member, further, generation, now, context)
  if (!Array.isArray(commits)) return rejectGroupCommand(commits)
  const polled = (status: Membership): GroupReply => {
    return { kind: 'polled', ...resolvePositions(group, member, status, commits, command, context), ...status }
  }
  const timers = renewSessionTimers(member.record, waitMs, true)
  if (!hasReleasedRevokedPartitions(member, generation, owned) || commits.length > COMMITS_WITH_REVOCATION_MAX) {
    return { records: commits, reply: polled(buildMembership(group, member, context)), timers }
  }
  const draft = createGroupChangeSet(group, context)
  draft.completeRevocation(member.record)
  draft.reconcile()
  const records = [...commits, ...draft.records()]
  return { records, reply: polled(buildMembershipFromChangeSet(draft, name)), timers }
}

/** Returns the fetch position of each assigned partition, and the partitions whose position is undecided. */
function resolvePositions(
  group: ConsumerGroupState,
  member: GroupMemberState,
  membership: Membership,
  commits: readonly CommittedOffsetRecord[],
  { transaction }: PollCommand,
  { topics }: GroupDecisionContext,
) {
  const fresh = new Map(commits.map((offset) => [`${offset.topicId}/${offset.partition}`, offset]))
  const committedIn = (topicId: TopicId, partition: number): CommittedOffsetRecord | null => {
    const committed = fresh.size === 0 ? undefined : fresh.get(`${topicId}/${partition}`)
    return committed ?? group.offsets.get(topicId, partition)
  }
  const positions: AssignedPosition[] = []
  const undecided: PartitionWithPendingOffset[] = []
  for (const { topicId, partitions } of membership.member.assignment) {
    for (const partition of partitions) {
      const pending = group.pending.get(topicId, partition)
      const isUndecided = pending !== null && !isPendingInTransaction(pending, transaction)
      if (isUndecided && !(NARU_INJECT_BUGS && isBugInjected('older-position-while-pending'))) {
        undecided.push(describePartitionWithPendingOffset(pending, member))
        continue
      }
      const at = (isUndecided ? null : pending) ?? committedIn(topicId, partition)
      // A poll may arrive before the refresh that rewinds the stored offset.
      const { nextOffset = null, leaderEpoch = null } = at === null ? {} : rewound(at, topics)
      const isContinued =
        at === null && membership.settings.from === 'none' && hasReadEarlierSet(group, topicId, partition, topics)
      positions.push({ topicId, partition, nextOffset: isContinued ? 0 : nextOffset, leaderEpoch })
    }
  }
  const missed = findMissedOffsets(group, member.record, commits, topics)
  return { positions, undecided, ...(missed.length > 0 && { missed }) }
}
