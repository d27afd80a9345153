// What all commands share: the context in which they are decided, the checks of a member and its generation, and the reply that tells a
// member how it stands. Deciding only reads; the records of a decision are applied once they are appended.

import { limits } from '../../../base/index.ts'
import type { Decision } from '../../../machine/index.ts'
import { type DraftOptions, GroupDraft } from '../assign/draft.ts'
import { planRequest, type Subscription } from '../assign/plan.ts'
import type { Group, Member } from '../state/group.ts'
import { leaderOf, memberView } from '../state/present.ts'
import type { GroupChanged, GroupRecord, MemberChanged } from '../state/records.ts'
import type { Asker, FencedMember, GroupCommand, GroupRefusal, GroupReply, Membership } from '../commands.ts'
import type { Assignment } from '../view.ts'
import { DEFAULT_SETTINGS } from './settings.ts'

export type GroupDecision = Decision<GroupRecord, GroupReply, GroupCommand>

/** What a decision may look at besides the group. */
export interface GroupContext extends DraftOptions {
  /** The number of groups on this broker, in all its machines: it is bounded. */
  groupCount: () => number
  /** How long the offsets of a group without members are kept. */
  offsetsRetentionMs: number
  /** Whether all brokers can read `begunAt`. */
  knowsBegun: () => boolean
}

/** How many offsets one decision removes. */
export const REMOVED_PER_DECISION = limits.COMMIT_OFFSETS_MAX

/** Whether the member belongs to another principal than the one that asks. */
export function isForeign({ owner }: MemberChanged, { by }: Asker): boolean {
  return owner !== undefined && by !== undefined && owner !== by
}

/** A decision that changes nothing. */
export function refused(refusal: GroupRefusal): GroupDecision {
  return { records: [], reply: refusal }
}

/** For the record of a group that begins now. */
export function begun(now: number, { knowsBegun }: GroupContext): Pick<GroupChanged, 'begunAt'> {
  return knowsBegun() ? { begunAt: now } : {}
}

/** The first record of a group: it has no members yet. */
export function newGroup(group: string, now: number): GroupChanged {
  return {
    kind: 'group',
    group,
    epoch: 0,
    plannedEpoch: 0,
    isCut: false,
    lastGeneration: 0,
    settings: DEFAULT_SETTINGS,
    leader: null,
    planMs: limits.GROUP_REBALANCE_MS_DEFAULT,
    emptySince: now,
  }
}

/** A draft of the group, in which a command makes its changes. */
export function draftOf(group: Group, context: GroupContext): GroupDraft {
  return new GroupDraft(group, recordOf(group), context)
}

/** The record of a group. One that does not exist yet is decided like a new one. */
export function recordOf(group: Group): GroupChanged {
  return group.record ?? newGroup(group.name, 0)
}

/** Null where it is no member, or has left its static place. */
export function presentMember(group: Group, name: string): Member | null {
  const member = group.members.get(name)
  return member === undefined || member.record.isAway ? null : member
}

/** Refuses a generation that is not of the present membership. Null: the member may go on. */
export function fencing({ record }: Member, generation: number | null): GroupRefusal | null {
  if (generation === null) return null
  if (generation >= record.joinedGeneration && generation <= record.generation) return null
  const refusal = fenced(record, generation)
  return generation < record.joinedGeneration ? { ...refusal, isReplaced: true } : refusal
}

/** The refusal that makes a member join again. */
export function fenced(
  { group, member, generation: currentGeneration }: MemberChanged,
  generation: number,
): FencedMember {
  return { kind: 'fenced', group, member, generation, currentGeneration }
}

/**
 * Whether a member has dropped what it was asked to drop: it speaks of its present generation, or of none, and none of those partitions is
 * among what it owns.
 */
export function mayDrop({ record }: Member, generation: number | null, owned: Assignment): boolean {
  const { revoking } = record
  if (revoking.length === 0 || (generation !== null && generation !== record.generation)) return false
  return !owns(owned, (topicId, partition) =>
    revoking.some((list) => list.topicId === topicId && list.partitions.includes(partition)),
  )
}

type TopicId = Assignment[number]['topicId']

/** Whether any of these partitions is such. */
export function owns(owned: Assignment, isSuch: (topicId: TopicId, partition: number) => boolean): boolean {
  return owned.some(({ topicId, partitions }) => partitions.some((partition) => isSuch(topicId, partition)))
}

/** How a member stands, with nothing changed. */
export function membership(group: Group, member: Member, context: GroupContext): Membership {
  const record = recordOf(group)
  return {
    group: group.name,
    settings: record.settings,
    member: member.view,
    leader: leaderOf(record),
    plan: planFor(record, member.record, () => [...group.members.values()].map((each) => each.record), context),
  }
}

/** How a member stands once the draft is applied. */
export function draftedMembership(draft: GroupDraft, name: string, context: GroupContext): Membership {
  const record = draft.members.get(name)!
  return {
    group: draft.group.group,
    settings: draft.group.settings,
    member: memberView(record),
    leader: leaderOf(draft.group),
    plan: planFor(draft.group, record, () => [...draft.members.values()], context),
  }
}

/** What a member is asked to divide: null unless it is the leader and its plan is awaited. */
function planFor(
  group: GroupChanged,
  { member }: MemberChanged,
  members: () => readonly Subscription[],
  { topics }: GroupContext,
): Membership['plan'] {
  if (group.plannedEpoch === group.epoch || leaderOf(group) !== member) return null
  return planRequest(group.epoch, members(), topics)
}
