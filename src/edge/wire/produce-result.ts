// Formats the result of a produce request for HTTP and WebSocket responses: the offsets per partition and the cursor
// after them. Partial failures include the same fields, so that the client can resume.

import { type TopicId, writeCursor } from '../../core/foundation/base/index.ts'
import type { Broker } from '../../core/broker/index.ts'
import type { PartitionProduceResult } from '../../core/data/contracts/index.ts'
import type { ProduceOutcome } from '../../core/data/produce/index.ts'
import type { RequestOutcome, Problem } from './problems/problem.ts'

/** Returns the fields of a produce response that say where the records are, as JSON text. */
export function formatProduceResultJsonFields(
  broker: Pick<Broker, 'route' | 'image'>,
  outcome: ProduceOutcome,
): string {
  let fields = partitionFields(broker, outcome)
  if (outcome.routing !== undefined) fields += `,"routing":"${outcome.routing}"`
  if (outcome.placement !== undefined) return `${fields},"placement":${JSON.stringify(outcome.placement)}`
  return outcome.deduplicated === undefined ? fields : `${fields},${JSON.stringify(outcome.deduplicated).slice(1, -1)}`
}

function partitionFields(broker: Pick<Broker, 'route' | 'image'>, { topic, partitions }: ProduceOutcome): string {
  if (partitions.length === 1) return singlePartitionFields(broker, topic.id, partitions[0])
  let results = ''
  for (const result of partitions) results += results === '' ? partitionText(result) : `,${partitionText(result)}`
  return `"partitions":[${results}],"cursor":"${cursorAfter(broker, topic.id, partitions)}"`
}

/**
 * Fast path for the common single-partition result. It formats the offset only once if the base and last offsets are
 * equal.
 */
function singlePartitionFields(
  broker: Pick<Broker, 'route' | 'image'>,
  topicId: TopicId,
  result: PartitionProduceResult,
): string {
  const { partition, baseOffset, lastOffset, count, appendedAt } = result
  const epoch = broker.route(topicId)?.leaderEpoch(partition)
  const base = String(baseOffset)
  const last = lastOffset === baseOffset ? base : String(lastOffset)
  const next = epoch === undefined ? lastOffset + 1 : `${lastOffset + 1}.${epoch}`
  const where = `"partition":${partition},"baseOffset":${base},"lastOffset":${last},"count":${count},"appendedAt":${appendedAt}`
  return `"partitions":[{${where}}],"cursor":"${topicId}_${partition}.${next}"`
}

function partitionText(result: PartitionProduceResult): string {
  const { partition, baseOffset, lastOffset, count, appendedAt } = result
  return `{"partition":${partition},"baseOffset":${baseOffset},"lastOffset":${lastOffset},"count":${count},"appendedAt":${appendedAt}}`
}

/**
 * Returns a cursor that points past the last stored record in each partition that the request wrote to. If nothing was
 * stored, returns the start of the topic.
 */
function cursorAfter(
  broker: Pick<Broker, 'route' | 'image'>,
  topicId: TopicId,
  partitions: readonly PartitionProduceResult[],
): string {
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

export interface FirstUnacceptedRecord {
  /**
   * The index in the body of the first record that was not stored. `line` is its line number in a line-oriented body.
   */
  record: number | null
  line: number | null
}

/**
 * Extends the error response of a produce request with the records that were stored before the failure. `storedCount`
 * counts only the records that this request stored. Duplicates from an earlier attempt therefore do not make the
 * outcome `partial`.
 */
export function partialProduceProblem(
  broker: Pick<Broker, 'route' | 'image'>,
  problem: Problem,
  outcome: ProduceOutcome | null,
  storedCount: number,
  first: FirstUnacceptedRecord,
): Problem {
  const position = {
    ...(first.record === null ? null : { firstUnacceptedRecord: first.record }),
    ...(first.line === null ? null : { firstUnacceptedLine: first.line }),
  }
  // The client completes the listed records, and sends the others again with this routing.
  if (outcome?.routing !== undefined && (problem.code === 'no-leader' || problem.code === 'topic-resizing'))
    problem = problem.with({ routing: outcome.routing, records: outcome.deduplicated?.records ?? [] })
  if (outcome?.hasUncounted === true) problem = problem.with({}, 'unknown')
  if (outcome === null || storedCount === 0) return problem.with(outcome === null ? {} : position)
  const { topic, partitions } = outcome
  const reportedOutcome: RequestOutcome = problem.outcome === 'unknown' ? 'unknown' : 'partial'
  const cursor = cursorAfter(broker, topic.id, partitions)
  return problem.with({ topic: topic.name, accepted: storedCount, ...position, partitions, cursor }, reportedOutcome)
}
