// Decides the requests of Kafka's consumer protocol (KIP-848). Its members are native members, and their epoch is the
// generation. They report their partitions only after a change, so a partition that they never heard of would never be
// released. Their assignment therefore changes only in their own heartbeats.

import { limits } from '../../../../foundation/base/index.ts'
import type { GroupChangeSet } from '../assign/group-change-set.ts'
import {
  type ClassicCommitCommand,
  type ClassicRefusal,
  type ClassicSender,
  type ConsumerHeartbeatCommand,
  MemberEpoch,
} from '../classic-commands.ts'
import { classicRefusal, refuse } from './senders.ts'
import { isSameList, PartitionSet } from '../partition-set.ts'
import { buildMemberView } from '../state/build-views.ts'
import { subscriptionBytes } from '../state/classic-records.ts'
import { type ConsumerGroupState, GroupMemberState } from '../state/group.ts'
import { renewSessionTimers } from '../state/timers.ts'
import {
  anyOwnedPartitionMatches,
  createGroupChangeSet,
  fencedMemberRefusal,
  findActiveMember,
  type GroupDecision,
  type GroupDecisionContext,
  isOwnedByOtherPrincipal,
  rejectGroupCommand,
  validateGeneration,
} from '../commands/decision.ts'
import { addMember, findStaticMember } from '../commands/joining.ts'
import { decideLeave } from '../commands/membership.ts'
import { memberJoinParameters } from '../commands/settings.ts'

export function decideConsumerHeartbeat(
  group: ConsumerGroupState,
  heartbeat: ConsumerHeartbeatCommand,
  now: number,
  context: GroupDecisionContext,
): GroupDecision {
  const { epoch, owned, topics, kafka, rebalanceMs } = heartbeat
  const addedBytes =
    epoch < 0 ? 0 : subscriptionBytes(heartbeat) - subscriptionBytes(group.members.get(heartbeat.member)?.record)
  if (addedBytes > 0 && context.classicBytes() + addedBytes > limits.KAFKA_COORDINATOR_BYTES_MAX)
    return refuse('too-large')
  if (epoch === MemberEpoch.join) return decideConsumerJoin(group, heartbeat, now, context)
  if (epoch === MemberEpoch.leave) return decideConsumerRemoval(group, heartbeat, now, context)
  const member = findConsumer(group, heartbeat)
  if (!(member instanceof GroupMemberState)) return { records: [], reply: member }
  const { record, view } = member
  if (epoch === MemberEpoch.pause) return decideLeave(group, { ...heartbeat, kind: 'leave' }, now, context)
  if (record.isAway) return refuse('unknown-member')
  // A member that has missed a response may continue if it has no partition that it has lost since.
  const mayContinue =
    epoch === record.generation ||
    (validateGeneration(member, epoch) === null &&
      owned !== null &&
      !anyOwnedPartitionMatches(
        owned,
        (topicId, partition) => member.ownedPartitions.since(topicId, partition) === null,
      ))
  if (!mayContinue) return rejectGroupCommand(fencedMemberRefusal(record, epoch))

  const hasSameTopics = isSameList(record.topics, topics)
  const isUnchanged =
    hasSameTopics &&
    rebalanceMs === record.rebalanceMs &&
    kafka.pattern === record.kafka?.pattern &&
    isSameList(kafka.names, record.kafka.names)
  if (isUnchanged && view.state === 'stable')
    return { records: [], reply: { kind: 'consumer-alive', member: view }, timers: renewSessionTimers(record, 0, true) }
  const draft = createGroupChangeSet(group, context)
  if (!isUnchanged) draft.put({ ...record, topics, kafka, rebalanceMs })
  return reconcileConsumer(draft, heartbeat, !hasSameTopics)
}

