// Decides the commands of classic members and of their timers.

import { limits } from '../../../../foundation/base/index.ts'
import type { ClassicCommand, ClassicHeartbeatCommand, ClassicSender, ClassicSyncCommand } from '../classic-commands.ts'
import { type GroupDecision, type GroupDecisionContext } from '../commands/decision.ts'
import { decideConsumerRemoval } from './consumer-protocol.ts'
import { type ClassicPlanRecord, classicRecordBytes } from '../state/classic-records.ts'
import type { ConsumerGroupState } from '../state/group.ts'
import { renewClassicSession } from '../state/timers.ts'
import { decideKafkaCommit } from './committing.ts'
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
      return decideKafkaCommit(group, command, now, context)
    case 'classic-leave':
      return group.members.size > 0
        ? decideConsumerRemoval(group, command, now, context)
        : decideLeave(group, command, now)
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
