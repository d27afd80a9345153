// Counts the records that were deleted before a group read them. The committed offset stays, so that the group's next
// poll still reports a reset.

import { limits } from '../../../../foundation/base/index.ts'
import type { NoteBlanksCommand, NoteIdleCommand, NoteLossCommand } from '../commands.ts'
import type { ConsumerGroupState } from '../state/group.ts'
import type { GroupLosses } from '../state/records.ts'
import type { GroupDecision, GroupDecisionContext } from './decision.ts'

/** Maximum number of partitions in which a group can have losses beyond its offset. Further ones are not counted. */
const COUNTED_ENDS_MAX = 4_000

export function decideNoteLoss(group: ConsumerGroupState, command: NoteLossCommand, now: number): GroupDecision {
  const { topicId, partition, until } = command
  const { lost = 0, latest = [], countedEnds = [] } = group.losses ?? {}
  const committed = group.offsets.get(topicId, partition)?.nextOffset ?? Infinity
  const counted = countedEnds.find((one) => one.topicId === topicId && one.partition === partition)
  const countedEnd = counted !== undefined && committed >= (counted.blankFrom ?? 0) ? counted.until : 0
  const from = Math.max(command.from, committed, countedEnd)
  const others = unreachedEnds(group).filter((one) => one !== counted)
  // At the limit, a loss takes the place of a blank range.
  const blankIndex = others.findIndex(({ blankFrom }) => blankFrom !== undefined)
  if (others.length >= COUNTED_ENDS_MAX && blankIndex >= 0) others.splice(blankIndex, 1)
  if (from >= until || others.length >= COUNTED_ENDS_MAX)
    return { records: [], reply: { kind: 'loss-noted', count: 0 } }
  const losses = {
    ...group.losses,
    lost: lost + until - from,
    latest: [...latest, { topicId, partition, from, until, at: Math.floor(now) }].slice(-limits.LOSSES_MAX),
    countedEnds: [...others, { topicId, partition, until }],
  }
  return {
    records: [{ kind: 'losses', group: group.name, losses }],
    reply: { kind: 'loss-noted', count: until - from },
  }
}

export function decideNoteBlanks(group: ConsumerGroupState, { ranges }: NoteBlanksCommand): GroupDecision {
  const ends = new Map(unreachedEnds(group).map((one) => [`${one.topicId}/${one.partition}`, one]))
  let isChanged = false
  for (const range of ranges) {
    const key = `${range.topicId}/${range.partition}`
    if (group.offsets.get(range.topicId, range.partition)?.nextOffset !== range.blankFrom) continue
    if (!ends.has(key) && ends.size >= COUNTED_ENDS_MAX) continue
    ends.set(key, range)
    isChanged = true
  }
  const losses = { lost: 0, latest: [], ...group.losses, countedEnds: [...ends.values()] }
  return {
    records: isChanged ? [{ kind: 'losses', group: group.name, losses }] : [],
    reply: { kind: 'loss-noted', count: 0 },
  }
}

function unreachedEnds({ losses, offsets }: ConsumerGroupState): GroupLosses['countedEnds'] {
  return (losses?.countedEnds ?? []).filter(
    (one) => (offsets.get(one.topicId, one.partition)?.nextOffset ?? Infinity) < one.until,
  )
}

export function decideNoteIdle(group: ConsumerGroupState, { elapsedMs }: NoteIdleCommand, now: number): GroupDecision {
  const reply = { kind: 'loss-noted', count: 0 } as const
  const usedAt = group.idleSince(now)
  if (usedAt === null) return { records: [], reply }
  const noticedMs = elapsedMs + (group.losses?.idle?.usedAt === usedAt ? group.losses.idle.noticedMs : 0)
  const losses = { lost: 0, latest: [], countedEnds: [], ...group.losses, idle: { usedAt, noticedMs } }
  return { records: [{ kind: 'losses', group: group.name, losses }], reply }
}

/** Makes a decision that removes a group remove its losses too. */
export function withoutOrphanedLosses(group: ConsumerGroupState, decision: GroupDecision): GroupDecision {
  if (group.losses === null || !decision.records.some(({ kind }) => kind === 'group-removed')) return decision
  return { ...decision, records: [{ kind: 'losses', group: group.name, losses: null }, ...decision.records] }
}

/** Lets a group that becomes empty before its first commit keep holding the records of its topics. */
export function withUncommittedTopics(
  group: ConsumerGroupState,
  decision: GroupDecision,
  { topics }: GroupDecisionContext,
): GroupDecision {
  const emptied = group.memberCount === 0 ? undefined : decision.records.findLast((record) => record.kind === 'group')
  if (emptied === undefined || emptied.emptySince === null) return decision
  const names = new Set(group.view!.members.values().flatMap((member) => member.topics))
  const ids = [...names]
    .flatMap((name) => topics.topicNamed(name)?.id ?? [])
    .filter((id) => topics.keepsUnfinished?.(id) === true && !group.offsets.has(id))
  const { uncommittedTopics: _, ...rest } = emptied
  const amended = ids.length === 0 ? rest : { ...rest, uncommittedTopics: ids }
  return { ...decision, records: decision.records.map((record) => (record === emptied ? amended : record)) }
}
