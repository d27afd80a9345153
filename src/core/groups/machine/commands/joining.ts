// Decides joins by new members, members that change their parameters, retries, and static members that take over an
// assignment.

import { limits } from '../../../base/index.ts'
import type { GroupDraft } from '../assign/draft.ts'
import { isSameList } from '../partition-set.ts'
import { signOfLife } from '../state/clocks.ts'
import type { Group } from '../state/group.ts'
import type { MemberChanged } from '../state/records.ts'
import type { Join } from '../commands.ts'
import { pinsOf } from './committing.ts'
import {
  draftedMembership,
  draftOf,
  isForeign,
  type GroupContext,
  type GroupDecision,
  membership,
  begun,
  newGroup,
  presentMember,
  recordOf,
  refused,
} from './decision.ts'
import { differences, joinFault, type MemberAsk, memberAsk, mergedSettings } from './settings.ts'

const NO_PINS = { records: [], isCut: false }

/** Decides a join. `group` is an empty placeholder if the group does not exist yet. */
export function decideJoin(group: Group, join: Join, now: number, context: GroupContext): GroupDecision {
  const fault = joinFault(join)
  if (fault !== null) return refused(fault)
  const record = recordOf(group)
  const ask = memberAsk(join)
  const own = group.members.get(join.member)?.record ?? null
  const holder = ask.static === null ? null : holderOf(ask.static, group)
  if (holder !== null && isForeign(holder, join)) {
    return refused({ kind: 'foreign-member', group: group.name, member: holder.member })
  }
  // Count the other members, excluding the joining member and the previous holder of its static id.
  const others = group.members.size - (own === null ? 0 : 1) - (holder === null || holder === own ? 0 : 1)
  const settings = mergedSettings(record.settings, join)
  if (others > 0 && settings !== record.settings) {
    return refused({ kind: 'group-differs', group: group.name, differences: differences(record.settings, settings) })
  }
  if (others >= limits.GROUP_MEMBERS_MAX) {
    return refused({ kind: 'too-many-members', group: group.name, membersMax: limits.GROUP_MEMBERS_MAX })
  }
  const present = presentMember(group, join.member)
  if (present !== null && join.takeOver !== true && settings === record.settings && isSameAsk(present.record, ask)) {
    const reply = { kind: 'joined' as const, ...membership(group, present, context) }
    return { records: [], reply, timers: signOfLife(present.record, 0, true) }
  }

  const isLatest = settings.from === 'latest'
  const isLatestAlready = record.settings.from === 'latest'
  const pins = isLatest ? pinsOf(group, ask.topics, isLatestAlready, join.ends, now, context) : NO_PINS
  if ('kind' in pins) return refused(pins)
  if (pins.isCut) {
    const made = group.record === null ? [{ ...newGroup(group.name, now), ...begun(now, context) }] : []
    return { records: [...made, ...pins.records], reply: { kind: 'pinning' } }
  }

  const draft = draftOf(group, context)
  draft.group = { ...draft.group, settings, emptySince: null, ...(group.record === null ? begun(now, context) : null) }
  const isChanged = enter(draft, join, ask, holder, now)
  if (isChanged || settings !== record.settings) {
    draft.nextEpoch()
    draft.divide()
  }
  draft.reconcile()
  const records = [...pins.records, ...draft.records()]
  const timers = signOfLife(draft.members.get(join.member)!, 0, true)
  return { records, reply: { kind: 'joined', ...draftedMembership(draft, join.member, context) }, timers }
}

/**
 * Adds the member to the draft. Returns true if the members or their subscriptions changed, which requires a rebalance.
 */
function enter(
  draft: GroupDraft,
  { member, takeOver = false }: Join,
  ask: MemberAsk,
  holder: MemberChanged | null,
  now: number,
): boolean {
  const own = draft.members.get(member) ?? null
  const place = holder ?? own
  if (place === null) {
    draft.put(newMember(draft, member, ask, now))
    return true
  }
  if (place === own && !own.isAway && !takeOver) {
    draft.put({ ...own, ...ask })
    return !isSameList(own.topics, ask.topics)
  }
  // The member inherits the previous assignment under a new generation, which fences commits from the previous
  // membership.
  if (place !== own) draft.replace(place.member)
  const taken = draft.renewed({ ...place, ...ask, member, isAway: false, revoking: [] })
  const { generation } = taken
  const holding = place.holding.map((held) => ({ ...held, since: generation }))
  draft.put({ ...taken, joinedGeneration: generation, holding })
  const hasLeftOwn = own !== null && own !== place
  return hasLeftOwn || !isSameList(place.topics, ask.topics)
}

/** Builds the record of a new member without any partitions. */
function newMember(draft: GroupDraft, member: string, ask: MemberAsk, now: number): MemberChanged {
  const empty: MemberChanged = {
    kind: 'member',
    group: draft.group.group,
    member,
    ...ask,
    joinedAt: now,
    joinedGeneration: 0,
    generation: 0,
    isAway: false,
    holding: [],
    revoking: [],
    target: [],
    targetEpoch: 0,
  }
  const renewed = draft.renewed(empty)
  return { ...renewed, joinedGeneration: renewed.generation }
}

/** Returns the member with the given static id, or null if there is none. */
function holderOf(place: string, group: Group): MemberChanged | null {
  for (const { record } of group.members.values()) if (record.static === place) return record
  return null
}

/** Whether a join repeats the member's current parameters. */
function isSameAsk(record: MemberChanged, ask: MemberAsk): boolean {
  return (
    isSameList(record.topics, ask.topics) &&
    record.static === ask.static &&
    record.sessionMs === ask.sessionMs &&
    record.pollMs === ask.pollMs &&
    record.rebalanceMs === ask.rebalanceMs &&
    (ask.owner === undefined || record.owner === ask.owner)
  )
}
