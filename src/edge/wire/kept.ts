// Formats the result of a produce request for HTTP and WebSocket responses: the offsets per partition and the cursor
// after them. Partial failures include the same fields, so that the client can resume.

import type { TopicId } from '../../core/base/index.ts'
import type { Broker } from '../../core/broker/index.ts'
import type { PartitionResult } from '../../core/contracts/index.ts'
import type { ProduceOutcome } from '../../core/produce/index.ts'
import { writeCursor } from './cursor.ts'
import type { Outcome, Problem } from './problems/problem.ts'

/** Returns the `partitions` and `cursor` fields of a produce response as JSON text. */
export function keptMembers(broker: Broker, { topic, partitions }: ProduceOutcome): string {
  if (partitions.length === 1) return membersOfOne(broker, topic.id, partitions[0])
  let results = ''
  for (const result of partitions) results += results === '' ? partitionText(result) : `,${partitionText(result)}`
  return `"partitions":[${results}],"cursor":"${cursorBehind(broker, topic.id, partitions)}"`
}

/**
 * Fast path for the common single-partition result. It formats the offset only once if the base and last offsets are
 * equal.
 */
function membersOfOne(broker: Broker, topicId: TopicId, result: PartitionResult): string {
  const { partition, baseOffset, lastOffset, count, appendedAt } = result
  const epoch = broker.route(topicId)?.leaderEpoch(partition)
  const base = String(baseOffset)
  const last = lastOffset === baseOffset ? base : String(lastOffset)
  const behind = epoch === undefined ? lastOffset + 1 : `${lastOffset + 1}.${epoch}`
  const where = `"partition":${partition},"baseOffset":${base},"lastOffset":${last},"count":${count},"appendedAt":${appendedAt}`
  return `"partitions":[{${where}}],"cursor":"${topicId}_${partition}.${behind}"`
}

function partitionText(result: PartitionResult): string {
  const { partition, baseOffset, lastOffset, count, appendedAt } = result
  return `{"partition":${partition},"baseOffset":${baseOffset},"lastOffset":${lastOffset},"count":${count},"appendedAt":${appendedAt}}`
}

/**
 * Returns the cursor after the last stored record of each written partition. If nothing was stored, returns the start
 * of the topic.
 */
function cursorBehind(broker: Broker, topicId: TopicId, partitions: readonly PartitionResult[]): string {
  const route = broker.route(topicId)
  if (partitions.length === 0) return `${topicId}_0.${route?.replica(0)?.startOffset ?? 0}`
  return writeCursor(
    partitions.map(({ partition, lastOffset }) => ({
      topicId,
      partition,
      offset: lastOffset + 1,
      epoch: route?.leaderEpoch(partition) ?? null,
    })),
  )
}

export interface NotAccepted {
  /**
   * The index in the body of the first record that was not stored. `line` is its line number in a line-oriented body.
   */
  record: number | null
  line: number | null
}

/**
 * Adds the records stored before a failure to its problem. `kept` counts only records stored by this request, so
 * duplicates from an earlier attempt do not make the outcome partial.
 */
export function partialProblem(
  broker: Broker,
  problem: Problem,
  outcome: ProduceOutcome | null,
  kept: number,
  first: NotAccepted,
): Problem {
  const place = {
    ...(first.record === null ? null : { firstUnacceptedRecord: first.record }),
    ...(first.line === null ? null : { firstUnacceptedLine: first.line }),
  }
  if (outcome === null || kept === 0) return problem.with(outcome === null ? {} : place)
  const { topic, partitions } = outcome
  const told: Outcome = problem.outcome === 'unknown' ? 'unknown' : 'partial'
  const cursor = cursorBehind(broker, topic.id, partitions)
  return problem.with({ topic: topic.name, accepted: kept, ...place, partitions, cursor }, told)
}
