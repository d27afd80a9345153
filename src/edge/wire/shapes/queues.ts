// Queues as clients see them: what they send, and how a queue and its records are told.

import { z } from '@hono/zod-openapi'
import { limits } from '../../../core/base/index.ts'
import type { DescribedQueue } from '../../../core/broker/index.ts'
import type { HeldState } from '../../../core/queue/index.ts'
import { RECEIPT } from '../receipt.ts'
import { RecordShape } from './records.ts'
import { NameText, StartText } from './text-patterns.ts'
import { PartitionNumber, TopicName } from './topics.ts'

const Offset = z.int().min(0).max(Number.MAX_SAFE_INTEGER)
const Count = z.int().min(0)
const QueueName = NameText.openapi({ example: 'mail' })
const Attempt = z.int().min(1).describe('1 for the first delivery.')
export const ReceiptText = z
  .string()
  .regex(RECEIPT, 'is not a valid receipt')
  .describe('What a record is acknowledged by: as an answer of receive told it.')
  .openapi({ example: '0.17.k3w5ybqnuxz2m7ha' })
const Delay = z.int().min(0).max(limits.QUEUE_DELAY_MS_MAX)
const Lease = z.int().min(limits.QUEUE_LEASE_MS_MIN).max(limits.QUEUE_LEASE_MS_MAX)

export const HELD_STATES = ['ready', 'leased', 'waiting', 'dead'] as const satisfies readonly HeldState[]

// --- what clients send ---------------------------------------------------------------------------------------------------

const settings = {
  tags: z
    .array(z.string().min(1).max(limits.TAG_BYTES_MAX))
    .max(limits.QUEUE_TAGS_MAX)
    .optional()
    .describe('Only records with one of these; none: all.'),
  leaseMs: Lease.optional().describe('How long a receiver has for a record, where it does not say.'),
  attemptsMax: z
    .int()
    .min(0)
    .max(limits.QUEUE_ATTEMPTS_MAX)
    .optional()
    .describe('A record whose delivery fails this many times is dead; 0: it is tried for ever.'),
  backoffMs: z
    .array(Delay)
    .max(limits.QUEUE_BACKOFFS_MAX)
    .optional()
    .describe('How long a record waits after its first failed delivery, its second, and so on; the last one goes on.'),
  order: z
    .enum(['none', 'key'])
    .optional()
    .describe('key: one record of a key at a time, the next when it is done or dead. Not changed later.'),
  deleteDone: z
    .boolean()
    .optional()
    .describe(
      'The topic is trimmed below what all its queues have done and all groups have read. For all of its queues, or none.',
    ),
  deadLetter: TopicName.nullable()
    .optional()
    .describe(
      'The topic that gets a copy of each dead record, which is not compacted; null: none does. Unless given, {topic}.{queue}.dead.',
    ),
  deadLetterExpired: z
    .boolean()
    .optional()
    .describe('A record whose ttl is over before it is done is dead; otherwise the queue passes over it.'),
}

export const QueuePut = z.strictObject({ from: z.string().optional(), ...settings })

export const QueuePutShape = z
  .strictObject({
    from: StartText.optional().describe('Where a new queue begins: earliest unless given. Not changed later.'),
    ...settings,
  })
  .openapi('QueuePut', { description: 'What is not given stays as it is, or as it is by default.' })

const receipts = z.array(ReceiptText).min(1).max(limits.QUEUE_RECORDS_MAX)

export const QueueAck = z.strictObject({ receipts }).openapi('QueueAck')
export const QueueNack = z
  .strictObject({
    receipts,
    delayMs: Delay.optional().describe('How long they wait; by the back-off of the queue unless given.'),
    dead: z.boolean().optional().describe('Do not try again.'),
    reason: z.string().max(limits.QUEUE_REASON_CHARS_MAX).optional().describe('Kept with the record until it is done.'),
  })
  .openapi('QueueNack')
export const QueueExtend = z
  .strictObject({ receipts, leaseMs: Lease.describe('The lease begins anew, and is this long.') })
  .openapi('QueueExtend')

const redrive = {
  limit: z.int().min(1).max(Number.MAX_SAFE_INTEGER).optional().describe('How many at most; all unless given.'),
}

export const QueueRedrive = z.strictObject({ from: z.string().optional(), until: z.string().optional(), ...redrive })

export const QueueRedriveShape = z
  .strictObject({
    from: StartText.optional().describe('Only records that were appended from there on.'),
    until: StartText.optional().describe('Only records that were appended before.'),
    ...redrive,
  })
  .openapi('QueueRedrive')

