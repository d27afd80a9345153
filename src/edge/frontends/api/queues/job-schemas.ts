// Response schemas of the operations that list and find jobs.

import { z } from '@hono/zod-openapi'
import {
  ALL_JOB_STATES,
  ENDING_CAUSES,
  JOB_STATES,
  UNKNOWN_ENDING_REASONS,
} from '../../../../core/services/queues/index.ts'
import { FetchedRecordSchema } from '../../../wire/index.ts'
import { AttemptSchema } from './attempt-schemas.ts'

export const HISTORY_ENTRIES_MAX = 50

export const JobSummarySchema = z
  .object({
    id: z.string().describe('Id of the job.'),
    state: z
      .enum(ALL_JOB_STATES)
      .describe('A job is `removed` if it has left the queue in another way, which `reason` names.'),
    attempts: z
      .int()
      .min(0)
      .optional()
      .describe('Number of delivery attempts so far. Absent if that is no longer known.'),
    reason: z.string().optional().describe('Why the last attempt has failed, or how the job has left the queue.'),
    deliverAt: z.int().optional().describe('Time when a delayed job is due, in Unix milliseconds.'),
    wasRunning: z
      .boolean()
      .optional()
      .describe('For a cancelled job, whether a worker had it, if that is known. Its work may then have been done.'),
  })
  .describe('What has become of a job. Every operation that takes the id of a job gives the same answer.')
  .openapi('JobSummary')

/** The field of a response to a request that can name a job by its id. */
export const SummaryField = z
  .union([JobSummarySchema, z.null()])
  .optional()
  .describe('Present if the request names an id. Null if no job has it.')

const JobEndingSchema = z
  .object({
    cause: z
      .enum(ENDING_CAUSES)
      .describe('How the job left the queue. It is `completed` only if a worker acknowledged the job.'),
    why: z.enum(UNKNOWN_ENDING_REASONS).optional().describe('Why the cause is `unknown`.'),
    detail: z.string().describe('An explanation for people.'),
    at: z.int().optional().describe('Time of the ending in Unix milliseconds, if it is known.'),
    waitMs: z
      .int()
      .min(0)
      .optional()
      .describe('Time from the append to the delivery, for a job that recently completed in its first attempt.'),
    runMs: z
      .int()
      .min(0)
      .optional()
      .describe('Time from the last delivery to the acknowledgement, for a recently completed job.'),
    receiver: z.string().optional().describe('Name of the receiver of a recently completed job.'),
  })
  .describe('How a finished job ended.')
  .openapi('JobEnding')

const JobSchema = FetchedRecordSchema.extend({
  state: z.enum(JOB_STATES).describe('State of the job.'),
  attempts: z.int().min(0).describe('Number of delivery attempts so far.'),
  until: z.int().optional().describe('Time when the lease expires or the next attempt is due, in Unix milliseconds.'),
  reason: z.string().optional().describe('Reason why the last attempt failed.'),
  receiver: z
    .string()
    .optional()
    .describe('Name of the receiver of a job in flight. Omitted if the job was received before a failover.'),
  id: z
    .string()
    .optional()
    .describe('The `job-id` header, the id of an SQS message, or else `PARTITION-OFFSET-APPENDEDAT`.'),
  failedAt: z
    .int()
    .optional()
    .describe(
      'Time when a dead job failed for the last time, in Unix milliseconds. Absent if that was before version 0.4.0.',
    ),
  leasedAt: z.int().optional().describe('Time when `receiver` got a job in flight, in Unix milliseconds.'),
})

