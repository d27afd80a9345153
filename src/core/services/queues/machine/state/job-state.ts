// Derives the state of a job, as users see it, from what its queue stores.

import { type DeliveryReceipt, JOB_STATES, type JobState, type UnacknowledgedState } from '../commands.ts'
import { NO_KEY_HASH } from './key-index.ts'
import type { QueueState } from './queue.ts'
import { isCancelledLease } from '../stored/unacknowledged-record.ts'

type RecordLocation = Pick<DeliveryReceipt, 'partition' | 'offset'>

export const TRACKED_STATES: Record<JobState, UnacknowledgedState> = {
  waiting: 'ready',
  'in-flight': 'leased',
  retrying: 'waiting',
  dead: 'dead',
}

/** Returns the state of a record that has one of the queue's tags. */
export function jobStateOf(
  queue: QueueState,
  { partition, offset }: RecordLocation,
  keyHash: number | null,
): JobState | 'finished' {
  const known = queue.partitions.get(partition)
  const tracked = known?.at(offset)
  if (isCancelledLease(tracked)) return 'finished'
  if (tracked !== undefined) return JOB_STATES.find((state) => TRACKED_STATES[state] === tracked.state)!
  if (known?.cancelled.has(offset) === true) return 'finished'
  if (known === undefined || offset >= (known.nextOffset ?? 0)) return 'waiting'
  if (known.evicted.has(offset)) return 'dead'
  const isDeferred = known.deferred.some((key) => key.keyHash === (keyHash ?? NO_KEY_HASH) && offset >= key.offset)
  return isDeferred ? 'waiting' : 'finished'
}

/** Whether the queue remembers the cancellation of a job. A purge is none. */
export function wasCancelled(queue: QueueState, { partition, offset }: RecordLocation): boolean {
  const known = queue.partitions.get(partition)
  return known?.cancelled.has(offset) === true || isCancelledLease(known?.at(offset))
}

/** Returns why a finished job was not acknowledged, if the queue remembers that. */
export function skipReasonOf(
  queue: QueueState,
  { partition, offset }: RecordLocation,
): 'cancelled' | 'expired' | undefined {
  if (wasCancelled(queue, { partition, offset })) return 'cancelled'
  const skip = queue.history?.skips.find(
    (one) => one.partition === partition && one.from <= offset && offset < one.until,
  )
  return skip && (skip.cause === 'purge' ? 'cancelled' : 'expired')
}
