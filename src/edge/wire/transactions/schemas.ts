// Request and response schemas of the transaction API.

import { z } from '@hono/zod-openapi'
import { limits } from '../../../core/foundation/base/index.ts'
import { GroupNameSchema, TransactionOffsetsOpenApiSchema } from '../groups/schemas.ts'
import { ProduceResponseSchema, ProduceRecordWithTopicSchema } from '../schemas/records.ts'
import { ResourceNameSchema } from '../schemas/text-patterns.ts'
import { PartitionNumberSchema, TopicNameSchema } from '../schemas/topics.ts'

const { TRANSACTION_MS_MIN, TRANSACTION_MS_MAX, TRANSACTION_MS_DEFAULT } = limits

export const TransactionIdSchema = z
  .string()
  .openapi({ example: '3-1007-12-8f14e45fceea167a' })
  .describe(
    'Id of the transaction, for use in paths and in `?transaction=`. The client that began the transaction needs ' +
      'it to produce and commit.',
  )
const ProducerId = z
  .int()
  .describe('Producer id of the transaction. Clients that build binary batches put it in the batch header.')
const ProducerEpoch = z
  .int()
  .describe('Producer epoch of the transaction. Clients that build binary batches put it in the batch header.')

export const BeginTransactionRequestSchema = z
  .strictObject({
    name: ResourceNameSchema.optional().describe(
      'Stable name of the producer, like the transactional id in Kafka. If an open transaction has the same name, ' +
        'the broker aborts that transaction and fences the producer that began it. Names are scoped to the API key.',
    ),
    timeoutMs: z
      .int()
      .min(TRANSACTION_MS_MIN)
      .max(TRANSACTION_MS_MAX)
      .default(TRANSACTION_MS_DEFAULT)
      .describe('The transaction is aborted if it has not ended within this many milliseconds.'),
  })
  .openapi('TransactionBegin')

export const BeginTransactionResponseSchema = z
  .object({
    transaction: TransactionIdSchema,
    producerId: ProducerId,
    producerEpoch: ProducerEpoch,
    expiresAt: z.iso.datetime().describe('Time when the transaction is aborted if it has not ended.'),
  })
  .openapi('TransactionBegun')

export type BeginTransactionView = z.output<typeof BeginTransactionResponseSchema>

export const TransactionOutcomeSchema = z
  .object({
    transaction: TransactionIdSchema,
    state: z.enum(['committed', 'aborted']).describe('Outcome of the transaction.'),
    visible: z
      .boolean()
      .describe(
        'True if the commit or abort has been applied to every partition and consumer group in the ' +
          'transaction. If false, the broker finishes applying it shortly. If an earlier transaction is still open in a partition, ' +
          'consumers cannot read the committed records there until that transaction ends.',
      ),
  })
  .openapi('TransactionEnded')

export type TransactionOutcomeView = z.output<typeof TransactionOutcomeSchema>

const TransactionState = z
  .enum(['open', 'committing', 'aborting', 'committed', 'aborted'])
  .describe(
    'State of the transaction. `committing` and `aborting` mean that the outcome is decided but has not reached ' +
      'every partition yet.',
  )

export const TransactionSchema = z
  .object({
    transaction: z
      .string()
      .describe(
        'Short id of the transaction. You can use this id to inspect or abort the transaction, but not to produce ' +
          'or commit.',
      ),
    name: z.string().nullable().describe('Name given when the transaction began. Null if it has none.'),
    state: TransactionState,
    endedBy: z
      .enum(['holder', 'successor', 'time-out', 'operator', 'broker-gone'])
      .nullable()
      .describe(
        'What ended the transaction, or null while it is open. `holder`: the client that owns it. `successor`: a ' +
          'client began a new transaction with the same name. `time-out`: it timed out. `operator`: an operator. ' +
          '`broker-gone`: the transaction belonged to an atomic produce request, and the broker that was handling ' +
          'the request became unavailable.',
      ),
    startedAt: z.iso.datetime().describe('Time when the transaction began.'),
    ageMs: z.int().describe('Time since the transaction began, in milliseconds.'),
    timeoutMs: z.int().describe('Timeout of the transaction in milliseconds.'),
    producerId: ProducerId,
    producerEpoch: ProducerEpoch,
    partitions: z
      .array(
        z.object({
          topic: TopicNameSchema,
          partitions: z.array(PartitionNumberSchema).describe('Partition numbers within the topic.'),
          withoutLeader: z
            .array(PartitionNumberSchema)
            .optional()
            .describe(
              'Partitions that have no leader. The transaction cannot complete until they have a leader again or are ' +
                'deleted.',
            ),
        }),
      )
      .describe('Partitions that the transaction writes to, by topic.'),
    groups: z.array(GroupNameSchema).describe('Consumer groups whose offsets are part of the transaction.'),
  })
  .openapi('Transaction')

export type TransactionView = z.output<typeof TransactionSchema>

export const TransactionListSchema = z
  .object({
    transactions: z.array(TransactionSchema).describe('The matching transactions, oldest first.'),
    isCut: z.boolean().describe('True if more transactions match than `limit` allows.'),
  })
  .openapi('TransactionList', { description: 'A list of transactions, oldest first.' })

export type TransactionListView = z.output<typeof TransactionListSchema>

export const AtomicProduceRequestSchema = z
  .strictObject({
    records: z.array(ProduceRecordWithTopicSchema).describe('The records to produce. Each one names its topic.'),
    offsets: TransactionOffsetsOpenApiSchema.optional().describe(
      'Consumer group offsets to commit atomically with the records.',
    ),
  })
  .openapi('TopicsBody')

export const AtomicProduceResponseSchema = z
  .object({
    count: z.int().describe('Number of records accepted.'),
    topics: z.array(ProduceResponseSchema.omit({ as: true })).describe('Result for each topic, in request order.'),
  })
  .openapi('ProducedTopics')
