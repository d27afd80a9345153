// Opens a fetch position in each of a member's partitions. It starts at the committed offset, or at the first record if
// there is none. An out-of-range offset is clamped to the log and reported as an offset reset. If the group uses `from:
// none`, such an offset is rejected instead. The leader epoch of the commit is validated like that of a cursor: if the
// committed records were truncated, the group resumes at the truncation offset.

import type { GroupReply, AssignedPosition, OffsetCommit } from './machine/commands.ts'
import {
  type FetchPosition,
  type FetchRequest,
  type FetchStart,
  type PartitionReader,
  type FetchRefusal,
  type OutOfRangeOffsetReset,
} from '../../data/contracts/index.ts'
import type { FetchSessionDependencies } from '../../data/fetch/index.ts'
import type { Replica } from '../../data/replicas/index.ts'
import type { GroupServiceRefusal } from './requests.ts'
import type { ClusterImage } from '../../cluster/metadata/index.ts'
import { finalOffsetOf, isSealed } from '../../foundation/base/index.ts'

export type GroupPollReply = Extract<GroupReply, { kind: 'polled' }>

export interface AssignedFetchPositions {
  readonly positions: FetchPosition[]
  /** Offsets that were moved back because of a log truncation. The poll must commit them before it responds. */
  readonly cut: readonly OffsetCommit[]
}

/**
 * Opens all positions concurrently. If a partition's leader is unavailable, that partition is retried for the duration
 * of the poll and does not delay the others.
 */
export async function openAssignedPositions(
  host: FetchSessionDependencies,
  polled: GroupPollReply,
  isUncommitted: boolean,
): Promise<AssignedFetchPositions | GroupServiceRefusal> {
  const { group, settings } = polled
  const unset = settings.from === 'none' ? polled.positions.find(({ nextOffset }) => nextOffset === null) : undefined
  if (unset !== undefined) {
    return { kind: 'no-position', group, topicId: unset.topicId, partition: unset.partition }
  }
  const clamp = settings.from !== 'none'
  const opened = await Promise.all(
    polled.positions.map((assigned) => openPosition(host, assigned, { clamp, isUncommitted, pagedBy: group })),
  )
  const positions: FetchPosition[] = []
  const cut: OffsetCommit[] = []
  let refusal: FetchRefusal | null = null
  for (const [i, position] of opened.entries()) {
    // The partition was removed or is not open yet. The member will soon receive a new assignment.
    if (position === null) continue
    if (!('reader' in position)) {
      refusal ??= position
      continue
    }
    positions.push(position)
    const { topicId, partition, nextOffset } = polled.positions[i]
    const { offset, reader, problem } = position
    if (problem !== null || nextOffset === null || offset >= nextOffset) continue
    cut.push({ topicId, partition, nextOffset: offset, leaderEpoch: leaderEpochBeforeOffset(reader, offset) })
  }
  if (refusal === null) return { positions, cut }
  for (const { reader } of positions) reader.leave()
  return { kind: 'unreadable', refusal }
}

/** Releases the readers of positions that no session will use. */
export function leaveAssignedPositions(opened: AssignedFetchPositions | GroupServiceRefusal): void {
  if ('positions' in opened) for (const { reader } of opened.positions) reader.leave()
}

/** Opens one position. Returns null if the topic or partition was removed or is not open on this broker. */
async function openPosition(
  host: FetchSessionDependencies,
  { topicId, partition, nextOffset, leaderEpoch }: AssignedPosition,
  how: Pick<FetchRequest, 'clamp' | 'isUncommitted' | 'pagedBy'>,
): Promise<FetchPosition | FetchRefusal | null> {
  const route = host.route(topicId)
  if (route?.has(partition) !== true) return null
  const entry = { topicId, partition, offset: nextOffset ?? 0, epoch: leaderEpoch }
  const start: FetchStart = nextOffset === null ? { kind: 'earliest' } : { kind: 'cursor', entries: [entry] }
  const request = { topics: [], partition: null, start, until: null, ...how, isStanding: true, isPaged: true }
  const position = await host.positionIn(route, partition, request)
  const isDeleted = 'kind' in position && (position.kind === 'unknown-topic' || position.kind === 'unknown-partition')
  return isDeleted ? null : position
}

/**
 * Returns the commits for resets that lead from the committed offset to the end of a sealed or removed partition. No
 * record follows such a reset, so the consumer would never commit it.
 */
export function finishingCommits(
  image: ClusterImage,
  { positions, missed = [] }: GroupPollReply,
  jumps: readonly OutOfRangeOffsetReset[],
): OffsetCommit[] {
  return jumps.flatMap(({ topic: name, partition, from, to }) => {
    const topic = image.topicNamed(name)
    if (topic === null || partition === null || to === null || to < (finalOffsetOf(topic, partition) ?? Infinity))
      return []
    const isWhole =
      missed.some((one) => one.topic === name && one.partition === partition) ||
      (isSealed(topic, partition) &&
        positions.some((one) => one.topicId === topic.id && one.partition === partition && one.nextOffset === from))
    return isWhole ? [{ topicId: topic.id, partition, nextOffset: to, leaderEpoch: null }] : []
  })
}

/** Returns the committed offset, or the truncation offset if the log has since been truncated below it. */
export function offsetAfterTruncation(
  replica: Replica,
  { nextOffset, leaderEpoch }: { nextOffset: number; leaderEpoch: number | null },
): number {
  if (leaderEpoch === null) return nextOffset
  const end = replica.endOffsetOfEpoch(leaderEpoch)
  return end === null ? nextOffset : Math.min(nextOffset, end.endOffset)
}

/**
 * Returns the leader epoch of the record before `nextOffset`. Returns null if the log starts at or after `nextOffset`,
 * or if this broker does not have the epoch.
 */
export function leaderEpochBeforeOffset(
  reader: Pick<PartitionReader, 'startOffset' | 'epochAt'>,
  nextOffset: number,
): number | null {
  const epoch = nextOffset > reader.startOffset ? reader.epochAt(nextOffset - 1) : -1
  return epoch < 0 ? null : epoch
}
