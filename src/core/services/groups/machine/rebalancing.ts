// Decides group rebalances. A rebalance runs when a topic changes, or when an earlier decision was only partly applied.
// It also runs when the group leader's assignment plan arrives or times out.

import { type GroupCommand, type GroupReply, type SubmitAssignmentPlanCommand, type SkippedTail } from './commands.ts'
import { tombstonesForDeletedTopics, validateOffsetCommit } from './commands/committing.ts'
import {
  createGroupChangeSet,
  type GroupDecisionContext,
  type GroupDecision,
  findActiveMember,
  groupRecordOf,
  rejectGroupCommand,
} from './commands/decision.ts'
import { rewindCommittedOffsets } from './commands/rewinding.ts'
import { scheduleGroupRefresh, renewSessionTimers } from './state/timers.ts'
import type { ConsumerGroupState } from './state/group.ts'
import { groupLeaderOf } from './state/build-views.ts'
import { isSameAssignment, PartitionSet } from './partition-set.ts'
import { validateAssignmentPlan } from './assign/plan.ts'
import { assignableTopics } from './assign/current-set.ts'

/** The offsets keep their metadata, and must fit in one batch with it. */
const TAILS_PER_DECISION_MAX = 64

/** Reconciles the group with the topic metadata and applies any changes that an earlier decision deferred. */
export function decideRefreshGroup(
  group: ConsumerGroupState,
  context: GroupDecisionContext,
  isAfterLoad = false,
): GroupDecision {
  const removed = tombstonesForDeletedTopics(group, context)
  const records = removed.length > 0 ? removed : rewindCommittedOffsets(group, context.topics)
  const reply = { kind: 'refreshed' } as const
  if (records.length > 0) {
    // These records may fill an entire batch, so leave the rebalance to the next decision.
    return { records, reply, timers: [scheduleGroupRefresh(group.name)] }
  }
  const draft = createGroupChangeSet(group, context)
  const { epoch, plannedEpoch, isCut, settings } = groupRecordOf(group)
  // The targets need not cover the topics while a plan is awaited. A new epoch would make that plan stale.
  const keepsEpoch = isAfterLoad && plannedEpoch < epoch
  if (plannedEpoch < epoch && (isCut || settings.assignor !== 'leader')) draft.computeTargets()
  else if (!keepsEpoch && group.members.size > 0 && !coversTopics(group, context)) {
    draft.nextEpoch()
    draft.computeTargets()
  }
  draft.reconcile()
  return { records: draft.records(), reply }
}

/** Commits the final offsets of sealed partitions, unless the group has moved since their tails were searched. */
export function decideSkipTails(
  group: ConsumerGroupState,
  tails: readonly SkippedTail[],
  now: number,
  context: GroupDecisionContext,
): GroupDecision {
  const records = tails.slice(0, TAILS_PER_DECISION_MAX).flatMap(({ topicId, partition, from, to: nextOffset }) => {
    const { nextOffset: committed = null, metadata = null } = group.offsets.get(topicId, partition) ?? {}
    const commit = validateOffsetCommit(group, null, [{ topicId, partition, nextOffset, metadata }], null, now, context)
    return committed === from && Array.isArray(commit) ? commit : []
  })
  return { records, reply: { kind: 'refreshed' }, timers: [scheduleGroupRefresh(group.name)] }
}

/**
 * Applies the group leader's plan. An invalid plan is rejected, and the sticky assignor is used for this epoch instead.
 */
export function decideAssignmentPlan(
  group: ConsumerGroupState,
  command: SubmitAssignmentPlanCommand,
  context: GroupDecisionContext,
): GroupDecision {
  const { member: name, epoch } = command
  const member = findActiveMember(group, name)
  if (member === null) return rejectGroupCommand({ kind: 'unknown-member', group: group.name, member: name })
  const record = groupRecordOf(group)
  const leader = groupLeaderOf(record)
  if (leader !== name) return rejectGroupCommand({ kind: 'not-leader-member', group: group.name, member: name, leader })
  const timers = renewSessionTimers(member.record, 0, false)
  const stale = { kind: 'stale-plan' as const, group: group.name, epoch, currentEpoch: record.epoch }
  if (epoch !== record.epoch) return rejectGroupCommand(stale)
  const draft = createGroupChangeSet(group, context)
  const plan = validateAssignmentPlan(command.plan, [...draft.members.values()], draft.assignableTopics)
  if (record.plannedEpoch === record.epoch) {
    // A retry of the accepted plan succeeds again. A different plan for the same epoch is stale.
    const isRepeat =
      plan instanceof Map && [...plan].every(([of, part]) => isSameAssignment(part, draft.members.get(of)!.target))
    return isRepeat ? { records: [], reply: { kind: 'planned', epoch }, timers } : rejectGroupCommand(stale)
  }
  const reply: GroupReply =
    plan instanceof Map ? { kind: 'planned', epoch } : { kind: 'invalid-plan', group: group.name, epoch, fault: plan }
  draft.target(plan instanceof Map ? plan : draft.sticky())
  draft.reconcile()
  return { records: draft.records(), reply, timers }
}

/** Falls back to the sticky assignor for this epoch, because the group leader did not submit its plan in time. */
export function decideAssignmentPlanTimeout(
  group: ConsumerGroupState,
  { epoch }: Extract<GroupCommand, { kind: 'plan-expired' }>,
  context: GroupDecisionContext,
): GroupDecision {
  const record = groupRecordOf(group)
  if (record.epoch !== epoch || record.plannedEpoch === epoch) return { records: [], reply: { kind: 'timed' } }
  const draft = createGroupChangeSet(group, context)
  draft.target(draft.sticky())
  draft.reconcile()
  return { records: draft.records(), reply: { kind: 'timed' } }
}

/**
 * Whether the target assignments of the members include all partitions of the subscribed topics, and no other
 * partitions.
 */
function coversTopics(group: ConsumerGroupState, { topics }: GroupDecisionContext): boolean {
  const targets = PartitionSet.of(...[...group.members.values()].map(({ record }) => record.target))
  const names = new Set([...group.members.values()].flatMap(({ record }) => record.topics))
  const existing = [...names].flatMap((name) => assignableTopics(group, topics).topicNamed(name) ?? [])
  const all = PartitionSet.of(existing.map(({ id, partitions }) => ({ topicId: id, partitions })))
  return isSameAssignment(targets.toAssignment(), all.toAssignment())
}
