// Scheduled records as clients see them, for the emitted document.

import { z } from '@hono/zod-openapi'
import { LaterShape, RecordShape } from '../../wire/index.ts'

/** What a scheduled record is called by: as its sender has named it, or as the answer to it has. */
export const ScheduledIdText = z
  .string()
  .regex(/^(~[0-9a-z]{1,11}|[A-Za-z0-9._-]{1,249})$/)
  .openapi({ example: 'reminder-17' })

export const ScheduledShape = RecordShape.omit({ offset: true, timestamp: true, appendedAt: true })
  .extend({
    ...LaterShape.shape,
    scheduledAt: z.int().describe('Time when the record was scheduled, in Unix milliseconds.'),
    partition: z.int().optional().describe('Target partition. Present only if the producer chose one.'),
  })
  .openapi('Scheduled')

export const ScheduledListShape = z
  .object({
    scheduled: z.array(ScheduledShape).describe('The delayed records on this page, earliest first.'),
    after: z
      .string()
      .nullable()
      .describe('Pagination token to pass as `after` for the next page. Null on the last page.'),
  })
  .openapi('ScheduledList')

export type ScheduledListView = z.infer<typeof ScheduledListShape>

export const ScheduledCancelledShape = LaterShape.pick({ id: true, topic: true }).openapi('ScheduledCancelled')
