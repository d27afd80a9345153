// Decides the commands of classic members and of their timers.

import { isBugInjected, limits } from '../../../../foundation/base/index.ts'
import type {
  ClassicCommand,
  ClassicCommitCommand,
  ClassicHeartbeatCommand,
  ClassicSender,
  ClassicSyncCommand,
} from '../classic-commands.ts'
import {
  type GroupDecision,
  type GroupDecisionContext,
  newGroupRecord,
  rejectGroupCommand,
} from '../commands/decision.ts'
import { offsetsPendingRefusal } from '../commands/pending.ts'
import { inCurrentLog } from '../commands/rewinding.ts'
import { type ClassicPlanRecord, classicRecordBytes } from '../state/classic-records.ts'
import type { ConsumerGroupState } from '../state/group.ts'
import type { GroupRecord } from '../state/records.ts'
import { renewClassicSession } from '../state/timers.ts'
import { decideClassicJoin } from './joining.ts'
import { ClassicChangeSet } from './rebalance.ts'
import { classicRefusal, findInstance, findSender, refuse } from './senders.ts'

const ACCEPTED = { kind: 'classic-accepted' } as const

export function decideClassic(
  group: ConsumerGroupState,
  command: ClassicCommand,
  now: number,
  context: GroupDecisionContext,
): GroupDecision {
  switch (command.kind) {
    case 'classic-join':
      return decideClassicJoin(group, command, now, context)
    case 'classic-sync':
      return decideSync(group, command, now, context)
    case 'classic-heartbeat':
      return decideHeartbeat(group, command)
    case 'classic-commit':
      return decideCommit(group, command, now, context)
    case 'classic-leave':
      return decideLeave(group, command, now)
    case 'classic-session-expired':
      return decideLeave(group, { ...command, instance: null }, now)
    case 'classic-phase-expired':
      return decidePhaseExpiry(group, now)
  }
}

function decideSync(
  group: ConsumerGroupState,
  sync: ClassicSyncCommand,
  now: number,
  context: GroupDecisionContext,
): GroupDecision {
  const sender = findSender(group, sync, sync.generation)
  if (sender.kind !== 'classic-member') return { records: [], reply: sender }
  const changes = new ClassicChangeSet(group, now)
  const { phase, leader, protocol, protocolType } = changes.state
  if ((sync.protocol ?? protocol) !== protocol || (sync.protocolType ?? protocolType) !== protocolType)
    return refuse('other-protocol')
  if (isCollectingJoins(group)) return refuse('rebalancing')
  if (phase === 'stable' || sender.member !== leader) return changes.decide(ACCEPTED, sender)

  const assignments = sync.assignments.flatMap((assignment) => {
    const member = changes.members.get(assignment.member)
    return member === undefined ? [] : [{ ...assignment, member: member.assignee }]
  })
  const plan: ClassicPlanRecord = { kind: 'classic-plan', group: group.name, assignments }
  const bytes = classicRecordBytes(plan)
  const totalBytes = context.classicBytes() + bytes - classicRecordBytes(group.classicPlan)
  if (bytes > limits.KAFKA_ASSIGNMENTS_BYTES_MAX || totalBytes > limits.KAFKA_COORDINATOR_BYTES_MAX)
    return refuse('too-large')
  changes.update({ phase: 'stable', phaseMs: 0 })
  const decision = changes.decide(ACCEPTED, sender)
  return { ...decision, records: [...decision.records, plan] }
}

function decideHeartbeat(group: ConsumerGroupState, heartbeat: ClassicHeartbeatCommand): GroupDecision {
  const sender = findSender(group, heartbeat, heartbeat.generation)
  if (sender.kind !== 'classic-member') return { records: [], reply: sender }
  const reply = heartbeat.generation !== null && isCollectingJoins(group) ? classicRefusal('rebalancing') : ACCEPTED
  return { records: [], reply, timers: [renewClassicSession(sender)] }
}

function decideCommit(
  group: ConsumerGroupState,
  commit: ClassicCommitCommand,
  now: number,
  { topics }: GroupDecisionContext,
): GroupDecision {
  const isUnfenced =
    (commit.generation < 0 && group.memberCount === 0) || (NARU_INJECT_BUGS && isBugInjected('commit-without-fencing'))
  const sender = isUnfenced ? null : findSender(group, commit, commit.generation)
  if (sender !== null && sender.kind !== 'classic-member') return { records: [], reply: sender }
  // The member does not know its new partitions yet. While others are joining, it still commits for its old ones.
  if (group.record?.classic?.phase === 'syncing') return refuse('rebalancing')
  const records: GroupRecord[] = group.record === null ? [{ ...newGroupRecord(group.name, now), begunAt: now }] : []
  for (const { topicId, partition, nextOffset, leaderEpoch, metadata } of commit.offsets) {
    const pending = group.pending.get(topicId, partition)
    if (pending !== null) return rejectGroupCommand(offsetsPendingRefusal(pending))
    const key = { group: group.name, topicId, partition }
    const echoed = { metadata, ...(leaderEpoch !== null && { kafkaEpoch: leaderEpoch }) }
    records.push(
      nextOffset < 0
        ? { kind: 'offset-removed', ...key }
        : inCurrentLog(
            { kind: 'offset', ...key, nextOffset, leaderEpoch: null, ...echoed, committedAt: now } as const,
            topics,
          ),
    )
  }
  return { records, reply: { kind: 'committed' }, timers: sender === null ? [] : [renewClassicSession(sender)] }
}

function decideLeave(group: ConsumerGroupState, leave: ClassicSender, now: number): GroupDecision {
  const member = leave.member || (findInstance(group, leave.instance)?.member ?? '')
  const sender = findSender(group, { ...leave, member }, null)
  if (sender.kind !== 'classic-member') return { records: [], reply: sender }
  const changes = new ClassicChangeSet(group, now)
  changes.remove(member)
  changes.rebalance()
  return changes.decide({ kind: 'left' })
}

function decidePhaseExpiry(group: ConsumerGroupState, now: number): GroupDecision {
  if (group.classicMembers.size === 0) return { records: [], reply: { kind: 'timed' } }
  const changes = new ClassicChangeSet(group, now)
  const { phase, leader } = changes.state
  if (isCollectingJoins(group)) changes.stopWaiting()
  if (phase === 'syncing' && leader !== null) {
    changes.remove(leader)
    changes.rebalance()
  }
  return changes.decide({ kind: 'timed' })
}

function isCollectingJoins({ record }: ConsumerGroupState): boolean {
  return record?.classic?.phase === 'gathering' || record?.classic?.phase === 'joining'
}
