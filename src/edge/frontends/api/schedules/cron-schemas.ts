// Request and response schemas of recurring schedules.

import { z } from '@hono/zod-openapi'
import { limits } from '../../../../core/foundation/base/index.ts'
import type { CronScheduleView } from '../../../../core/services/schedules/index.ts'
import {
  type RecordsJsonWriter,
  NonDelayedRecordSchema,
  FetchedRecordSchema,
  durationTextSchema,
  ResourceNameSchema,
  TopicNameSchema,
  formatRecordContentJson,
} from '../../../wire/index.ts'

const ScheduleName = ResourceNameSchema.openapi({ example: 'morning' }).describe('Name of the schedule.')
const Milliseconds = z.int().min(0).max(limits.TIMESTAMP_MS_MAX).describe('Time in Unix milliseconds.')

const rule = {
  cron: z
    .string()
    .max(200)
    .optional()
    .describe('Cron expression with five fields, or six with seconds. Use either `cron` or `every`.')
    .openapi({ example: '0 9 * * MON-FRI' }),
  every: durationTextSchema(Number.MAX_SAFE_INTEGER, limits.CRON_EVERY_MS_MIN)
    .optional()
    .describe('Fixed interval between runs, such as 15m, aligned to the Unix epoch. Use either `cron` or `every`.')
    .openapi({ example: '15m' }),
  timeZone: z
    .string()
    .max(100)
    .optional()
    .describe('IANA time zone in which `cron` is evaluated. Defaults to UTC.')
    .openapi({
      example: 'Asia/Seoul',
    }),
  topic: TopicNameSchema.describe('Topic that receives the record.'),
  from: Milliseconds.optional().describe('The schedule does not run before this time, in Unix milliseconds.'),
  until: Milliseconds.optional().describe('The schedule does not run at or after this time, in Unix milliseconds.'),
  missed: z
    .enum(['skip', 'once', 'all'])
    .optional()
    .describe(
      'How to handle runs that were missed while no broker was available: `skip` skips them, `once` (the default) ' +
        'delivers one record for the latest missed run, and `all` delivers one record for each.',
    ),
  ifWaiting: z
    .enum(['add', 'skip'])
    .optional()
    .describe(
      'What a run does while the job of the previous one has yet to start: `add` (the default) adds another, and `skip` ' +
        'adds none. `skip` requires that one queue is the only reader of the topic.',
    ),
}

/** Validates the request body. `record` is parsed separately, so that its value is preserved byte for byte. */
export const CronPutRequestSchema = z.strictObject({ ...rule, record: z.unknown() })

export const CronPutOpenApiSchema = z.strictObject({ ...rule, record: NonDelayedRecordSchema }).openapi('SchedulePut')

export const CronScheduleSchema = z
  .object({
    name: ScheduleName,
    ...rule,
    timeZone: z.string().describe('IANA time zone in which `cron` is evaluated.'),
    missed: z.enum(['skip', 'once', 'all']).describe('Policy for runs that were missed while no broker was available.'),
    state: z
      .enum(['active', 'paused', 'ended', 'no-topic', 'refused'])
      .describe(
        'State of the schedule. `ended`: it has no future runs. `no-topic`: runs are skipped until the topic ' +
          'exists. `refused`: runs are skipped because the topic rejects the record. For example, a compacted ' +
          'topic rejects a record without a key.',
      ),
    nextTimes: z.array(Milliseconds).describe('The next five run times, in Unix milliseconds.'),
    lastAt: Milliseconds.optional().describe('Time of the last run that delivered a record, in Unix milliseconds.'),
    createdAt: Milliseconds.describe('Time when the schedule was created, in Unix milliseconds.'),
    record: FetchedRecordSchema.omit({
      topic: true,
      partition: true,
      offset: true,
      timestamp: true,
      appendedAt: true,
    }).describe(
      'The record that each run delivers. It is empty if the caller may not read the topic and did not send the record.',
    ),
  })
  .openapi('Schedule')

export type CronScheduleResponse = z.infer<typeof CronScheduleSchema>

export const CronListSchema = z
  .object({
    schedules: z.array(CronScheduleSchema).describe('The schedules, ordered by name.'),
    after: z
      .string()
      .nullable()
      .optional()
      .describe(
        'Pagination token to pass as `after` for the next page. Null on the last page. Present only with `limit`.',
      ),
  })
  .openapi('ScheduleList')
export const CronDeletedSchema = z.object({ name: ScheduleName }).openapi('ScheduleDeleted')

const DURATION_UNITS = [
  ['d', 86_400_000],
  ['h', 3_600_000],
  ['m', 60_000],
  ['s', 1_000],
] as const

/** Formats a schedule. If `records` is null, its record is empty. */
export function formatCronScheduleJson(cron: CronScheduleView, records: RecordsJsonWriter | null): string {
  const { name, rule: by, topic, missed, nextTimes, lastAt, createdAt, batch } = cron
  const [unit, unitMs] = DURATION_UNITS.find(([, ms]) => (by.everyMs ?? 0) % ms === 0) ?? ['ms', 1]
  const fields = {
    name,
    ...(by.everyMs === null ? { cron: by.cron } : { every: `${by.everyMs / unitMs}${unit}` }),
    timeZone: by.timeZone,
    topic,
    ...(by.from === null ? null : { from: by.from }),
    ...(by.until === null ? null : { until: by.until }),
    missed,
    ifWaiting: cron.skipsFor === undefined ? 'add' : 'skip',
    state: stateOf(cron),
    nextTimes,
    ...(lastAt === null ? null : { lastAt }),
    createdAt,
  }
  if (records === null) return JSON.stringify({ ...fields, record: {} })
  return `${JSON.stringify(fields).slice(0, -1)},"record":{${formatRecordContentJson(batch, records)}}`
}

function stateOf({ isPaused, nextTimes, hasTopic, isRefused }: CronScheduleView): CronScheduleResponse['state'] {
  if (isPaused) return 'paused'
  if (nextTimes.length === 0) return 'ended'
  if (!hasTopic) return 'no-topic'
  return isRefused ? 'refused' : 'active'
}
