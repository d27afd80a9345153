// Answers what a queue has stored about its latest redrives.

import type { DeliveryReceipt } from '../commands.ts'
import type { QueueState } from './queue.ts'

type RecordLocation = Pick<DeliveryReceipt, 'partition' | 'offset'>

/** Returns the time from which the deadline of a redriven final job counts. */
export function redrivenAtOf({ totals }: QueueState, { partition, offset }: RecordLocation): number | undefined {
  return totals?.redrivenFinals?.findLast(
    (span) => span.partition === partition && span.from <= offset && offset < span.until,
  )?.at
}

/** Returns the redriven jobs whose failure and progress may still be stored. They must not be delivered. */
export function listStaleFailures({ totals }: QueueState): RecordLocation[] {
  return (totals?.staleFailures ?? []).flatMap(({ partition, offsets }) =>
    offsets.map((offset) => ({ partition, offset })),
  )
}
