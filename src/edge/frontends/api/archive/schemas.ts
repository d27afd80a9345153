// Request and response schemas of the archive operations.

import { z } from '@hono/zod-openapi'

export const ArchiveStatusSchema = z
  .object({
    brokers: z
      .array(
        z.object({
          broker: z.int().describe('Node id of the broker.'),
          address: z
            .string()
            .nullable()
            .describe('URL of the archive. Null if the broker was started without `--archive`.'),
          state: z
            .enum(['ok', 'none', 'refused', 'unavailable', 'foreign', 'emptied'])
            .describe(
              'State of the archive storage. `refused`: the storage denies access. `unavailable`: the storage does ' +
                'not respond. `foreign`: another cluster owns the archive. `emptied`: previously archived objects are ' +
                'missing. In these four states, the broker uploads nothing and keeps its unarchived segments.',
            ),
          detail: z.string().nullable().describe('The latest error from the storage.'),
          since: z.iso
            .datetime()
            .nullable()
            .describe('Time when the current storage error first occurred. Null if there is no error.'),
          pending: z
            .object({
              partitions: z.int().describe('Number of partitions with segments waiting for upload.'),
              bytes: z.int().describe('Total size of the segments waiting for upload, in bytes.'),
              oldestSeconds: z.number().describe('Age of the oldest segment waiting for upload, in seconds.'),
            })
            .describe('Closed segments waiting for upload, in the partitions that the broker leads.'),
          unarchived: z
            .object({
              records: z.int().describe('Number of unarchived records, including transaction markers.'),
              oldestSeconds: z.number().describe('Age of the oldest unarchived record, or 0 if there is none.'),
            })
            .optional()
            .describe(
              'Committed records that are not archived yet. A restore from the archive would not include these ' +
                'records. Covers the partitions that the broker leads, including their active segments.',
            ),
        }),
      )
      .describe('The archive status of each broker that responded.'),
  })
  .openapi('Archive')

export type ArchiveStatusView = z.infer<typeof ArchiveStatusSchema>

export const ArchiveVerifyRequestSchema = z
  .strictObject({
    topic: z.string().describe('Name of the topic to verify.'),
    partition: z.int().min(0).max(65_535).describe('Number of the partition to verify.'),
    from: z
      .int()
      .min(0)
      .max(Number.MAX_SAFE_INTEGER)
      .optional()
      .describe('Offset at which to continue verifying. Pass `nextOffset` from the previous response.'),
  })
  .openapi('VerifyRequest')

export const ArchiveVerifyResultSchema = z
  .object({
    objects: z.int().describe('Number of archived objects that this request checked.'),
    bytes: z.int().describe('Number of bytes that this request checked.'),
    damaged: z.array(z.string()).describe('Names of the missing or corrupt objects.'),
    nextOffset: z
      .int()
      .nullable()
      .describe('Offset to pass as `from` in the next request. Null if verification is complete.'),
  })
  .openapi('Verified')

export type ArchiveVerifyResultView = z.infer<typeof ArchiveVerifyResultSchema>

export const ArchiveRestoreRequestSchema = z
  .strictObject({
    takeOver: z
      .boolean()
      .optional()
      .describe('Restore even if another cluster used the archive in the last 3 minutes.'),
    acceptDataLoss: z
      .boolean()
      .optional()
      .describe(
        'Restore even if archived objects are corrupt, missing or unreadable. Each such object is skipped, ' +
          'together with all older records of the same partition. Skipped objects stay in the archive.',
      ),
  })
  .openapi('RestoreRequest')

export const ArchiveRestoreProgressSchema = z
  .object({
    state: z
      .enum(['running', 'done'])
      .describe('State of the restore. While it is `running`, repeat the request to poll the progress.'),
    objects: z.int().describe('Number of objects read so far.'),
    bytes: z.int().describe('Size of the records restored so far, in bytes.'),
    topics: z.int().describe('Number of topics that were restored with their ids, offsets and records.'),
    emptyTopics: z
      .int()
      .describe('Number of topics that were recreated empty because their records were not archived.'),
    groups: z.int().describe('Number of consumer groups whose offsets were restored.'),
    unknownObjects: z
      .int()
      .describe(
        'Number of archived objects that were not restored. An object is not restored if its topic is unknown, ' +
          'if it is unreadable, or if it comes before a gap in the archived offsets of its partition.',
      ),
    skippedObjects: z
      .array(z.string())
      .optional()
      .describe('Names of up to 100 corrupt or unreadable objects that were skipped because of `acceptDataLoss`.'),
    seenAt: z.iso
      .datetime()
      .nullable()
      .describe('Time when the original cluster last wrote to the archive, accurate to a minute.'),
    lastRecordAt: z.iso.datetime().nullable().describe('Append time of the newest archived record.'),
    warnings: z.array(z.string()).optional().describe('What changes for the topics of an earlier version.'),
  })
  .openapi('Restored')

export type ArchiveRestoreProgressView = z.infer<typeof ArchiveRestoreProgressSchema>
