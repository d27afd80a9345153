// Builds the views of groups and members from their records.

import { isSameAssignment, PartitionSet } from '../partition-set.ts'
import type {
  Assignment,
  ClassicAssignment,
  ClassicGeneration,
  ClassicMember,
  GroupStateName,
  GroupView,
  MemberStateName,
  MemberView,
} from '../view.ts'
import type { GroupStateRecord, AssignedPartitions, MemberStateRecord } from './records.ts'

export function buildMemberView(record: MemberStateRecord): MemberView {
  const { member, generation, joinedGeneration, target, topics, sessionMs, pollMs, rebalanceMs, joinedAt } = record
  const assignment = assignmentOf(record.holding)
  return {
    member,
    generation,
    joinedGeneration,
    state: stateOfMember(record, assignment),
    assignment,
    revoke: assignmentOf(record.revoking),
    target,
    topics,
    static: record.static,
    sessionMs,
    pollMs,
    rebalanceMs,
    joinedAt,
    ...(record.kafka && { kafka: record.kafka, owner: record.owner }),
  }
}

export function buildGroupView(
  record: GroupStateRecord,
  members: ReadonlyMap<string, { readonly view: MemberView }>,
): GroupView {
  const { group, epoch, settings, emptySince, begunAt } = record
  const views = new Map<string, MemberView>()
  for (const name of [...members.keys()].sort()) views.set(name, members.get(name)!.view)
  return {
    name: group,
    state: stateOfGroup(record, views),
    epoch,
    settings,
    leader: groupLeaderOf(record),
    members: views,
    emptySince,
    ...(begunAt === undefined ? null : { begunAt }),
  }
}

const STATES_OF_PHASES: Readonly<Record<ClassicGeneration['phase'], GroupStateName>> = {
  empty: 'empty',
  gathering: 'reconciling',
  joining: 'reconciling',
  syncing: 'assigning',
  stable: 'stable',
}

/** Adds classic members to a view, also in the form of native ones, so that lag, retention and descriptions cover them. */
export function withClassicMembers(
  view: GroupView,
  state: ClassicGeneration,
  classicMembers: ReadonlyMap<string, ClassicMember>,
  plan: readonly ClassicAssignment[],
): GroupView {
  const assignments = new Map(plan.map((assignment) => [assignment.member, assignment]))
  const members = new Map<string, MemberView>()
  for (const member of [...classicMembers.keys()].sort()) {
    const { assignee, instance, generation, topics, sessionMs, rebalanceMs, joinedAt } = classicMembers.get(member)!
    const assignment = assignments.get(assignee)?.partitions ?? []
    members.set(member, {
      member,
      generation,
      joinedGeneration: generation,
      state: state.phase === 'stable' ? 'stable' : 'waiting',
      assignment,
      revoke: [],
      target: assignment,
      topics,
      static: instance,
      sessionMs,
      pollMs: rebalanceMs,
      rebalanceMs,
      joinedAt,
    })
  }
  const classic = { ...state, members: new Map(classicMembers), assignments }
  return { ...view, state: STATES_OF_PHASES[state.phase], leader: state.leader, members, classic }
}

/** Returns the member that computes assignment plans. Returns null unless the assignor is `leader`. */
export function groupLeaderOf({ settings, leader }: GroupStateRecord): string | null {
  return settings.assignor === 'leader' ? leader : null
}

function stateOfMember(record: MemberStateRecord, assignment: Assignment): MemberStateName {
  if (record.isAway) return 'away'
  if (record.revoking.length > 0) return 'revoking'
  return isSameAssignment(assignment, record.target) ? 'stable' : 'waiting'
}

/**
 * Derives the group's state. The group is stable if every member owns its target assignment and has no pending
 * revocation.
 */
function stateOfGroup(record: GroupStateRecord, members: ReadonlyMap<string, MemberView>): GroupStateName {
  if (members.size === 0) return 'empty'
  if (record.plannedEpoch < record.epoch) return 'assigning'
  for (const { state } of members.values()) if (state === 'revoking' || state === 'waiting') return 'reconciling'
  return 'stable'
}

/** Converts owned partitions to an assignment by dropping their generations. */
function assignmentOf(owned: readonly AssignedPartitions[]): Assignment {
  const topics = new Set(owned.map(({ topicId }) => topicId))
  if (topics.size < owned.length) return PartitionSet.of(owned).toAssignment()
  return owned.map(({ topicId, partitions }) => ({ topicId, partitions }))
}