/** What a receiver says over a socket. `id`: as all operations have it. */
export function queueOps<Id extends z.ZodType<string>>(id: Id) {
  const settling = { id, sub: id }
  return {
    receive: z.strictObject({
      ...{ op: z.literal('receive'), id, topic: TopicName, queue: QueueName },
      credit: z.int().min(1).max(limits.QUEUE_RECORDS_MAX).default(1).describe('Records in hand at most.'),
      leaseMs: z.int().min(limits.QUEUE_LEASE_MS_MIN).max(limits.QUEUE_LEASE_MS_MAX).optional(),
    }),
    ack: z.strictObject({ op: z.literal('ack'), ...settling, ...QueueAck.shape }),
    nack: z.strictObject({ op: z.literal('nack'), ...settling, ...QueueNack.shape }),
    extend: z.strictObject({ op: z.literal('extend'), ...settling, ...QueueExtend.shape }),
  }
}

// --- what they are told --------------------------------------------------------------------------------------------------

const counts = {
  backlog: Count.nullable().describe('Offsets that were never handed out; null: a leader does not answer at present.'),
  ready: Count.describe('Tried before, and to be handed out again now.'),
  leased: Count.describe('In the hands of receivers.'),
  waiting: Count.describe('To be handed out again later.'),
  dead: Count.describe('Given up, until they are redriven or discarded.'),
}

export const QueueShape = z
  .object({
    topic: TopicName,
    queue: QueueName,
    tags: z.array(z.string()),
    leaseMs: z.int(),
    attemptsMax: z.int(),
    backoffMs: z.array(z.int()),
    order: z.enum(['none', 'key']),
    deleteDone: z.boolean(),
    deadLetterExpired: z.boolean(),
    deadLetter: TopicName.nullable().optional().describe('Missing where you may not describe that topic.'),
    createdAt: z.string().describe('RFC 3339.'),
    oldestAt: z
      .string()
      .nullable()
      .describe('When the oldest record was appended that is neither done nor dead, as RFC 3339; null: there is none.'),
    ...counts,
    partitions: z.array(
      z.object({
        partition: PartitionNumber,
        nextOffset: Offset.describe('The first record that was never handed out.'),
        firstHeld: Offset.nullable().describe('The lowest record that was handed out and is not done.'),
        isFull: z.boolean().describe('As many records are held as may be: nothing new is handed out.'),
        ...counts,
      }),
    ),
  })
  .openapi('Queue')

export const QueueListShape = z.object({ queues: z.array(QueueShape) }).openapi('QueueList')
export type QueueView = z.output<typeof QueueShape>

export const ReceivedRecordShape = RecordShape.extend({
  receipt: ReceiptText.optional().describe('Missing with ack=now.'),
  attempt: Attempt,
  leasedUntil: z.int().optional().describe('Milliseconds since 1970 UTC: acknowledge or extend before.'),
})

export const ReceivedShape = z
  .object({
    records: z.array(ReceivedRecordShape),
    ready: Count.describe('What others could get now, counted in offsets where it was never handed out.'),
    waiting: Count.describe('Records that wait for their next attempt.'),
    full: z
      .array(PartitionNumber)
      .optional()
      .describe('Partitions that hand out nothing new, because as many of their records are held as may be.'),
  })
  .openapi('Received')

export const HeldRecordsShape = z
  .object({
    records: z.array(
      RecordShape.extend({
        state: z.enum(HELD_STATES),
        attempts: z.int().min(0),
        until: z
          .int()
          .optional()
          .describe('Milliseconds since 1970 UTC: when its lease ends, or its wait for the next attempt.'),
        reason: z.string().optional().describe('Why the latest delivery failed.'),
      }),
    ),
  })
  .openapi('HeldRecords')

export const SettledShape = z.object({ count: Count.describe('Records.') }).openapi('Settled')
export const QueueDeletedShape = z.object({ topic: TopicName, queue: QueueName }).openapi('QueueDeleted')

/** `isSeen`: whether the caller may know of another topic. */
export function queueView(described: DescribedQueue, topic: string, isSeen: (topic: string) => boolean): QueueView {
  const { queue, settings: given, places } = described
  const createdAt = new Date(described.createdAt).toISOString()
  const oldestAt = described.oldestAt === null ? null : new Date(described.oldestAt).toISOString()
  const partitions = places.map(({ partition, nextOffset, firstHeld, backlog, held }) => {
    const { ready, leased, waiting, dead } = held
    const isFull = ready + leased + waiting + dead >= limits.QUEUE_HELD_MAX
    return { partition, nextOffset, firstHeld, isFull, backlog, ready, leased, waiting, dead }
  })
  const sums = { backlog: 0 as number | null, ready: 0, leased: 0, waiting: 0, dead: 0 }
  for (const { backlog, ready, leased, waiting, dead } of partitions) {
    sums.backlog = sums.backlog === null || backlog === null ? null : sums.backlog + backlog
    sums.ready += ready
    sums.leased += leased
    sums.waiting += waiting
    sums.dead += dead
  }
  const { tags, backoffMs, deadLetter, ...rest } = given
  const isShown = deadLetter === null || isSeen(deadLetter)
  const about = { tags: [...tags], backoffMs: [...backoffMs], ...rest, ...(isShown && { deadLetter }) }
  return { topic, queue, ...about, createdAt, oldestAt, ...sums, partitions }
}
