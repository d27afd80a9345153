// Fetches the end offsets of partitions from their leaders. They are needed for `from: latest` and to compute the lag
// of remote partitions. Each lookup opens a read at the leader and closes it as soon as the offsets arrive.

import type { TopicId } from '../../foundation/base/index.ts'
import type { GroupTopicLookup } from './machine/state/topics.ts'
import type { PartitionEndOffset } from './machine/commands.ts'
import type { FetchRequest, FetchRefusal } from '../../data/contracts/index.ts'
import type { FetchSessionDependencies } from '../../data/fetch/index.ts'
import type { GroupServiceRefusal } from './requests.ts'
import { leaderEpochBeforeOffset } from './fetch-positions.ts'

export const FETCH_FROM_LATEST_REQUEST: FetchRequest = {
  topics: [],
  partition: null,
  start: { kind: 'latest' },
  until: null,
  clamp: true,
}

/** The start and end offsets of a partition as consumers see them. */
export interface ConsumerOffsetBounds {
  readonly logStartOffset: number
  readonly highWatermark: number
  /** The offset of the start position, by default `latest`. `leaderEpoch` is the epoch of the preceding record. */
  readonly nextOffset: number
  readonly leaderEpoch: number | null
  /** The offset after the last consumable record. Lag is measured against it. */
  readonly visibleEnd: number
}

/** Fetches the start and end offsets of a partition from its leader. */
export async function fetchOffsetBounds(
  host: FetchSessionDependencies,
  topicId: TopicId,
  partition: number,
  start = FETCH_FROM_LATEST_REQUEST.start,
): Promise<ConsumerOffsetBounds | FetchRefusal> {
  const route = host.route(topicId)
  if (route?.has(partition) !== true) return { kind: 'loading' }
  const position = await host.positionIn(route, partition, {
    ...FETCH_FROM_LATEST_REQUEST,
    topics: [route.topic.name],
    start,
  })
  if (!('reader' in position)) return position
  const { offset: nextOffset, reader, problem } = position
  const { startOffset: logStartOffset, highWatermark, visibleEnd } = reader
  const leaderEpoch = leaderEpochBeforeOffset(reader, nextOffset)
  reader.leave()
  return problem ?? { logStartOffset, highWatermark, nextOffset, leaderEpoch, visibleEnd }
}

/**
 * Fetches the end offset of every partition of these topics that another broker leads. The result is keyed by `<topic
 * id>/<partition>`. See `JoinCommand.ends`. With `startAtMs`, it fetches the offset of every partition at that time.
 */
export async function fetchInitialOffsets(
  host: FetchSessionDependencies,
  topics: GroupTopicLookup,
  names: readonly string[],
  startAtMs?: number,
): Promise<ReadonlyMap<string, PartitionEndOffset> | GroupServiceRefusal> {
  const start = startAtMs === undefined ? undefined : ({ kind: 'time', ms: startAtMs } as const)
  const ends = new Map<string, PartitionEndOffset>()
  for (const name of names) {
    const topic = topics.topicNamed(name)
    if (topic === null) continue
    const needed = topic.partitions.filter(
      (partition) => start !== undefined || topics.endOffset(topic.id, partition) === null,
    )
    const found = await Promise.all(needed.map((partition) => fetchOffsetBounds(host, topic.id, partition, start)))
    for (const [i, end] of found.entries()) {
      if ('kind' in end) return { kind: 'unreadable', refusal: end }
      const { nextOffset, leaderEpoch } = end
      ends.set(`${topic.id}/${needed[i]}`, { nextOffset, leaderEpoch })
    }
  }
  return ends
}
