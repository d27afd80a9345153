// Operations that list and search the jobs of a queue by state, find a job by its id, and group dead jobs by reason.

import { z } from '@hono/zod-openapi'
import { isValidJobId, limits } from '../../../../core/foundation/base/index.ts'
import { JOB_STATES, type JobStatus } from '../../../../core/services/queues/index.ts'
import {
  type ControlOperation,
  type ControlPathDeps,
  type ControlRequestContext,
  defineQueryParamHandler,
  enumParameter,
  integerParameter,
  jsonResponse,
  jsonTextResponse,
  problemResponse,
  type QueryValues,
  requiredTextParameter,
  textParameter,
} from '../../../http/index.ts'
import {
  omitUndefined,
  ByteWriter,
  FetchedRecordSchema,
  Problem,
  type ProblemCode,
  RecordsJsonWriter,
  queueRefusalToProblem,
  writeQueueRecords,
} from '../../../wire/index.ts'
import { AttemptSchema } from './attempt-schemas.ts'
import { toAttemptView } from './attempts.ts'
import { FETCH_QUERY } from '../records/index.ts'

const QUEUE_PATH = '/v1/topics/{topic}/queues/{queue}'
const PROBLEMS: readonly ProblemCode[] = [
  ...(['malformed', 'internal-topic', 'unknown-topic', 'unknown-queue', 'loading', 'not-coordinator'] as const),
  ...(['partition-offline', 'shutting-down'] as const),
]
const PAGE_TOKEN_PATTERN = /^(?:([0-9]{1,5})\.([0-9]{1,15})(?:\.([0-9]{1,15}))?)?$/
const HISTORY_ENTRIES_MAX = 50
const REASONS_MAX = 100
const encoder = new TextEncoder()
const decoder = new TextDecoder()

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
    .describe(
      'The `job-id` header, the id of an SQS message, or else `PARTITION-OFFSET-APPENDEDAT`. Omitted by brokers before 0.4.0.',
    ),
  failedAt: z
    .int()
    .optional()
    .describe('Time when a dead job failed for the last time, in Unix milliseconds. Stored from feature level 8.'),
})

const JobSearchSchema = z
  .object({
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
          .describe(
            'How a finished job ended, if known. `completed` needs a results topic. Discarded and purged jobs count as `cancelled`.',
          ),
        attempts: z
          .int()
          .min(0)
          .describe('Number of delivery attempts so far, or 0 if neither the queue nor a result has it any longer.'),
      })
      .nullable()
      .describe('The job, or null if its record was not found. A delayed job has no record until it is due.'),
    delayed: z
      .object({
        deliverAt: z.int().describe('Time when the job is due, in Unix milliseconds.'),
        isCancelled: z.boolean().describe('True if this queue has cancelled the job.'),
      })
      .optional()
      .describe('The newest job with this id that is not due yet, if there is one. Requires feature level 10.'),
    result: z
      .object({
        status: z.enum(['completed', 'failed']).describe('Outcome of the job.'),
        value: z.unknown().optional().describe('The value with which a completed job was acknowledged.'),
        reason: z.string().nullable().optional().describe('Reason why the last attempt failed.'),
        attempts: z.int().min(0).optional().describe('Number of attempts of a failed job.'),
      })
      .nullable()
      .describe('The result. Null if there is none, or if you do not have `read` on the results topic.'),
    history: z
      .array(AttemptSchema)
      .describe(`Up to ${HISTORY_ENTRIES_MAX} failed attempts and push requests of the job, newest first.`),
    searchTruncated: z
      .boolean()
      .describe('True if the job was not found, but the search reached its limit or could not read a partition.'),
  })
  .openapi('JobSearch')

const JobListSchema = z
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

const DeadReasonsSchema = z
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

