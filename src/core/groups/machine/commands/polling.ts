// Decides a poll. One decision renews the session, commits offsets, completes revocations and returns the position of
// each assigned partition. A member polls sequentially, so it is not processing any records during a poll.

import type { TopicId } from '../../../base/index.ts'
import { signOfLife } from '../state/clocks.ts'
import type { Group, Member } from '../state/group.ts'
import type { OffsetCommitted } from '../state/records.ts'
import type { GroupReply, HeldPosition, Membership, Poll, UndecidedPlace } from '../commands.ts'
import { checkedCommit } from './committing.ts'
import {
  draftedMembership,
  draftOf,
  fencing,
  type GroupContext,
  type GroupDecision,
  mayDrop,
  membership,
  presentMember,
  refused,
} from './decision.ts'
import { isIn, undecidedPlace } from './pending.ts'

/**
 * With more commits than this, completing a revocation may not fit in the same decision. A cursor has fewer entries
 * than this.
 */
const COMMITS_BESIDE_DROP_MAX = 500

export function decidePoll(group: Group, command: Poll, now: number, context: GroupContext): GroupDecision {
  const { member: name, generation, waitMs, owned = [] } = command
  const member = presentMember(group, name)
  if (member === null) return refused({ kind: 'unknown-member', group: group.name, member: name })
  const fence = fencing(member, generation)
  if (fence !== null) return refused(fence)
  // A late retry carries offsets that are already committed, possibly in partitions that another member now owns.
  // Ignore them.
  const further = command.commit.filter((offset) => {
    const committed = group.offsets.get(offset.topicId, offset.partition)
    return committed === null || offset.nextOffset > committed.nextOffset
  })
  const commits = checkedCommit(group, member, further, generation, now, context)
  if (!Array.isArray(commits)) return refused(commits)
  const polled = (standing: Membership): GroupReply => {
    return { kind: 'polled', ...placesOf(group, member, standing, commits, command, context), ...standing }
  }
  const timers = signOfLife(member.record, waitMs, true)
  if (!mayDrop(member, generation, owned) || commits.length > COMMITS_BESIDE_DROP_MAX) {
    return { records: commits, reply: polled(membership(group, member, context)), timers }
  }
  const draft = draftOf(group, context)
  draft.drop(member.record)
  draft.reconcile()
  const records = [...commits, ...draft.records()]
  return { records, reply: polled(draftedMembership(draft, name, context)), timers }
}

/** Returns the fetch position of each assigned partition, and the partitions whose position is undecided. */
function placesOf(
  group: Group,
  member: Member,
  membership: Membership,
  commits: readonly OffsetCommitted[],
  { transaction }: Poll,
  { mistake }: GroupContext,
) {
  const fresh = new Map(commits.map((offset) => [`${offset.topicId}/${offset.partition}`, offset]))
  const committedIn = (topicId: TopicId, partition: number): OffsetCommitted | null => {
    const committed = fresh.size === 0 ? undefined : fresh.get(`${topicId}/${partition}`)
    return committed ?? group.offsets.get(topicId, partition)
  }
  const positions: HeldPosition[] = []
  const undecided: UndecidedPlace[] = []
  for (const { topicId, partitions } of membership.member.assignment) {
    for (const partition of partitions) {
      const pending = group.pending.get(topicId, partition)
      const isUndecided = pending !== null && !isIn(pending, transaction)
      if (isUndecided && !(NARU_PLANTS && mistake === 'older-position-while-pending')) {
        undecided.push(undecidedPlace(pending, member))
        continue
      }
      const at = isUndecided ? null : pending
      const { nextOffset = null, leaderEpoch = null } = at ?? committedIn(topicId, partition) ?? {}
      positions.push({ topicId, partition, nextOffset, leaderEpoch })
    }
  }
  return { positions, undecided }
}
