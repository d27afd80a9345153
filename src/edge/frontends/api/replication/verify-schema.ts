// Request and response of the operation that verifies the replicas of a partition.

import { z } from '@hono/zod-openapi'

export const VerifyTopicRequestSchema = z
  .strictObject({
    partition: z.int().min(0).max(65_535).describe('The partition to verify.'),
    from: z
      .int()
      .min(0)
      .max(Number.MAX_SAFE_INTEGER)
      .optional()
      .describe(
        'Offset at which to start: the `nextOffset` of the previous response. Defaults to the start of the log.',
      ),
  })
  .openapi('VerifyTopicRequest', { example: { partition: 0 } })

export const TopicVerificationSchema = z
  .object({
    topic: z.string().describe('Name of the topic.'),
    partition: z.int().describe('Number of the partition.'),
    replicas: z
      .array(
        z.object({
          broker: z.int().describe('Id of the broker that hosts the replica.'),
          state: z
            .enum(['ok', 'corrupt', 'rebuilding', 'unavailable'])
            .describe(
              '`ok`: no corruption is known. `corrupt`: corruption remains after the repair attempt. `rebuilding`: the ' +
                'replica is being copied from the leader. `unavailable`: the broker did not respond.',
            ),
          bytes: z.int().describe('Bytes verified by this request.'),
          repaired: z.int().describe('Number of corrupt ranges repaired during this request.'),
          corrupt: z
            .array(
              z.object({
                offset: z.int().describe('First unreadable offset.'),
                nextReadableOffset: z.int().describe('First readable offset after the corrupt range.'),
              }),
            )
            .describe('The first 20 ranges that are still corrupt, anywhere in the replica.'),
        }),
      )
      .describe('The result for each assigned replica.'),
    nextOffset: z
      .int()
      .nullable()
      .describe('Pass this as `from` in the next request. Null if verification is complete.'),
  })
  .openapi('TopicVerification', {
    example: {
      topic: 'orders',
      partition: 0,
      replicas: [{ broker: 1, state: 'ok', bytes: 342_900, repaired: 1, corrupt: [] }],
      nextOffset: null,
    },
  })

export type TopicVerificationView = z.infer<typeof TopicVerificationSchema>
