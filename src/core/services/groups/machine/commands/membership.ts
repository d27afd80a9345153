// Handles heartbeat and leave commands. Also removes members whose session, poll or rebalance timeout has expired.

import { renewSessionTimers } from '../state/timers.ts'
import type { ConsumerGroupState, GroupMemberState } from '../state/group.ts'
import type { GroupCommand, HeartbeatCommand, LeaveCommand, RenewSessionCommand } from '../commands.ts'
import {
  buildMembershipFromChangeSet,
  createGroupChangeSet,
  fencedMemberRefusal,
  validateGeneration,
  type GroupDecisionContext,
  type GroupDecision,
  hasReleasedRevokedPartitions,
  buildMembership,
  anyOwnedPartitionMatches,
  findActiveMember,
  groupRecordOf,
  rejectGroupCommand,
} from './decision.ts'

/**
 * Renews the member's session. A heartbeat also resets the poll timeout, but only if the member has no uncommitted
 * records.
 */
export function decideHeartbeat(
  group: ConsumerGroupState,
  command: HeartbeatCommand,
  context: GroupDecisionContext,
): GroupDecision {
  const { member: name, generation, owned, waitMs } = command
  const member = findActiveMember(group, name)
  if (member === null) return rejectGroupCommand({ kind: 'unknown-member', group: group.name, member: name })
  const fence = validateGeneration(member, generation)
  if (fence !== null) return rejectGroupCommand(fence)
  // The member reports partitions that it no longer owns, so it has missed an assignment change.
  if (
    owned !== null &&
    anyOwnedPartitionMatches(owned, (topicId, partition) => member.ownedPartitions.since(topicId, partition) === null)
  ) {
    return rejectGroupCommand(fencedMemberRefusal(member.record, generation ?? member.record.generation))
  }
  const timers = renewSessionTimers(member.record, waitMs, !hasUncommittedRecords(group, member, command, context))
  if (owned === null || !hasReleasedRevokedPartitions(member, generation, owned)) {
    return { records: [], reply: { kind: 'alive', ...buildMembership(group, member, context) }, timers }
  }
  const draft = createGroupChangeSet(group, context)
  draft.completeRevocation(member.record)
  draft.reconcile()
  const records = draft.records()
  const reply = { kind: 'alive' as const, ...buildMembershipFromChangeSet(draft, name) }
  return { records, reply, timers }
}

/** Restarts the member's session timer without writing a record. */
export function decideRenewSession(group: ConsumerGroupState, { member: name }: RenewSessionCommand): GroupDecision {
  const member = findActiveMember(group, name)
  if (member === null) return rejectGroupCommand({ kind: 'unknown-member', group: group.name, member: name })
  return { records: [], reply: { kind: 'touched' }, timers: renewSessionTimers(member.record, 0, false) }
}

/** Removes a member from the group. A static member is marked as temporarily absent (`away`) instead. */
export function decideLeave(
  group: ConsumerGroupState,
  command: LeaveCommand,
  now: number,
  context: GroupDecisionContext,
): GroupDecision {
  const known = group.members.get(command.member)
  if (known === undefined)
    return rejectGroupCommand({ kind: 'unknown-member', group: group.name, member: command.member })
  const fence = validateGeneration(known, command.generation ?? null)
  if (fence !== null) return rejectGroupCommand(fence)
  const member = known.record
  if (member.isAway) return { records: [], reply: { kind: 'left' } }
  const draft = createGroupChangeSet(group, context)
  if (member.static !== null) {
    if (member.revoking.length > 0) draft.completeRevocation(member)
    draft.put({ ...draft.members.get(member.member)!, isAway: true })
  } else {
    draft.remove(member.member, now)
    draft.computeTargets()
  }
  draft.reconcile()
  // A static member's assignment stays reserved for one session timeout from now.
  const session = member.static === null ? [] : renewSessionTimers(member, 0, false)
  return { records: draft.records(), reply: { kind: 'left' }, timers: session }
}

/**
 * Whether any of the member's partitions has uncommitted records. If none does, a heartbeat is enough to reset the poll
 * timeout.
 */
function hasUncommittedRecords(
  group: ConsumerGroupState,
  { record }: GroupMemberState,
  { remoteEndOf }: HeartbeatCommand,
  { topics }: GroupDecisionContext,
): boolean {
  return record.holding.some(({ topicId, partitions }) =>
    partitions.some((partition) => {
      const committed = group.offsets.get(topicId, partition)?.nextOffset ?? 0
      return (topics.endOffset(topicId, partition) ?? remoteEndOf?.(topicId, partition) ?? 0) > committed
    }),
  )
}

type Expiry = Extract<GroupCommand, { kind: 'session-expired' | 'poll-expired' | 'rebalance-expired' }>

const EXPIRED_TIMEOUTS = {
  'session-expired': 'sessionMs',
  'poll-expired': 'pollMs',
  'rebalance-expired': 'rebalanceMs',
} as const

/**
 * Removes a member whose timeout has expired. The rebalance is left to a later `refresh` command, so that it runs only
 * once if many members expire together. Applying the new group record schedules that refresh.
 */
export function decideMemberExpiry(
  group: ConsumerGroupState,
  command: Expiry,
  now: number,
  context: GroupDecisionContext,
): GroupDecision {
  const member = group.members.get(command.member)?.record
  const isOver =
    member !== undefined &&
    (command.kind === 'session-expired' ||
      (command.kind === 'poll-expired' && !member.isAway) ||
      (command.kind === 'rebalance-expired' && member.revoking.length > 0))
  if (!isOver) return { records: [], reply: { kind: 'timed' } }
  const timeout = EXPIRED_TIMEOUTS[command.kind]
  if (!member.isAway) context.onMemberExpired?.(group.name, member.member, { timeout, timeoutMs: member[timeout] })
  const draft = createGroupChangeSet(group, context)
  draft.remove(member.member, now)
  if (draft.members.size === 0 || groupRecordOf(group).settings.assignor === 'leader') {
    draft.computeTargets()
    draft.reconcile()
  }
  return { records: draft.records(), reply: { kind: 'timed' } }
}
