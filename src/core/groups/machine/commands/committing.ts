// Committed offsets: who may commit what, the ends that `from: latest` commits, and how offsets end with their group, with their topic or
// after a time.

import { limits } from '../../../base/index.ts'
import { offsetsClock, signOfLife } from '../state/clocks.ts'
import type { Group, Member } from '../state/group.ts'
import type { GroupRecord, OffsetCommitted, OffsetPending } from '../state/records.ts'
import type {
  ClaimOffsets,
  Commit,
  DeleteOffsets,
  GroupRefusal,
  GroupTransaction,
  Join,
  OffsetCommit,
} from '../commands.ts'
import {
  begun,
  fenced,
  fencing,
  type GroupContext,
  type GroupDecision,
  newGroup,
  presentMember,
  recordOf,
  refused,
  REMOVED_PER_DECISION,
} from './decision.ts'
import { heldFor, isIn, offsetsPending, settledFault } from './pending.ts'

/** An empty group that never committed is kept for this long, so that its generations are not used again at once. */
const BARE_GROUP_KEPT_MS = 60 * 60_000

/** A group that only a transaction keeps is looked at again after this long. */
const PENDING_AGAIN_MS = 60_000

const encoder = new TextEncoder()

/**
 * The records of a commit, or why it is refused as a whole. `member` is null for an operator, while the group has no members. Where an
 * offset is pending in another transaction, or in any where none is given, whoever commits cannot know where the group stands.
 */
export function checkedCommit(
  group: Group,
  member: Member | null,
  offsets: readonly OffsetCommit[],
  generation: number | null,
  now: number,
  context: GroupContext,
  transaction?: GroupTransaction,
): OffsetCommitted[] | GroupRefusal {
  if (offsets.length > limits.COMMIT_OFFSETS_MAX) {
    return { kind: 'too-many-offsets', given: offsets.length, offsetsMax: limits.COMMIT_OFFSETS_MAX }
  }
  const records: OffsetCommitted[] = []
  let metadataBytes = 0
  for (const { topicId, partition, nextOffset, leaderEpoch = null, metadata = null, from = null } of offsets) {
    const refusal = member === null ? null : holdingFault(group, member, topicId, partition, generation, context)
    if (refusal !== null && !(NARU_PLANTS && context.mistake === 'commit-without-fencing')) return refusal
    // A record with any other number would be refused as unreadable at the next load.
    if (!isOffset(nextOffset) || (leaderEpoch !== null && !isOffset(leaderEpoch))) {
      return { kind: 'invalid-offset', topicId, partition, nextOffset, leaderEpoch }
    }
    if (!context.topics.hasPartition(topicId, partition)) return { kind: 'unknown-partition', topicId, partition }
    const pending = group.pending.get(topicId, partition)
    if (pending !== null && !isIn(pending, transaction)) return offsetsPending(pending)
    const stands = (pending ?? group.offsets.get(topicId, partition))?.nextOffset ?? 0
    // What the transaction itself has pending up to there is this very commit, or a later one, and this is a repeat.
    const isRepeat = pending !== null && stands >= nextOffset
    if (transaction !== undefined && stands > (from ?? nextOffset) && !isRepeat) {
      return { kind: 'offsets-moved', group: group.name, topicId, partition, nextOffset: stands }
    }
    // Where the end is not known the commit is taken as it is: a poll brings a place beyond the end back inside the log.
    const endOffset = context.topics.highWatermark(topicId, partition)
    if (endOffset !== null && nextOffset > endOffset)
      return { kind: 'beyond-end', topicId, partition, nextOffset, endOffset }
    if (metadata !== null) {
      const bytes = encoder.encode(metadata).length
      if (bytes > limits.COMMIT_METADATA_BYTES_MAX) {
        return { kind: 'metadata-too-large', bytes, bytesMax: limits.COMMIT_METADATA_BYTES_MAX }
      }
      // The size as it is stored, with everything escaped.
      metadataBytes += encoder.encode(JSON.stringify(metadata)).length
    }
    records.push({
      kind: 'offset',
      group: group.name,
      topicId,
      partition,
      nextOffset,
      // A commit by offset alone means the log as it is now. With the epoch a later load tells whether the log was cut since.
      leaderEpoch: leaderEpoch ?? context.topics.leaderEpochBefore(topicId, partition, nextOffset),
      metadata,
      committedAt: now,
    })
  }
  if (metadataBytes > limits.COMMIT_METADATA_BYTES_TOTAL_MAX) {
    return { kind: 'metadata-too-large', bytes: metadataBytes, bytesMax: limits.COMMIT_METADATA_BYTES_TOTAL_MAX }
  }
  return records
}

function isOffset(value: number): boolean {
  return Number.isSafeInteger(value) && value >= 0
}

