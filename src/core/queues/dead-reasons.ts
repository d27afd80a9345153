// Groups the dead records of a queue by the reason of their last failure. The empty string stands for no reason. Each
// function yields to the event loop between partitions.

import type { QueueState } from './machine/queue.ts'
import type { UnacknowledgedOffsetRange } from './machine/records.ts'

/** Maximum number of different reasons that are counted. Reasons that contain an id can all be different. */
const REASONS_MAX = 20_000

export interface DeadReasonCounts {
  /** The most frequent reasons, most frequent first. */
  readonly reasons: readonly { readonly reason: string; readonly count: number }[]
  /** Number of dead records with any other reason. */
  readonly otherCount: number
}

export async function countDeadReasons(
  queue: QueueState,
  limit: number,
  yieldToEventLoop: () => Promise<void>,
): Promise<DeadReasonCounts> {
  const counts = new Map<string, number>()
  let otherCount = 0
  await visitDeadRuns(queue, yieldToEventLoop, (_, { reason, count }) => {
    const known = counts.get(reason ?? '')
    if (known !== undefined || counts.size < REASONS_MAX) counts.set(reason ?? '', (known ?? 0) + count)
    otherCount += count
  })
  const reasons = Array.from(counts, ([reason, count]) => ({ reason, count }))
    .sort((a, b) => b.count - a.count)
    .slice(0, limit)
  for (const { count } of reasons) otherCount -= count
  return { reasons, otherCount }
}

/** Returns the offsets of the dead records with this reason, by partition. If `among` is given, only those offsets. */
export async function findDeadWithReason(
  queue: QueueState,
  reason: string,
  among: ReadonlyMap<number, ReadonlySet<number>> | undefined,
  yieldToEventLoop: () => Promise<void>,
): Promise<Map<number, Set<number>>> {
  const found = new Map<number, Set<number>>()
  await visitDeadRuns(queue, yieldToEventLoop, (partition, run) => {
    if ((run.reason ?? '') !== reason) return
    const offsets = found.get(partition) ?? new Set<number>()
    found.set(partition, offsets)
    for (let offset = run.offset; offset < run.offset + run.count; offset++)
      if (among === undefined || among.get(partition)?.has(offset) === true) offsets.add(offset)
  })
  return found
}

async function visitDeadRuns(
  queue: QueueState,
  yieldToEventLoop: () => Promise<void>,
  visit: (partition: number, run: UnacknowledgedOffsetRange) => void,
): Promise<void> {
  for (const at of [...queue.partitions.values()].sort((a, b) => a.partition - b.partition)) {
    if (at.unacknowledgedCounts.dead === 0) continue
    for (const { runs } of at.ascending()) for (const run of runs) if (run.state === 'dead') visit(at.partition, run)
    await yieldToEventLoop()
  }
}
