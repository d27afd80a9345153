// Request and response schemas of a queue's attempt history and of manual push requests.

import { z } from '@hono/zod-openapi'
import { ATTEMPT_OUTCOMES, PUSH_TRIGGERS } from '../../../../core/services/attempts/index.ts'
import { limits } from '../../../../core/foundation/base/index.ts'
import { PartitionNumberSchema } from '../../../wire/index.ts'

export const AttemptOffsetSchema = z.int().min(0).max(Number.MAX_SAFE_INTEGER)

export const AttemptSchema = z
  .object({
    at: z.string().describe('Time when the attempt ended, in RFC 3339 format.'),
    partition: z.int().min(0).nullable().describe('Partition of the record. Null for a test event.'),
    offset: AttemptOffsetSchema.nullable().describe('Offset of the record. Null for a test event.'),
    attempt: z
      .int()
      .min(1)
      .nullable()
      .describe('Number of the attempt, starting at 1. Null for a test event or a resend.'),
    outcome: z
      .enum(ATTEMPT_OUTCOMES)
      .describe(
        'How the attempt ended: `failed` (a `nack` or a failed push request), `lease-expired`, `connection-lost` ' +
          '(the WebSocket of the receiver ended) or `delivered` (a successful push request).',
      ),
    counted: z
      .boolean()
      .describe('False if the record used none of its attempts, for example because the endpoint was down.'),
    dead: z.boolean().describe('Whether this attempt made the record dead.'),
    durationMs: z
      .int()
      .min(0)
      .nullable()
      .describe('Time from the delivery to its end, in milliseconds. Null if the coordinator changed in between.'),
    receiver: z
      .string()
      .nullable()
      .describe('Name of the receiver, or origin of the push URL. Null if the coordinator changed during the attempt.'),
    reason: z.string().nullable().describe('Reason for the failure, if there is one.'),
    detail: z.string().nullable().describe('The `detail` of the `nack`, such as a stack trace.'),
    push: z
      .object({
        trigger: z
          .enum(PUSH_TRIGGERS)
          .describe('What caused the request: a delivery of the `queue`, a `test` event or a `resend`.'),
        status: z.int().nullable().describe('HTTP status of the response. Null if no response arrived.'),
        response: z
          .string()
          .optional()
          .describe(
            `The first ${limits.QUEUE_PUSH_RESPONSE_SHOWN_BYTES} bytes of the response body, without the secrets ` +
              'and header values of the queue. Present only if the caller has the `push` permission.',
          ),
      })
      .optional()
      .describe('Present if the attempt was a push request.'),
  })
  .openapi('Attempt')

export const AttemptPageSchema = z
  .object({
    attempts: z.array(AttemptSchema).describe('The attempts on this page, newest first.'),
    after: z
      .string()
      .nullable()
      .describe('Pagination token to pass as `after` for the next page. Null on the last page.'),
  })
  .openapi('AttemptPage')

export const ResendRequestSchema = z
  .strictObject({ partition: PartitionNumberSchema, offset: AttemptOffsetSchema.describe('Offset of the record.') })
  .openapi('PushResend')
