// Where a member reads each partition that it holds: from the offset that the group has committed there, or from the first record where it
// never committed. An offset that the log does not have any more is brought inside the log and reported as a jump, unless the group has
// `from: none`, which is refused. The leader epoch of a commit is checked as that of a cursor is: when the committed records were cut off
// the log since, the group goes on where the log was cut.

import type { GroupReply, HeldPosition, OffsetCommit } from './machine/commands.ts'
import type { FetchPosition, FetchRequest, FetchStart, Place, FetchRefusal } from '../contracts/index.ts'
import type { FetchHost } from '../fetch/index.ts'
import type { Replica } from '../replicas/index.ts'
import type { GroupsRefusal } from './asks.ts'

export type Polled = Extract<GroupReply, { kind: 'polled' }>

export interface HeldPositions {
  readonly positions: FetchPosition[]
  /** What the poll has to commit before it answers: places in records that were cut off, brought back to where the log was cut. */
  readonly cut: readonly OffsetCommit[]
}

/** All leaders are asked at once; one that is away holds nobody back, and is looked for as long as the poll lasts. */
export async function heldPositions(
  host: FetchHost,
  polled: Polled,
  isUncommitted: boolean,
): Promise<HeldPositions | GroupsRefusal> {
  const { group, settings } = polled
  const unset = settings.from === 'none' ? polled.positions.find(({ nextOffset }) => nextOffset === null) : undefined
  if (unset !== undefined) {
    return { kind: 'no-position', group, topicId: unset.topicId, partition: unset.partition }
  }
  const clamp = settings.from !== 'none'
  const opened = await Promise.all(polled.positions.map((held) => openedAt(host, held, { clamp, isUncommitted })))
  const positions: FetchPosition[] = []
  const cut: OffsetCommit[] = []
  let refusal: FetchRefusal | null = null
  for (const [i, position] of opened.entries()) {
    // The partition is gone or not open yet, and the member is told of another assignment soon.
    if (position === null) continue
    if (!('place' in position)) {
      refusal ??= position
      continue
    }
    positions.push(position)
    const { topicId, partition, nextOffset } = polled.positions[i]
    const { offset, place, problem } = position
    if (problem !== null || nextOffset === null || offset >= nextOffset) continue
    cut.push({ topicId, partition, nextOffset: offset, leaderEpoch: epochBefore(place, offset) })
  }
  if (refusal === null) return { positions, cut }
  for (const { place } of positions) place.leave()
  return { kind: 'unreadable', refusal }
}

/** Null: the topic or the partition is gone, or not open on this broker. */
async function openedAt(
  host: FetchHost,
  { topicId, partition, nextOffset, leaderEpoch }: HeldPosition,
  how: Pick<FetchRequest, 'clamp' | 'isUncommitted'>,
): Promise<FetchPosition | FetchRefusal | null> {
  const route = host.route(topicId)
  if (route?.has(partition) !== true) return null
  const entry = { topicId, partition, offset: nextOffset ?? 0, epoch: leaderEpoch }
  const start: FetchStart = nextOffset === null ? { kind: 'earliest' } : { kind: 'cursor', entries: [entry] }
  const request = { topics: [], partition: null, start, until: null, ...how, isStanding: true }
  const position = await host.positionIn(route, partition, request)
  const isGone = 'kind' in position && (position.kind === 'unknown-topic' || position.kind === 'unknown-partition')
  return isGone ? null : position
}

/** The committed offset, or the lower one at which the log was cut since. */
export function keptOffset(
  replica: Replica,
  { nextOffset, leaderEpoch }: { nextOffset: number; leaderEpoch: number | null },
): number {
  if (leaderEpoch === null) return nextOffset
  const end = replica.endOffsetOfEpoch(leaderEpoch)
  return end === null ? nextOffset : Math.min(nextOffset, end.endOffset)
}

/** The leader epoch of the record before `nextOffset`; null where the log begins at or behind that offset, or another broker has it. */
export function epochBefore(place: Pick<Place, 'startOffset' | 'epochAt'>, nextOffset: number): number | null {
  const epoch = nextOffset > place.startOffset ? place.epochAt(nextOffset - 1) : -1
  return epoch < 0 ? null : epoch
}
