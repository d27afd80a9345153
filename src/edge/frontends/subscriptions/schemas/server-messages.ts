// Schemas of the messages that the broker sends on WebSockets and event streams. They are used only for the generated
// API documents and in tests. edge/frontends/subscriptions builds the actual messages as text, so that records can be inserted without
// being parsed.

import { z } from '@hono/zod-openapi'
import {
  ProblemSchema,
  DelayedRecordSchema,
  PartitionResultSchema,
  FetchedRecordSchema,
  offsetResetFields,
  SearchTruncated,
  TopicIdsSchema,
  TopicNameSchema,
  deduplicationFields,
  ReceivedRecordSchema,
  QueueReceiveResponseSchema,
} from '../../../wire/index.ts'

const Offset = z.int().min(0)
const Cursor = z.string().describe('Current position of the subscription. Store it to resume after a disconnect.')
const Sub = z
  .string()
  .describe('Id of the subscription: the `id` of the `subscribe` or `receive` message that opened it.')
const Milliseconds = z.int().min(0)
const Generation = z
  .int()
  .min(0)
  .describe(
    'Generation number of the group member. It changes whenever the partition assignment of the member ' + 'changes.',
  )

const partitionFields = {
  topic: TopicNameSchema,
  partition: z.int().min(0).describe('Partition number, starting at 0.'),
}

const CaughtUp = z.boolean().describe('True if the subscription has reached the high watermark of every partition.')

const position = { cursor: Cursor, caughtUp: CaughtUp.optional() }

const records = {
  topic: TopicNameSchema,
  records: z.array(FetchedRecordSchema).min(1).describe('The records, in offset order within each partition.'),
  cursor: Cursor,
  caughtUp: CaughtUp,
}

const reset = { ...offsetResetFields, cursor: Cursor }

const drain = {
  afterMs: Milliseconds.describe(
    'The broker closes the connection within this many milliseconds. The client can reconnect immediately.',
  ),
}