function decideConsumerJoin(
  group: ConsumerGroupState,
  heartbeat: ConsumerHeartbeatCommand,
  now: number,
  context: GroupDecisionContext,
): GroupDecision {
  const { member, instance, kafka, assignor } = heartbeat
  if (group.classicMembers.size > 0)
    return rejectGroupCommand({ kind: 'group-not-empty', group: group.name, members: group.memberCount })
  const holder = instance === null ? null : findStaticMember(instance, group)
  if (holder !== null && holder.member !== member && !holder.isAway) return refuse('instance-in-use')
  if (holder !== null && isOwnedByOtherPrincipal(holder, heartbeat))
    return rejectGroupCommand({ kind: 'foreign-member', group: group.name, member: holder.member })

  const draft = createGroupChangeSet(group, context)
  const join = { ...heartbeat, kind: 'join', takeOver: true } as const
  const isChanged = addMember(draft, join, { ...memberJoinParameters(join), static: instance, kafka }, holder, now)
  if (draft.members.size > limits.GROUP_MEMBERS_MAX) return refuse('too-large')
  const before = draft.group.settings
  const settings =
    draft.members.size > 1 ? before : ({ ...before, assignor, tags: [], delivery: 'at-least-once' } as const)
  if (settings.assignor === 'leader' || settings.tags.length > 0 || settings.delivery === 'at-most-once')
    return refuse('other-protocol')
  draft.group = { ...draft.group, settings, emptySince: null, ...(group.record === null && { begunAt: now }) }
  return reconcileConsumer(draft, heartbeat, isChanged)
}

function reconcileConsumer(
  draft: GroupChangeSet,
  { member, owned }: ConsumerHeartbeatCommand,
  needsTargets: boolean,
): GroupDecision {
  if (needsTargets) {
    draft.nextEpoch()
    draft.computeTargets()
  }
  draft.reconcile(member)
  const reconciled = draft.members.get(member)!
  if (owned !== null && reconciled.revoking.length > 0) {
    const revoking = PartitionSet.of(reconciled.revoking)
    if (!anyOwnedPartitionMatches(owned, (topicId, partition) => revoking.has(topicId, partition))) {
      draft.completeRevocation(reconciled)
      draft.reconcile(member)
    }
  }
  const record = draft.members.get(member)!
  const reply = { kind: 'consumer-alive', member: buildMemberView(record) } as const
  return { records: draft.records(), reply, timers: renewSessionTimers(record, 0, true) }
}

/** Removes a member for good, even if it is static. If the sender has no member id, its static id selects it. */
export function decideConsumerRemoval(
  group: ConsumerGroupState,
  sender: ClassicSender,
  now: number,
  context: GroupDecisionContext,
): GroupDecision {
  const member = sender.member || (findStaticMember(sender.instance ?? '', group)?.member ?? '')
  const found = findConsumer(group, { ...sender, member })
  if (!(found instanceof GroupMemberState)) return { records: [], reply: found }
  if (isOwnedByOtherPrincipal(found.record, sender))
    return rejectGroupCommand({ kind: 'foreign-member', group: group.name, member })
  const draft = createGroupChangeSet(group, context)
  draft.remove(member, now)
  draft.computeTargets()
  draft.reconcile()
  return { records: draft.records(), reply: { kind: 'left' } }
}

/** A commit may race with a heartbeat, so an earlier epoch is valid for partitions that the member has had since. */
export function validateConsumerCommit(
  group: ConsumerGroupState,
  { member: name, generation, offsets, transaction }: ClassicCommitCommand,
): ClassicRefusal | null {
  const member = findActiveMember(group, name)
  if (member?.record.kafka === undefined) return classicRefusal('unknown-member')
  const isValid =
    generation === member.record.generation ||
    (generation < member.record.generation &&
      offsets.every(
        ({ topicId, partition }) => (member.ownedPartitions.since(topicId, partition) ?? Infinity) <= generation,
      ))
  return isValid ? null : classicRefusal(transaction === undefined ? 'stale-epoch' : 'other-generation')
}

function findConsumer(
  group: ConsumerGroupState,
  { member, instance }: ClassicSender,
): GroupMemberState | ClassicRefusal {
  const known = group.members.get(member)
  if (known?.record.kafka !== undefined && (instance === null || instance === known.record.static)) return known
  return classicRefusal(
    instance !== null && findStaticMember(instance, group) !== null ? 'instance-replaced' : 'unknown-member',
  )
}
