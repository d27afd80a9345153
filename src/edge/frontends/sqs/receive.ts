// ReceiveMessage.

import { hash } from 'node:crypto'
import { limits } from '../../../core/foundation/base/index.ts'
import type { DeliveryReceipt, QueueDelivery } from '../../../core/services/queues/index.ts'
import { readRecordHeader } from '../../../core/storage/record/index.ts'
import { formatLeaseToken, formatReceipt } from '../../wire/index.ts'
import { BATCH_ENTRIES_MAX } from './batch.ts'
import { throwIfProblem, SqsError } from './errors.ts'
import { postponeDelayed } from './fifo-delay.ts'
import { digestAttributes, selectAttributes } from './message-attributes.ts'
import {
  deadLetterSourceOf,
  decodeMessage,
  type DeliveredRecord,
  formatSequenceNumber,
  type Message,
  readDelivery,
} from './message-record.ts'
import type { Parameters } from './parameters.ts'
import { attributeOf, VISIBILITY_S_MAX, WAIT_S_MAX } from './queue-attributes.ts'
import { addressOf, expectReply, isFifoName, type SqsCall, type SqsQueue } from './sqs-call.ts'
import { receiveJobs } from '../../operations/index.ts'

export async function receiveMessage(call: SqsCall, parameters: Parameters): Promise<object> {
  const queue = await call.openQueue(parameters)
  const recordsMax = parameters.integer('MaxNumberOfMessages', 1, BATCH_ENTRIES_MAX) ?? 1
  const visibilityS =
    parameters.integer('VisibilityTimeout', 0, VISIBILITY_S_MAX) ?? Number(attributeOf(queue, 'VisibilityTimeout'))
  const waitS =
    parameters.integer('WaitTimeSeconds', 0, WAIT_S_MAX) ?? Number(attributeOf(queue, 'ReceiveMessageWaitTimeSeconds'))
  const systemNames = [...parameters.strings('AttributeNames'), ...parameters.strings('MessageSystemAttributeNames')]
  const patterns = parameters.strings('MessageAttributeNames')
  if (waitS > 0 && !call.caller.permissions.isFree) throwIfProblem(call.caller.allowance?.waitingRefusal() ?? null)
  const delivery = await leaseDue(
    call,
    queue,
    recordsMax,
    Math.max(visibilityS * 1_000, limits.QUEUE_LEASE_MS_MIN),
    waitS * 1_000,
  )
  const receipts: DeliveryReceipt[] = []
  const Messages: object[] = []
  const tokens = new Map(delivery.parts.map((part) => [part.lease, formatLeaseToken(part.lease, call.caller)]))
  let bytes = 0
  for (const delivered of readDelivery(call.broker, delivery)) {
    const message = decodeMessage(call.broker, queue, delivered)
    const receipt = { partition: delivered.partition, offset: delivered.record.offset, lease: delivered.lease }
    const attributes = selectAttributes(message.attributes, patterns)
    receipts.push(receipt)
    bytes += delivered.record.payloadBytes
    Messages.push({
      MessageId: message.id,
      ReceiptHandle: formatReceipt({ ...receipt, lease: tokens.get(receipt.lease)! }),
      MD5OfBody: hash('md5', message.body),
      Body: message.body,
      Attributes: systemAttributesOf(call, queue, message, delivered, systemNames),
      MD5OfMessageAttributes: digestAttributes(attributes),
      MessageAttributes: attributes.length === 0 ? undefined : Object.fromEntries(attributes),
    })
  }
  if (Messages.length === 0) return {}
  call.broker.throughput.recordFetch('queue', queue.name, Messages.length, bytes)
  // If this fails, the messages reappear when their short lease expires.
  if (visibilityS === 0)
    await call.deps.queues.settle({ ...addressOf(queue), receipts, settlement: { kind: 'set-visibility', leaseMs: 0 } })
  return { Messages }
}

/** Leases records, and continues to wait if all of them are still delayed. */
async function leaseDue(
  call: SqsCall,
  queue: SqsQueue,
  recordsMax: number,
  leaseMs: number,
  waitMs: number,
): Promise<QueueDelivery> {
  const deadlineMs = call.broker.monotonicMs() + waitMs
  for (let leftMs = waitMs; ;) {
    const leased = await lease(call, queue, recordsMax, leaseMs, leftMs)
    const due = await postponeDelayed(call, queue, leased)
    leftMs = deadlineMs - call.broker.monotonicMs()
    if (due.parts.length > 0 || leased.parts.length === 0 || leftMs <= 0 || call.isEnded) return due
  }
}

/** Leases records. The wait ends early if the client disconnects or loses its permission. */
export async function lease(
  call: SqsCall,
  queue: SqsQueue,
  recordsMax: number,
  leaseMs: number,
  waitMs: number,
): Promise<QueueDelivery> {
  const { permit, signal, caller, share } = call
  // The request counts before it waits, so that a burst cannot pass the quota of waiting requests.
  caller.allowance?.countLongLived(1)
  const delivery = await receiveJobs(call.deps.queues, { permit, signal, share, isCounted: false }, addressOf(queue), {
    receiver: { name: call.receiverName, transport: 'sqs' },
    recordsMax,
    perKeyMax: recordsMax,
    bytesMax: limits.FETCH_BYTES_DEFAULT,
    leaseMs,
    isDone: false,
    deadlineMs: call.broker.monotonicMs() + waitMs,
  }).finally(() => caller.allowance?.countLongLived(-1))
  if (delivery.kind === 'denied') throw SqsError.of(delivery.problem)
  expectReply(delivery, 'delivery', queue)
  return delivery
}

function systemAttributesOf(
  call: SqsCall,
  queue: SqsQueue,
  { groupId, deduplicationId, trace }: Message,
  { record, attempt }: DeliveredRecord,
  names: readonly string[],
): object | undefined {
  if (names.length === 0) return undefined
  const source = deadLetterSourceOf(record)
  const earlierAttempts = Number.parseInt(readRecordHeader(record, 'naru-dead-attempts') ?? '', 10) || 0
  const all = {
    SenderId: readRecordHeader(record, 'naru-writer') ?? '000000000000',
    SentTimestamp: String(record.timestamp),
    ApproximateReceiveCount: String(attempt + earlierAttempts),
    ApproximateFirstReceiveTimestamp: String(call.broker.nowMs()),
    MessageGroupId: groupId,
    MessageDeduplicationId: deduplicationId,
    SequenceNumber: isFifoName(queue.name) ? formatSequenceNumber(record.offset) : undefined,
    AWSTraceHeader: trace,
    DeadLetterQueueSourceArn: source === null ? undefined : call.arnOf(source),
  }
  if (names.includes('All')) return all
  const selected = Object.entries(all).filter(([name, value]) => value !== undefined && names.includes(name))
  return selected.length === 0 ? undefined : Object.fromEntries(selected)
}