export const ServerMessageSchema = z
  .discriminatedUnion('op', [
    z.strictObject({
      op: z.literal('welcome'),
      broker: z.int().describe('Node id of the broker.'),
      frameBytesMax: z
        .int()
        .describe(
          'Maximum size of a frame in bytes, in either direction. Only the delivery of a large queue record can exceed it.',
        ),
      heartbeatMs: Milliseconds.describe(
        'The broker sends a message for each open subscription at least this often, in milliseconds.',
      ),
      expiresAt: z
        .int()
        .optional()
        .describe(
          'Expiry time of the API key or token, in Unix milliseconds. The broker closes the connection at that ' +
            'time unless the client has sent a `hello` message with a new key or token.',
        ),
    }),
    z.strictObject({
      op: z.literal('subscribed'),
      id: z.string().describe('The `id` of the client message that this message responds to.'),
      cursor: Cursor.optional().describe(
        'Start position of the subscription. A consumer group member receives its start positions in the ' +
          '`assigned` message instead.',
      ),
      caughtUp: position.caughtUp,
      searchTruncated: SearchTruncated,
      servedBy: z
        .array(z.int())
        .optional()
        .describe(
          'Ids of the brokers that the subscription reads from. Present if the `subscribe` message set `replica` ' +
            'to `nearest`.',
        ),
      generation: Generation.optional().describe('Generation of the member. Present for group subscriptions.'),
    }),
    z.strictObject({ op: z.literal('records'), sub: Sub, ...records }),
    z.strictObject({ op: z.literal('position'), sub: Sub, ...position }),
    z.strictObject({
      op: z.literal('assigned'),
      sub: Sub,
      partitions: z
        .array(z.strictObject({ ...partitionFields, nextOffset: Offset.describe('Offset at which reading starts.') }))
        .min(1)
        .describe('The newly assigned partitions.'),
      generation: Generation,
      topicIds: TopicIdsSchema,
    }),
    z.strictObject({
      op: z.literal('revoked'),
      sub: Sub,
      partitions: z.array(z.strictObject(partitionFields)).min(1).describe('The revoked partitions.'),
      generation: Generation,
      revocation: z.int().min(1).describe('Number of this revocation in the subscription. Send it with `release`.'),
    }),
    z.strictObject({
      op: z.literal('produced'),
      id: z.string().describe('The `id` of the client message that this message responds to.'),
      topic: TopicNameSchema,
      count: z.int().describe('Number of records accepted.'),
      created: z.literal(true).optional().describe('Present if the `produce` request created the topic.'),
      ...deduplicationFields,
      replayed: z
        .literal(true)
        .optional()
        .describe(
          'Present if the request repeated the `idempotencyKey` of an earlier request. The response then ' +
            'contains the result of that earlier request.',
        ),
      partitions: z
        .array(PartitionResultSchema)
        .optional()
        .describe('Offsets assigned in each partition. Omitted with `acks=0`.'),
      scheduled: z
        .array(DelayedRecordSchema)
        .optional()
        .describe('Id and delivery time of each delayed record, in request order.'),
      cursor: Cursor.optional(),
    }),
    z.strictObject({
      op: z.literal('delivery'),
      sub: Sub,
      records: z.array(ReceivedRecordSchema).describe('The leased records. An empty list is a keep-alive.'),
      full: QueueReceiveResponseSchema.shape.full,
    }),
    z.strictObject({
      op: z.literal('values'),
      id: z.string().describe('The `id` of the client message that this message responds to.'),
      entries: z
        .array(
          z.strictObject({
            index: Offset.describe('Position of the key in `keys`.'),
            etag: z.string().optional().describe('The ETag of the value, in double quotes.'),
            partition: Offset.optional().describe('Partition of the record.'),
            offset: Offset.optional().describe('Offset of the record.'),
            json: z.string().optional().describe('The text of a JSON value.'),
            base64: z.string().optional().describe('The bytes of any other value, or of one with its own media type.'),
            contentType: z.string().optional().describe('The media type of `base64`.'),
            problem: ProblemSchema.optional(),
          }),
        )
        .describe('One entry for each key, in any order. A key without a value has only `index`.'),
    }),
    z.strictObject({
      op: z.literal('ok'),
      warnings: z
        .array(z.string())
        .optional()
        .describe('Present if retention may delete a job before its next attempt.'),
      id: z.string().describe('The `id` of the client message that this message responds to.'),
    }),
    z.strictObject({
      op: z.literal('error'),
      id: z.string().optional().describe('The `id` of the client message that this message responds to.'),
      sub: Sub.optional().describe(
        'Id of the affected subscription. If the error code is `record-too-large`, the subscription is paused at ' +
          'the oversized record. After any other error, the subscription has ended.',
      ),
      problem: ProblemSchema,
    }),
    z.strictObject({ op: z.literal('state-complete'), sub: Sub, cursor: Cursor }),
    z.strictObject({ op: z.literal('reset'), sub: Sub, ...reset }),
    z.strictObject({ op: z.literal('drain'), ...drain }),
    z.strictObject({
      op: z.literal('pong'),
      id: z.string().describe('The `id` of the client message that this message responds to.'),
    }),
  ])
  .openapi('ServerMessage')

function eventType<Name extends string>(name: Name): z.ZodLiteral<Name> {
  return z
    .literal(name)
    .describe('Type of the event. It equals the name in the `event:` line of the server-sent event.')
}

export const ServerSentEventSchema = z
  .discriminatedUnion('type', [
    z.strictObject({ type: eventType('position'), ...position, searchTruncated: SearchTruncated }),
    z.strictObject({ type: eventType('records'), ...records }),
    z.strictObject({ type: eventType('state-complete'), cursor: Cursor }),
    z.strictObject({ type: eventType('reset'), ...reset }),
    z.strictObject({ type: eventType('problem'), problem: ProblemSchema }),
    z.strictObject({ type: eventType('drain'), ...drain }),
  ])
  .openapi('Event', { description: 'The data of a server-sent event. `type` is also the event name.' })
