// Measures how long jobs wait and run, and records their completions in the attempt history.

import { appendedAtOf, lastOffsetOf } from '../../../storage/record/index.ts'
import type { Clock } from '../../../foundation/ports/index.ts'
import type { CompletedRun } from '../machine/commands.ts'
import type { QueueState } from '../machine/state/queue.ts'
import type { ReceiverTracker } from '../receiver-tracker.ts'
import type { LeasedPartitionRecords } from '../requests.ts'
import type { FailureRecordingContext } from './failed-deliveries.ts'

/** Observes the wait of each job until its first delivery. */
export function observeWaits(clock: Clock, { waits }: ReceiverTracker, parts: readonly LeasedPartitionRecords[]): void {
  const now = clock.now()
  let sumMs = 0
  let count = 0
  for (const { attempts, batches, returned } of parts) {
    let index = 0
    let lastOffset = -1
    let waitMs = 0
    attempts.forEach((attempt, offset) => {
      for (; lastOffset < offset && index < batches.length; index++) {
        lastOffset = lastOffsetOf(batches[index], 0)
        waitMs = now - appendedAtOf(batches[index], 0)
      }
      if (attempt > 1 || returned?.has(offset) === true) return
      sumMs += waitMs
      count++
    })
  }
  if (count > 0) waits.observe(sumMs / count, count, clock.monotonic())
}

/** Call it once the acknowledgements are committed. They were submitted at the monotonic time `submittedAtMs`. */
export function recordCompletions(
  { attempts, clock }: FailureRecordingContext,
  queue: QueueState,
  receivers: ReceiverTracker,
  runs: readonly CompletedRun[],
  submittedAtMs: number,
): void {
  const owner = { topicId: queue.name.topicId, name: queue.name.queue, createdAt: queue.record!.createdAt }
  const endOf = (run: CompletedRun): number => receivers.finishedAtMs(run) ?? submittedAtMs
  for (const run of runs) receivers.completed(run.lease, run.count, endOf(run))
  const record = (kind: 'completions' | 'recoveries', own: readonly CompletedRun[]): void =>
    attempts.record(
      kind,
      owner,
      (index) => {
        const { partition, offset, count, lease, attempt } = own[index]
        const leasedAtMs = receivers.leasedAtMs(lease)
        const endMs = endOf(own[index])
        return {
          at: Math.round(clock.now() - clock.monotonic() + endMs),
          outcome: 'delivered',
          partition,
          offset,
          count,
          attempt,
          isUncounted: receivers.hasReturned(own[index]) || undefined,
          lossEpoch: queue.partitions.get(partition)?.lossEpoch || undefined,
          durationMs: leasedAtMs === null ? undefined : Math.max(0, Math.round(endMs - leasedAtMs)),
          receiver: receivers.holderOf(lease)?.name,
        }
      },
      own.length,
    )
  if (!runs.some(isRetried)) return record('completions', runs)
  for (const [kind, own] of Map.groupBy(runs, (run) => (isRetried(run) ? 'recoveries' : 'completions')))
    record(kind, own)
}

function isRetried({ attempt }: CompletedRun): boolean {
  return attempt > 1
}
