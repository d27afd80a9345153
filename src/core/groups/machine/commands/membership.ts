// Decides heartbeats and leaves, and removes members whose session, poll or rebalance timeout has expired.

import { signOfLife } from '../state/clocks.ts'
import type { Group, Member } from '../state/group.ts'
import type { GroupCommand, Heartbeat, Leave, Touch } from '../commands.ts'
import {
  draftedMembership,
  draftOf,
  fenced,
  fencing,
  type GroupContext,
  type GroupDecision,
  mayDrop,
  membership,
  owns,
  presentMember,
  recordOf,
  refused,
} from './decision.ts'

/**
 * Renews the member's session. A heartbeat also resets the poll timeout, but only if the member has no uncommitted
 * records.
 */
export function decideHeartbeat(group: Group, command: Heartbeat, context: GroupContext): GroupDecision {
  const { member: name, generation, owned, waitMs } = command
  const member = presentMember(group, name)
  if (member === null) return refused({ kind: 'unknown-member', group: group.name, member: name })
  const fence = fencing(member, generation)
  if (fence !== null) return refused(fence)
  // The member reports partitions that it no longer owns, so it has missed an assignment change.
  if (owned !== null && owns(owned, (topicId, partition) => member.held.since(topicId, partition) === null)) {
    return refused(fenced(member.record, generation ?? member.record.generation))
  }
  const timers = signOfLife(member.record, waitMs, !hasWork(group, member, context))
  if (owned === null || !mayDrop(member, generation, owned)) {
    return { records: [], reply: { kind: 'alive', ...membership(group, member, context) }, timers }
  }
  const draft = draftOf(group, context)
  draft.drop(member.record)
  draft.reconcile()
  const records = draft.records()
  const reply = { kind: 'alive' as const, ...draftedMembership(draft, name, context) }
  return { records, reply, timers }
}

/** Restarts the member's session timer without writing a record. */
export function decideTouch(group: Group, { member: name }: Touch): GroupDecision {
  const member = presentMember(group, name)
  if (member === null) return refused({ kind: 'unknown-member', group: group.name, member: name })
  return { records: [], reply: { kind: 'touched' }, timers: signOfLife(member.record, 0, false) }
}

/** Removes a member, or marks a static one as away. */
export function decideLeave(group: Group, command: Leave, now: number, context: GroupContext): GroupDecision {
  const known = group.members.get(command.member)
  if (known === undefined) return refused({ kind: 'unknown-member', group: group.name, member: command.member })
  const fence = fencing(known, command.generation ?? null)
  if (fence !== null) return refused(fence)
  const member = known.record
  if (member.isAway) return { records: [], reply: { kind: 'left' } }
  const draft = draftOf(group, context)
  if (member.static !== null) {
    if (member.revoking.length > 0) draft.drop(member)
    draft.put({ ...draft.members.get(member.member)!, isAway: true })
  } else {
    draft.remove(member.member, now)
    draft.divide()
  }
  draft.reconcile()
  // A static member's assignment stays reserved for one session timeout from now.
  const session = member.static === null ? [] : signOfLife(member, 0, false)
  return { records: draft.records(), reply: { kind: 'left' }, timers: session }
}

/** Whether any of the member's partitions has uncommitted records. If none does, heartbeats alone count as progress. */
function hasWork(group: Group, { record }: Member, { topics }: GroupContext): boolean {
  return record.holding.some(({ topicId, partitions }) =>
    partitions.some((partition) => {
      const committed = group.offsets.get(topicId, partition)?.nextOffset ?? 0
      return (topics.endOffset(topicId, partition) ?? 0) > committed
    }),
  )
}

type Expiry = Extract<GroupCommand, { kind: 'session-expired' | 'poll-expired' | 'rebalance-expired' }>

/**
 * Removes a member whose timeout has expired. Many members may expire together, so the rebalance is deferred and runs
 * once: a group record whose epoch has no targets schedules a refresh.
 */
export function decideExpiry(group: Group, command: Expiry, now: number, context: GroupContext): GroupDecision {
  const member = group.members.get(command.member)?.record
  const isOver =
    member !== undefined &&
    (command.kind === 'session-expired' ||
      (command.kind === 'poll-expired' && !member.isAway) ||
      (command.kind === 'rebalance-expired' && member.revoking.length > 0))
  if (!isOver) return { records: [], reply: { kind: 'timed' } }
  const draft = draftOf(group, context)
  draft.remove(member.member, now)
  if (draft.members.size === 0 || recordOf(group).settings.assignor === 'leader') {
    draft.divide()
    draft.reconcile()
  }
  return { records: draft.records(), reply: { kind: 'timed' } }
}
