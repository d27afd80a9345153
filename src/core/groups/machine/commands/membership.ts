// Being a member: signs of life, dropping, leaving, and the removal of one that is silent, makes no progress, or does not drop.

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

/** A sign of life. It counts as progress only where the member has nothing left to commit. */
export function decideHeartbeat(group: Group, command: Heartbeat, context: GroupContext): GroupDecision {
  const { member: name, generation, owned, waitMs } = command
  const member = presentMember(group, name)
  if (member === null) return refused({ kind: 'unknown-member', group: group.name, member: name })
  const fence = fencing(member, generation)
  if (fence !== null) return refused(fence)
  // The member works on partitions that are no longer its own, so it has missed changes.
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

/** The session begins now. Nothing is written. */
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
  // The place of a static member is kept for the session, which begins now.
  const session = member.static === null ? [] : signOfLife(member, 0, false)
  return { records: draft.records(), reply: { kind: 'left' }, timers: session }
}

/**
 * Whether a partition that the member holds has records that it has not committed. Without any, a heartbeat is all that can be expected.
 */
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
 * Removes a member whose time has run out. Many may expire at once, so the work is divided once behind all of them: the record of an epoch
 * that has no division yet sets a timer for it.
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