export const JobSearchSchema = z
  .object({
    summary: SummaryField,
    job: z
      .object({
        ...JobSchema.shape,
        state: z
          .enum([...JOB_STATES, 'finished'])
          .describe(
            'State of the job. It is `finished` if it was acknowledged, cancelled, discarded, purged or skipped.',
          ),
        outcome: z
          .enum(['completed', 'cancelled', 'expired'])
          .optional()
          .describe('A summary of `ending`, if it is one of these. Discarded and purged jobs count as `cancelled`.'),
        ending: JobEndingSchema.optional(),
        attempts: z.int().min(0).describe('Number of delivery attempts so far, or 0 if that is no longer known.'),
        priority: z.int().min(1).optional().describe('Level of the job, if its topic has `priorities`.'),
        attemptsMax: z.int().min(1).optional().describe("The job's own limit of attempts."),
        waitsFor: z
          .object({
            id: z.string().describe('Id of the batch. Its jobs have the ids `ID.0` to `ID.N`.'),
            topic: z.string().describe('Topic of its jobs.'),
            queue: z.string().describe('Queue of its jobs.'),
            count: z.int().min(0).describe('Number of its jobs.'),
            until: z.int().describe('The deadline in Unix milliseconds.'),
            finishedCount: z
              .int()
              .min(0)
              .optional()
              .describe(
                'Number of its jobs that have a result. Present while the final job is unfinished, if you have `read` on the results.',
              ),
          })
          .optional()
          .describe('The batch of a final job. The job waits until the batch has ended, or until its deadline.'),
      })
      .nullable()
      .describe('The job, or null if its record was not found. A delayed job has no record until it is due.'),
    delayed: z
      .object({
        deliverAt: z.int().describe('Time when the job is due, in Unix milliseconds.'),
        isCancelled: z.boolean().describe('True if this queue has cancelled the job.'),
      })
      .optional()
      .describe('The newest job with this id that is not due yet, if there is one.'),
    result: z
      .object({
        status: z.enum(['completed', 'failed']).describe('Outcome of the job.'),
        value: z.unknown().optional().describe('The value with which a completed job was acknowledged.'),
        reason: z.string().nullable().optional().describe('Reason why the last attempt failed.'),
        attempts: z.int().min(0).optional().describe('Number of attempts of a failed job.'),
        mergedInto: z
          .string()
          .optional()
          .describe('Id of the job whose run has covered this one. `value` is its value.'),
      })
      .nullable()
      .describe('The result. Null if there is none, or if you do not have `read` on the results topic.'),
    progress: z
      .object({
        value: z.unknown().describe('The value that the worker has reported.'),
        attempt: z.int().min(1).describe('The attempt that is in flight.'),
        at: z.int().describe('Time of the report in Unix milliseconds.'),
      })
      .optional()
      .describe(
        'The latest progress of the delivery in flight, or of the run that covers the job. Requires `read` on the progress topic.',
      ),
    history: z
      .array(AttemptSchema)
      .describe(`Up to ${HISTORY_ENTRIES_MAX} failed attempts and push requests of the job, newest first.`),
    searchTruncated: z
      .boolean()
      .describe('True if the job was not found, but the search reached its limit or could not read a partition.'),
    historyUnavailable: z
      .boolean()
      .optional()
      .describe('True if `history` is empty because it cannot be read at the moment.'),
    hint: z
      .string()
      .optional()
      .describe(
        'If the job was not found, what may have deleted it and which setting would keep it. ' +
          'Otherwise, a warning that the id may belong to another job too.',
      ),
  })
  .openapi('JobSearch')

export const JobListSchema = z
  .object({
    jobs: z.array(JobSchema).describe('The jobs on this page, in the requested order.'),
    after: z
      .string()
      .nullable()
      .describe(
        'Pagination token to pass as `after` for the next page. Null on the last page. An earlier page can be short ' +
          'or empty, because one request reads a limited part of the topic.',
      ),
  })
  .openapi('JobList')

export const DelayedJobListSchema = z
  .object({
    jobs: z
      .array(
        z.object({
          ...FetchedRecordSchema.omit({ partition: true, offset: true, appendedAt: true }).partial().shape,
          id: z.string().optional().describe('The `job-id` header. A record without one gets its id when it is due.'),
          state: z.literal('delayed').describe('State of the job.'),
          attempts: z.int().min(0).describe('Always 0.'),
          deliverAt: z.int().describe('Time when the job is due, in Unix milliseconds.'),
        }),
      )
      .describe('The jobs on this page, earliest first.'),
    after: JobListSchema.shape.after,
  })
  .openapi('DelayedJobList')

export const DeadReasonsSchema = z
  .object({
    reasons: z
      .array(
        z.object({
          reason: z.string().describe('Reason why the last attempt failed. Empty if none was given.'),
          count: z.int().min(1).describe('Number of dead jobs with this reason.'),
        }),
      )
      .describe('The most frequent reasons, most frequent first.'),
    otherCount: z.int().min(0).describe('Number of dead jobs with any other reason.'),
  })
  .openapi('DeadReasons')

export const CompletedJobListSchema = z
  .object({
    jobs: z
      .array(
        z.object({
          ...FetchedRecordSchema.partial().shape,
          partition: z.int().min(0).describe('Partition of the record.'),
          offset: z.int().min(0).describe('Offset of the record.'),
          id: z
            .string()
            .optional()
            .describe(
              'Id of the job. Like the fields of the record, it is absent if the record was deleted or not read.',
            ),
          attempts: z.int().min(0).describe('Number of delivery attempts.'),
          ending: JobEndingSchema,
        }),
      )
      .describe('The jobs, newest first. A busy queue lists only a sample.'),
  })
  .openapi('CompletedJobList')