/** Why a member may not commit in a partition; null: it may. */
function holdingFault(
  group: Group,
  member: Member,
  topicId: OffsetCommit['topicId'],
  partition: number,
  generation: number | null,
  { topics }: GroupContext,
): GroupRefusal | null {
  const since = member.held.since(topicId, partition)
  if (since === null) {
    for (const { record } of group.members.values()) {
      if (record.topics.some((name) => topics.topicNamed(name)?.id === topicId)) {
        return { kind: 'not-held', group: group.name, member: member.record.member, topicId, partition }
      }
    }
    return { kind: 'foreign-topic', group: group.name, topicId }
  }
  // The member held it at that generation, lost it, and holds it again. Another member may have read it in between.
  return generation !== null && generation < since ? fenced(member.record, generation) : null
}

/** `group` is an empty one where an operator commits for a group that does not exist yet. */
export function decideCommit(group: Group, command: Commit, now: number, context: GroupContext): GroupDecision {
  if (command.member === null) return decideOutsideCommit(group, command, now, context)
  const member = presentMember(group, command.member)
  if (member === null) return refused({ kind: 'unknown-member', group: group.name, member: command.member })
  const { generation } = command
  const fence = fencing(member, generation)
  const timers = signOfLife(member.record, 0, true)
  if (NARU_PLANTS && fence !== null && context.mistake === 'session-reset-by-stale-commit')
    return { ...refused(fence), timers }
  if (fence !== null && !(NARU_PLANTS && context.mistake === 'commit-without-fencing')) return refused(fence)
  const decision = decideOffsets(group, member, command, now, context)
  return 'kind' in decision ? refused(decision) : { ...decision, timers }
}

/** The offsets of a commit, committed now or held for its transaction. */
function decideOffsets(
  group: Group,
  member: Member | null,
  { offsets, generation, transaction }: Commit,
  now: number,
  context: GroupContext,
): GroupDecision | GroupRefusal {
  const late = transaction === undefined ? null : settledFault(group, transaction)
  if (late !== null) return late
  const commits = checkedCommit(group, member, offsets, generation, now, context, transaction)
  if (!Array.isArray(commits)) return commits
  if (transaction === undefined) return { records: commits, reply: { kind: 'committed' } }
  const records = heldFor(transaction, group, member, commits)
  return Array.isArray(records) ? { records, reply: { kind: 'held' } } : records
}

/** A commit by an operator. It makes the group where there is none. */
function decideOutsideCommit(group: Group, command: Commit, now: number, context: GroupContext): GroupDecision {
  if (group.members.size > 0) {
    return refused({ kind: 'group-not-empty', group: group.name, members: group.members.size })
  }
  const decision = decideOffsets(group, null, command, now, context)
  if ('kind' in decision) return refused(decision)
  const made = { ...(group.record ?? newGroup(group.name, now)), ...begun(now, context) }
  const isSame = group.record !== null && made.begunAt === group.record.begunAt
  return isSame ? decision : { ...decision, records: [made, ...decision.records] }
}

/** For at-most-once delivery: a partition whose committed offset has moved beyond the claim was sent by another poll. */
export function decideClaim(group: Group, command: ClaimOffsets, now: number, context: GroupContext): GroupDecision {
  const { member: name, generation, claims } = command
  const member = presentMember(group, name)
  if (member === null) return refused({ kind: 'unknown-member', group: group.name, member: name })
  const fence = fencing(member, generation)
  if (fence !== null) return refused(fence)
  const records = checkedCommit(group, member, claims, generation, now, context)
  if (!Array.isArray(records)) return refused(records)
  const isTaken = claims.some(({ topicId, partition, from }) => {
    const committed = group.offsets.get(topicId, partition)
    return committed !== null && committed.nextOffset > from
  })
  if (isTaken) return refused(fenced(member.record, generation ?? member.record.generation))
  return { records, reply: { kind: 'claimed' }, timers: signOfLife(member.record, 0, true) }
}

/** The ends that `from: latest` commits in one decision: of whole topics, as many as fit one commit. */
export interface Pins {
  readonly records: readonly OffsetCommitted[]
  /** Whether topics are left for another decision. */
  readonly isCut: boolean
}

/**
 * Gives `from: latest` one meaning for good: the end of each partition at the time when the group first subscribed the topic.
 * Only topics that are new to the group are committed here. A partition or a topic that is made later, and one that the group
 * had committed in before, has no offset here and is read from its first record, so that growth loses nothing.
 */
