// Operations that list and search the jobs of a queue by state, and that group its dead jobs by reason.

import { z } from '@hono/zod-openapi'
import { limits } from '../../../core/base/index.ts'
import { JOB_STATES, type JobStatus } from '../../../core/queues/index.ts'
import {
  type ControlOperation,
  type ControlPathDeps,
  type ControlRequestContext,
  defineQueryParamHandler,
  enumParameter,
  integerParameter,
  jsonResponse,
  jsonTextResponse,
  omitUndefined,
  problemResponse,
  type QueryValues,
  textParameter,
} from '../../http/index.ts'
import { ByteWriter, FetchedRecordSchema, Problem, type ProblemCode, RecordsJsonWriter } from '../../wire/index.ts'
import { queueRefusalToProblem } from './queue-problems.ts'
import { writeQueueRecords } from './queue-record-writer.ts'

const QUEUE_PATH = '/v1/topics/{topic}/queues/{queue}'
const PROBLEMS: readonly ProblemCode[] = [
  ...(['malformed', 'internal-topic', 'unknown-topic', 'unknown-queue', 'loading', 'not-coordinator'] as const),
  ...(['partition-offline', 'shutting-down'] as const),
]
const PAGE_TOKEN_PATTERN = /^(?:([0-9]{1,5})\.([0-9]{1,15}))?$/
const REASONS_MAX = 100
const encoder = new TextEncoder()
const decoder = new TextDecoder()

const JobListSchema = z
  .object({
    jobs: z
      .array(
        FetchedRecordSchema.extend({
          state: z.enum(JOB_STATES).describe('State of the job.'),
          attempts: z.int().min(0).describe('Number of delivery attempts so far.'),
          until: z
            .int()
            .optional()
            .describe('Time when the lease expires or the next attempt is due, in Unix milliseconds.'),
          reason: z.string().optional().describe('Reason why the last attempt failed.'),
          receiver: z
            .string()
            .optional()
            .describe('Name of the receiver of a job in flight. Omitted if the job was received before a failover.'),
        }),
      )
      .describe('The jobs on this page, ordered by partition and offset.'),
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
  q: textParameter('Return only jobs whose reason, key or value contains this text, ignoring case.'),
  reason: textParameter('Return only jobs with exactly this reason. An empty value selects jobs without a reason.'),
  after: textParameter(
    'Pagination token: the `after` value of the previous page.',
    z.string().regex(PAGE_TOKEN_PATTERN),
  ),
  limit: integerParameter(
    'Maximum number of jobs to return. A page is also limited to about 1 MiB.',
    z.int().min(1).max(limits.QUEUE_RECORDS_MAX),
    100,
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
    needs: [['read', 'topic']],
    tag: 'queues',
    summary: 'List or search the jobs of a queue',
    responses: { 200: { about: 'One page of the jobs in the requested state.', shape: JobListSchema } },
    problems: PROBLEMS,
    ...defineQueryParamHandler(LIST_JOBS_QUERY, listJobs),
  },
  {
    id: 'listDeadReasons',
    method: 'GET',
    path: `${QUEUE_PATH}/dead/reasons`,
    leader: 'queue',
    needs: [['read', 'topic']],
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
  const from = { partition: Number(token[1] ?? 0), offset: Number(token[2] ?? 0) }
  const page = await broker.queues.listJobs({ topic, queue, state, from, limit, ...omitUndefined({ text, reason }) })
  if ('kind' in page) return problemResponse(queueRefusalToProblem(page, topic))
  const parts = page.parts.map(({ jobs, ...part }) => ({
    ...part,
    extraFieldsAt: (offset: number) => (jobs.has(offset) ? encodeJobFields(state, jobs.get(offset)!) : null),
  }))
  const out = new ByteWriter()
  writeQueueRecords(new RecordsJsonWriter(broker.codec), out, parts, 'records')
  const refusal = caller.chargeRead(out.view().length)
  if (refusal !== null) return problemResponse(refusal)
  const after = page.next === null ? null : `${page.next.partition}.${page.next.offset}`
  return jsonTextResponse(`{"jobs":[${decoder.decode(out.view())}],"after":${JSON.stringify(after)}}`)
}

function encodeJobFields(state: string, { attempts, until, reason, receiver }: JobStatus): Uint8Array {
  const fields = { state, attempts, until: until ?? undefined, reason: reason ?? undefined, receiver: receiver?.name }
  return encoder.encode(`,${JSON.stringify(fields).slice(1, -1)}`)
}

async function listDeadReasons(
  { broker }: ControlPathDeps,
  { address, query }: ControlRequestContext<QueryValues<typeof DEAD_REASONS_QUERY>>,
): Promise<Response> {
  const counted = await broker.queues.countDeadReasons(address, query.limit)
  return 'kind' in counted ? problemResponse(queueRefusalToProblem(counted, address.topic)) : jsonResponse(counted)
}
