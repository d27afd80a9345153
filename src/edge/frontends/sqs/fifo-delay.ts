// `DelaySeconds` of a FIFO queue. A message is appended at once, because that fixes its order, its sequence number and
// its deduplication. A receive postpones the messages that are not due, which blocks their groups and costs no attempt.

import type { DeliveryReceipt, QueueDelivery } from '../../../core/services/queues/index.ts'
import { queueRefusalToProblem } from '../../wire/index.ts'
import { SqsError } from './errors.ts'
import { readDelivery } from './message-record.ts'
import { attributeOf } from './queue-attributes.ts'
import { settle } from './settle.ts'
import { isFifoName, isSqsQueue, type MessageCounts, type SqsCall, type SqsQueue } from './sqs-call.ts'

/** Remaining delays are rounded up to a multiple of this, so that messages of one batch are postponed together. */
const DELAY_STEP_MS = 100

export function fifoDelayMsOf(queue: SqsQueue): number {
  return isFifoName(queue.name) ? Number(attributeOf(queue, 'DelaySeconds')) * 1_000 : 0
}

/** Postpones the messages of a delivery that are not due, and returns the others. */
export async function postponeDelayed(
  call: SqsCall,
  { id }: SqsQueue,
  delivery: QueueDelivery,
): Promise<QueueDelivery> {
  // The delay may have changed during a long poll.
  const queue = call.broker.image.topicById(id)
  if (!isSqsQueue(queue) || fifoDelayMsOf(queue) === 0) return delivery
  const dueUntil = call.broker.nowMs() - fifoDelayMsOf(queue)
  const early = new Map<number, DeliveryReceipt[]>()
  // A FIFO queue has one partition.
  const earlyOffsets = new Set<number>()
  for (const { partition, record, lease, appendedAt } of readDelivery(call.broker, delivery)) {
    if (appendedAt <= dueUntil) continue
    const delayMs = Math.min(Math.ceil((appendedAt - dueUntil) / DELAY_STEP_MS) * DELAY_STEP_MS, fifoDelayMsOf(queue))
    early.set(delayMs, [...(early.get(delayMs) ?? []), { partition, offset: record.offset, lease }])
    earlyOffsets.add(record.offset)
  }
  await Promise.all(
    Array.from(early, ([delayMs, receipts]) => settle(call, queue, receipts, { kind: 'postpone', delayMs })),
  )
  const parts = delivery.parts.map((part) => ({
    ...part,
    attempts: new Map([...part.attempts].filter(([offset]) => !earlyOffsets.has(offset))),
  }))
  return { ...delivery, parts: parts.filter(({ attempts }) => attempts.size > 0) }
}

/** Counts the messages that are not due, and removes them from the other counts. */
export async function separateDelayed(
  call: SqsCall,
  queue: SqsQueue,
  { visible, inFlight, waiting }: MessageCounts,
): Promise<{ visible: number; inFlight: number; delayed: number }> {
  const delayMs = fifoDelayMsOf(queue)
  if (delayMs === 0) return { visible, inFlight, delayed: 0 }
  const recent = await call.retry(true, () => countAppendedSince(call, queue, call.broker.nowMs() - delayMs))
  // Some of the recent messages may have been purged.
  const delayed = Math.min(recent, visible + waiting)
  return { visible: visible + waiting - delayed, inFlight: inFlight - waiting, delayed }
}

async function countAppendedSince({ broker }: SqsCall, { name }: SqsQueue, ms: number): Promise<number> {
  const session = await broker.openFetch({
    topics: [name],
    partition: null,
    start: { kind: 'time', ms },
    until: null,
    clamp: true,
  })
  if ('kind' in session) throw SqsError.of(queueRefusalToProblem({ kind: 'unreadable', refusal: session }, name))
  const count = session.positions.reduce((sum, { reader, offset }) => sum + Math.max(0, reader.visibleEnd - offset), 0)
  session.close()
  return count
}
