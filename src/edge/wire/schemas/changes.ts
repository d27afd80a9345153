// Schemas of the cluster's list of administrative changes.

import { z } from '@hono/zod-openapi'

const ChangeSchema = z
  .object({
    time: z.iso.datetime().describe('Time when the request ended.'),
    principal: z.string().describe('Identity of the caller, such as `key:<id>`.'),
    keyName: z.string().optional().describe("Name of the caller's API key at that time."),
    principalName: z.string().optional().describe("Name in the caller's JWT, if its issuer has a `nameClaim`."),
    address: z.string().describe('Network address of the caller.'),
    transport: z.enum(['http', 'websocket', 'sqs', 'kafka']).describe('Protocol of the request.'),
    action: z.string().describe('Id of the operation in this API, such as `deleteTopic`, whatever the transport.'),
    resource: z
      .record(z.string(), z.union([z.string(), z.number()]))
      .describe('Names of the changed resource, such as `topic` and `queue`.'),
    changes: z
      .record(
        z.string(),
        z.object({
          from: z.unknown().describe('The old value, or null.'),
          to: z.unknown().describe('The new value, or null.'),
        }),
      )
      .optional()
      .describe(
        'The changed settings or offsets. Null stands for a default or an unknown value. A long list is truncated.',
      ),
    count: z
      .int()
      .min(0)
      .optional()
      .describe('Number of jobs, records or offsets that the request had affected when it ended.'),
    outcome: z
      .enum(['done', 'unknown'])
      .describe('`unknown` means that the request failed, but may have taken effect.'),
    summary: z.string().describe('The change in words, for people.'),
  })
  .openapi('Change')

export const ChangePageSchema = z
  .object({
    changes: z.array(ChangeSchema).describe('The changes on this page, newest first.'),
    after: z
      .string()
      .nullable()
      .describe('Pagination token to pass as `after` for the next page. Null on the last page.'),
  })
  .openapi('ChangePage')

export type ChangeView = z.output<typeof ChangeSchema>