const LIST_JOBS_QUERY = {
  state: enumParameter(
    'State of the jobs to return. To list delayed jobs, use `GET /v1/topics/{topic}/scheduled`.',
    JOB_STATES,
    'waiting',
  ),
  q: textParameter('Return only jobs whose id, reason, key or value contains this text, ignoring case.'),
  reason: textParameter('Return only jobs with exactly this reason. An empty value selects jobs without a reason.'),
  order: enumParameter(
    'Order by partition and offset (`position`), or put the dead jobs that failed last first (`newest`).',
    ['position', 'newest'],
    'position',
  ),
  after: textParameter(
    'Pagination token: the `after` value of the previous page.',
    z.string().regex(PAGE_TOKEN_PATTERN),
  ),
  limit: integerParameter(
    'Maximum number of jobs to return. A page is also limited to about 1 MiB.',
    z.int().min(1).max(limits.QUEUE_RECORDS_MAX),
    100,
  ),
  preview: FETCH_QUERY.preview,
}

const FIND_JOB_QUERY = {
  id: requiredTextParameter(
    'Id of the job, such as its `job-id` header.',
    z.string().min(1).max(limits.JOB_ID_CHARS_MAX),
  ),
}

const DEAD_REASONS_QUERY = {
  limit: integerParameter('Maximum number of reasons to return.', z.int().min(1).max(REASONS_MAX), 20),
}

export const queueJobOperations: readonly ControlOperation[] = [
  {
    id: 'listJobs',
    method: 'GET',
    path: `${QUEUE_PATH}/jobs`,
    leader: 'queue',
    tag: 'queues',
    summary: 'List or search the jobs of a queue',
    responses: { 200: { about: 'One page of the jobs in the requested state.', shape: JobListSchema } },
    problems: PROBLEMS,
    ...defineQueryParamHandler(LIST_JOBS_QUERY, listJobs),
  },
  {
    id: 'findJob',
    method: 'GET',
    path: `${QUEUE_PATH}/job`,
    leader: 'queue',
    tag: 'queues',
    summary: 'Get a job by its id',
    responses: {
      200: { about: 'The job, its attempts and its result, as far as they were found.', shape: JobSearchSchema },
    },
    problems: [...PROBLEMS, 'results-unavailable'],
    ...defineQueryParamHandler(FIND_JOB_QUERY, findJob),
  },
  {
    id: 'listDeadReasons',
    method: 'GET',
    path: `${QUEUE_PATH}/dead/reasons`,
    leader: 'queue',
    tag: 'queues',
    summary: 'List the reasons of dead jobs',
    responses: { 200: { about: 'The number of dead jobs by reason.', shape: DeadReasonsSchema } },
    problems: PROBLEMS,
    ...defineQueryParamHandler(DEAD_REASONS_QUERY, listDeadReasons),
  },
]

async function listJobs(
  { broker }: ControlPathDeps,
  { address: { topic, queue }, query, caller }: ControlRequestContext<QueryValues<typeof LIST_JOBS_QUERY>>,
): Promise<Response> {
  const { state, q: text, reason, limit } = query
  const token: (string | undefined)[] | null = PAGE_TOKEN_PATTERN.exec(query.after ?? '')
  if (token === null) {
    const detail = 'The "after" parameter must be the `after` value of the previous page'
    return problemResponse(new Problem('malformed', detail, { parameter: 'after' }))
  }
  const isNewestFirst = query.order === 'newest'
  if (isNewestFirst && state !== 'dead') {
    const detail = `order=newest and state=${state} cannot be used together. Use state=dead.`
    return problemResponse(new Problem('malformed', detail, { parameter: 'order' }))
  }
  const [, partition = 0, offset = 0, failedAt] = token
  const from = {
    partition: Number(partition),
    offset: Number(offset),
    ...(failedAt !== undefined && { failedAt: Number(failedAt) }),
  }
  const page = await broker.queues.jobs.list({
    topic,
    queue,
    state,
    from,
    isNewestFirst,
    limit,
    ...omitUndefined({ text, reason }),
  })
  if ('kind' in page) return problemResponse(queueRefusalToProblem(page, topic))
  const parts = page.parts.map(({ jobs, ...part }) => ({
    ...part,
    extraFieldsAt: (offset: number) => (jobs.has(offset) ? encodeJobFields(state, jobs.get(offset)!) : null),
  }))
  const out = new ByteWriter()
  writeQueueRecords(new RecordsJsonWriter(broker.codec), out, parts, 'records', { previewBytes: query.preview })
  const refusal = caller.chargeRead(out.view().length)
  if (refusal !== null) return problemResponse(refusal)
  const { next } = page
  const after = next && `${next.partition}.${next.offset}${'failedAt' in next ? `.${next.failedAt}` : ''}`
  return jsonTextResponse(`{"jobs":[${decoder.decode(out.view())}],"after":${JSON.stringify(after)}}`)
}

