// Decides the join of a classic member.

import { limits } from '../../../../foundation/base/index.ts'
import type { ClassicJoinCommand } from '../classic-commands.ts'
import { type GroupDecision, type GroupDecisionContext, rejectGroupCommand } from '../commands/decision.ts'
import { type ClassicMemberRecord, classicRecordBytes } from '../state/classic-records.ts'
import type { ConsumerGroupState } from '../state/group.ts'
import { ClassicChangeSet, selectProtocol } from './rebalance.ts'
import { findInstance, findSender, refuse } from './senders.ts'

export function decideClassicJoin(
  group: ConsumerGroupState,
  join: ClassicJoinCommand,
  now: number,
  context: GroupDecisionContext,
): GroupDecision {
  if (group.members.size > 0) return refuse('other-protocol')
  // The member's own earlier record, or that of the process that last had its static id.
  const previousId =
    join.isNew && !group.classicMembers.has(join.member) ? findInstance(group, join.instance)?.member : join.member
  const before = previousId === undefined ? null : findSender(group, { ...join, member: previousId }, null)
  if (before !== null && before.kind !== 'classic-member') return { records: [], reply: before }

  const changes = new ClassicChangeSet(group, now)
  const { state } = changes
  const member = toMemberRecord(join, before, changes.nextGeneration, now)
  const others = [...changes.members.values()].filter((other) => other !== before)
  if (others.length >= limits.GROUP_MEMBERS_MAX)
    return rejectGroupCommand({ kind: 'too-many-members', group: group.name, membersMax: limits.GROUP_MEMBERS_MAX })
  const bytes = classicRecordBytes(member)
  if (
    member.protocols.length > limits.KAFKA_MEMBER_PROTOCOLS_MAX ||
    bytes > limits.KAFKA_MEMBER_BYTES_MAX ||
    context.classicBytes() + bytes - classicRecordBytes(before) > limits.KAFKA_COORDINATOR_BYTES_MAX
  )
    return refuse('too-large')
  const protocol = selectProtocol([...others, member])
  const isSameType = state.phase === 'empty' ? join.protocolType !== '' : join.protocolType === state.protocolType
  if (protocol === null || !isSameType) return refuse('other-protocol')

  const current = { kind: 'classic-joining', generation: state.generation } as const
  const isLeader = before?.member === state.leader
  if (before?.member === member.member) {
    // The member has missed a response. The leader of a stable group, however, joins to request a rebalance.
    const isRepeat = state.phase === 'syncing' || (state.phase === 'stable' && !isLeader)
    if (isRepeat && isSameJson(before.protocols, member.protocols)) return changes.decide(current, before)
  } else if (before !== null) {
    changes.remove(before.member)
    if (state.phase === 'stable' && protocol === state.protocol && isSameJson(before.topics, member.topics)) {
      changes.put({ ...member, generation: state.generation })
      if (isLeader) changes.update({ leader: member.member })
      return changes.decide(isLeader ? { ...current, replacedLeader: before.member } : current)
    }
  }
  if (state.phase === 'empty') changes.update({ protocolType: join.protocolType })
  changes.put(member)
  changes.rebalance()
  return changes.decide({ kind: 'classic-joining', generation: member.generation })
}

function toMemberRecord(
  { group, member, instance, by, clientId, clientHost, sessionMs, rebalanceMs, protocols, topics }: ClassicJoinCommand,
  before: ClassicMemberRecord | null,
  generation: number,
  now: number,
): ClassicMemberRecord {
  return {
    kind: 'classic-member',
    group,
    member,
    instance: before?.instance ?? instance,
    assignee: before?.assignee ?? member,
    ...(by !== undefined && { owner: by }),
    clientId,
    clientHost,
    sessionMs,
    rebalanceMs,
    protocols,
    topics,
    joinedAt: before?.member === member ? before.joinedAt : now,
    generation,
  }
}

function isSameJson(a: unknown, b: unknown): boolean {
  return JSON.stringify(a) === JSON.stringify(b)
}
