// Reads the partitions that a Fetch request lists. incremental-fetch.ts adds those of a session.

import { limits } from '../../../../core/foundation/base/index.ts'
import type { TopicImage } from '../../../../core/cluster/metadata/index.ts'
import { Replica } from '../../../../core/data/replicas/index.ts'
import { Failure } from '../protocol/errors.ts'
import type { KafkaRequest, KafkaResponse } from '../protocol/frames.ts'
import type { Call } from './call.ts'
import { findLeader, findTopic, findTopicByUuid } from './leaders.ts'
import {
  failedPartition,
  type FetchedPartition,
  PartitionFetch,
  type RequestedPartition,
  type ResponseSize,
} from './partition-fetch.ts'

export const READ_UNCOMMITTED = 0
/** How long a fetch waits for memory. It then has an empty response, and the consumer fetches again. */
const MEMORY_WAIT_MS = 5_000
/** How often a fetch that waits for more records checks whether others need its memory. */
const MEMORY_CHECK_MS = 250

export async function fetchListed(request: KafkaRequest<'Fetch'>, call: Call): Promise<KafkaResponse<'Fetch'>> {
  const memory = call.session.responseMemory
  memory.release()
  const quotaBytes = call.caller.allowance?.rates.fetchBytesPerS || Infinity
  const size = {
    bytes: 0,
    bytesMax: Math.min(request.maxBytes, limits.FETCH_BYTES_MAX, quotaBytes),
    memory,
    lackingBytes: 0,
  }
  const topics = await call.map(request.topics, async ({ topic, topicId, partitions }) => {
    const found = findFetchedTopic(call, topic, topicId)
    return { topic, topicId, partitions: await call.map(partitions, (one) => open(request, call, found, one, size)) }
  })
  const all = topics.flatMap(({ partitions }) => partitions)
  const fetches = all.filter((one) => one instanceof PartitionFetch)
  const hasFailure = all.some((one) => 'errorCode' in one)
  // The response may be smaller than the client allows, so its last partitions must sometimes come first.
  const first = call.session.fetchCount++ % Math.max(1, fetches.length)
  const waitMs = hasFailure ? 0 : Math.min(request.maxWaitMs, limits.FETCH_WAIT_MS_MAX)
  await readUntil(
    call,
    [...fetches.slice(first), ...fetches.slice(0, first)],
    waitMs,
    size,
    () => fetches.reduce((sum, { markerBytes }) => sum + markerBytes, size.bytes) >= request.minBytes,
  )
  call.caller.allowance?.take('fetchBytes', size.bytes)
  const responses = await call.map(topics, async (topic) => ({
    ...topic,
    partitions: await call.map(topic.partitions, (one) => (one instanceof PartitionFetch ? one.finish() : one)),
  }))
  return { responses }
}

export function usesTopicIds({ header }: Call): boolean {
  return header.version >= 13
}

export function findFetchedTopic(call: Call, name: string, topicId: string): TopicImage | Failure {
  return usesTopicIds(call) ? findTopicByUuid(call, 'fetch', topicId) : findTopic(call, 'fetch', name)
}

function open(
  { isolationLevel }: KafkaRequest<'Fetch'>,
  call: Call,
  topic: TopicImage | Failure,
  requested: RequestedPartition,
  size: ResponseSize,
): PartitionFetch | FetchedPartition {
  const { partition, currentLeaderEpoch, fetchOffset } = requested
  if (topic instanceof Failure) return failedPartition(partition, topic)
  const leader = findLeader(call, topic, partition, currentLeaderEpoch)
  if (leader instanceof Failure) return failedPartition(partition, leader)
  if (leader instanceof Replica)
    return new PartitionFetch(call, topic, leader, requested, isolationLevel === READ_UNCOMMITTED, size)
  // Markers may have followed the last record of a removed partition, so a consumer can be past its final offset.
  const logStartOffset = leader.finalOffset
  if (fetchOffset < logStartOffset) return failedPartition(partition, new Failure('OFFSET_OUT_OF_RANGE'))
  return { partitionIndex: partition, highWatermark: fetchOffset, lastStableOffset: fetchOffset, logStartOffset }
}

/**
 * Reads until the response is large enough, a partition is full or has failed, or the time is up. A gap ends the wait
 * only as a marker, so a client that cannot pass the other forms does not fetch in a tight loop.
 */
async function readUntil(
  call: Call,
  fetches: readonly PartitionFetch[],
  waitMs: number,
  size: ResponseSize,
  isEnough: () => boolean,
): Promise<void> {
  const { broker, session } = call
  const { memory } = size
  const deadlineMs = broker.monotonicMs() + waitMs
  const waitLists = fetches.map(({ replica }) => replica.waitList)
  for (;;) {
    const wakes = countWakes(waitLists)
    await call.map(fetches, (one) => one.read())
    memory.shrink(size.bytes)
    const nowMs = broker.monotonicMs()
    const { lackingBytes } = size
    size.lackingBytes = 0
    if (lackingBytes > 0 && size.bytes === 0 && fetches.every(({ failure }) => failure === null)) {
      if (await memory.wait(lackingBytes, () => session.isClosed || broker.monotonicMs() >= nowMs + MEMORY_WAIT_MS))
        continue
      return
    }
    const isHolding = size.bytes > memory.pool.allowanceBytes
    const isDone = isEnough() || fetches.some(({ failure, isFull }) => isFull || failure !== null)
    if (isDone || lackingBytes > 0 || (isHolding && memory.pool.hasWaiters) || nowMs >= deadlineMs || session.isClosed)
      return
    const untilMs = isHolding ? Math.min(deadlineMs, nowMs + MEMORY_CHECK_MS) : deadlineMs
    if (!(await awaitWake(call, waitLists, wakes, untilMs))) return
  }
}

function countWakes(waitLists: readonly Replica['waitList'][]): number {
  return waitLists.reduce((sum, { wakeCount }) => sum + wakeCount, 0)
}

/** Waits, unless a list has been woken since they counted `wakes`. Resolves to false if the fetch must end. */
export async function awaitWake(
  { broker, session, permit }: Call,
  waitLists: readonly Replica['waitList'][],
  wakes: number,
  untilMs: number,
): Promise<boolean> {
  if (countWakes(waitLists) !== wakes) return true
  const waiting = broker.waiting.wait(waitLists, untilMs, (cancel) => (session.cancelWait = cancel))
  // The connection counts against the quota already.
  const release = permit.hold(() => session.cancelWait?.(), { isCounted: false })
  const reason = await waiting
  release()
  session.cancelWait = null
  return reason !== 'closing' && reason !== 'cancelled'
}