async function findJob(
  { broker }: ControlPathDeps,
  { address: { topic, queue }, query: { id }, caller }: ControlRequestContext<QueryValues<typeof FIND_JOB_QUERY>>,
): Promise<Response> {
  if (!isValidJobId(id)) {
    const detail = `The id exceeds the limit of ${limits.JOB_ID_CHARS_MAX} UTF-16 code units`
    return problemResponse(new Problem('malformed', detail, { parameter: 'id' }))
  }
  const found = await broker.queues.jobs.find({ topic, queue, id })
  if ('kind' in found) return problemResponse(queueRefusalToProblem(found, topic))
  const { job, position, result } = found
  const wanted = position && {
    partition: position.partition,
    offset: position.offset,
    before: [],
    limit: HISTORY_ENTRIES_MAX,
  }
  const attempts = wanted === null ? { entries: [] } : await broker.queues.attempts.list({ topic, queue }, wanted)
  if ('kind' in attempts) return problemResponse(queueRefusalToProblem(attempts, topic))
  const history = attempts.entries.map((entry) => toAttemptView(entry, caller.mayOnTopic('push', topic)))
  const out = new ByteWriter()
  if (job !== null) {
    const extraFieldsAt = (offset: number): Uint8Array | null =>
      offset === job.offset ? encodeJobFields(job.state, job, job.outcome) : null
    const part = { partition: job.partition, batches: [job.batch], extraFieldsAt }
    writeQueueRecords(new RecordsJsonWriter(broker.codec), out, [part], 'records')
  }
  const showsResult = result !== null && caller.mayOnTopic('read', result.topic) && isResultJson(result.text)
  const delayed = found.delayed === undefined ? '' : `,"delayed":${JSON.stringify(found.delayed)}`
  const text =
    `{"job":${decoder.decode(out.view()) || 'null'},"result":${showsResult ? result.text : 'null'},` +
    `"history":${JSON.stringify(history)},"searchTruncated":${!found.isComplete}${delayed}}`
  const refusal = caller.chargeRead(Buffer.byteLength(text))
  return refusal === null ? jsonTextResponse(text) : problemResponse(refusal)
}

/** An application can write any value under the key of a result. */
function isResultJson(text: string): boolean {
  try {
    return JobSearchSchema.shape.result.safeParse(JSON.parse(text)).success
  } catch {
    return false
  }
}

function encodeJobFields(
  state: string,
  { id, attempts, until, failedAt, reason, receiver }: JobStatus,
  outcome?: string,
): Uint8Array {
  const fields = {
    state,
    attempts,
    until: until ?? undefined,
    reason: reason ?? undefined,
    receiver: receiver?.name,
    id,
    failedAt: failedAt ?? undefined,
    outcome,
  }
  return encoder.encode(`,${JSON.stringify(fields).slice(1, -1)}`)
}

async function listDeadReasons(
  { broker }: ControlPathDeps,
  { address, query }: ControlRequestContext<QueryValues<typeof DEAD_REASONS_QUERY>>,
): Promise<Response> {
  const counted = await broker.queues.jobs.countDeadReasons(address, query.limit)
  return 'kind' in counted ? problemResponse(queueRefusalToProblem(counted, address.topic)) : jsonResponse(counted)
}