export function pinsOf(
  group: Group,
  subscribed: readonly string[],
  isLatestAlready: boolean,
  ends: Join['ends'],
  now: number,
  { topics }: GroupContext,
): Pins | GroupRefusal {
  const records: OffsetCommitted[] = []
  for (const name of subscribed) {
    const topic = topics.topicNamed(name)
    // A topic in which the group has committed is not new to it.
    if (topic === null || group.offsets.has(topic.id)) continue
    if (isLatestAlready && [...group.members.values()].some(({ record }) => record.topics.includes(name))) continue
    const { id: topicId, partitions, isOpening = false } = topic
    if (isOpening) return { kind: 'topic-opening', group: group.name, topic: name }
    if (records.length + partitions.length > limits.COMMIT_OFFSETS_MAX) return { records, isCut: true }
    for (const partition of partitions) {
      const nextOffset = topics.endOffset(topicId, partition)
      const end =
        nextOffset === null
          ? ends?.get(`${topicId}/${partition}`)
          : { nextOffset, leaderEpoch: topics.leaderEpochBefore(topicId, partition, nextOffset) }
      if (end === undefined) return { kind: 'topic-opening', group: group.name, topic: name }
      const place = { topicId, partition, ...end, metadata: null, committedAt: now }
      records.push({ kind: 'offset', group: group.name, ...place })
    }
  }
  return { records, isCut: false }
}

// --- the end of offsets ------------------------------------------------------------------------------------------------

/** The records that remove offsets, as many as one decision takes. */
function removals(group: Group, offsets: Iterable<OffsetCommitted | OffsetPending>): GroupRecord[] {
  const records: GroupRecord[] = []
  for (const { kind, topicId, partition } of offsets) {
    if (records.length === REMOVED_PER_DECISION) break
    records.push({ kind: `${kind}-removed`, group: group.name, topicId, partition })
  }
  return records
}

/** Deletes offsets first, in as many decisions as it takes; the last one deletes the group. A transaction keeps it until it is settled. */
export function decideDelete(group: Group): GroupDecision {
  if (group.members.size > 0) {
    return refused({ kind: 'group-not-empty', group: group.name, members: group.members.size })
  }
  for (const pending of group.pending.all()) return refused(offsetsPending(pending))
  const records = removals(group, group.offsets.all())
  for (const { producerId } of group.settled.values()) {
    if (records.length === REMOVED_PER_DECISION) break
    records.push({ kind: 'settled-removed', group: group.name, producerId })
  }
  const offsetsLeft = group.offsets.count + group.settled.size - records.length
  if (offsetsLeft > 0) return { records, reply: { kind: 'deleting', offsetsLeft } }
  return { records: [...records, { kind: 'group-removed', group: group.name }], reply: { kind: 'deleted' } }
}

/** Members would go on committing in a topic that they subscribe, so its offsets cannot be deleted. */
export function decideDeleteOffsets(group: Group, command: DeleteOffsets, { topics }: GroupContext): GroupDecision {
  const { topicId, partition } = command
  let members = 0
  for (const { record } of group.members.values()) {
    if (record.topics.some((name) => topics.topicNamed(name)?.id === topicId)) members++
  }
  if (members > 0) return refused({ kind: 'topic-subscribed', group: group.name, topicId, members })
  const only = partition === null ? null : group.offsets.get(topicId, partition)
  for (const pending of group.pending.all(topicId)) {
    if (partition === null || partition === pending.partition) return refused(offsetsPending(pending))
  }
  const offsets = partition === null ? [...group.offsets.all(topicId)] : only === null ? [] : [only]
  const records = removals(group, offsets)
  const count = records.length
  return { records, reply: { kind: 'offsets-deleted', count, offsetsLeft: offsets.length - count } }
}

/** The timer of a group without members: it is deleted when neither a member nor a commit has been there for the retention time. */
export function decideOffsetsExpiry(group: Group, now: number, context: GroupContext): GroupDecision {
  const { emptySince } = recordOf(group)
  const timed = { kind: 'timed' } as const
  if (group.members.size > 0 || emptySince === null) return { records: [], reply: timed }
  let usedAt = emptySince
  for (const { committedAt } of group.offsets.all()) usedAt = Math.max(usedAt, committedAt)
  const keptMs = group.offsets.count > 0 ? context.offsetsRetentionMs : BARE_GROUP_KEPT_MS
  const leftMs = usedAt + keptMs - now
  if (leftMs > 0) return { records: [], reply: timed, timers: [offsetsClock(group.name, leftMs)] }
  const { records, reply } = decideDelete(group)
  const timers =
    reply.kind === 'deleted' ? [] : [offsetsClock(group.name, reply.kind === 'deleting' ? 0 : PENDING_AGAIN_MS)]
  return { records, reply: timed, timers }
}

/** Offsets of deleted topics, committed and pending, as many as one decision removes. */
export function offsetsOfDeletedTopics(group: Group, { topics }: GroupContext): GroupDecision['records'] {
  const gone: (OffsetCommitted | OffsetPending)[] = []
  for (const offsets of [group.offsets, group.pending]) {
    for (const topicId of offsets.topicIds()) if (topics.isDeleted(topicId)) gone.push(...offsets.all(topicId))
  }
  return removals(group, gone)
}
