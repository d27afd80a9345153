// `naru queue jobs`, `job`, `cancel` and `reasons`: search the jobs of a queue, find or cancel one, and group the dead ones.

import { Option } from 'commander'
import type { DeadReasons, JobCancellation, JobSearch } from '../../../../openapi/client/types.gen.ts'
import { limits } from '../../../core/foundation/base/index.ts'
import { JOB_STATES } from '../../../core/services/queues/index.ts'
import { ApiClient, newIdempotencyHeader } from '../api-client.ts'
import { parseJsonLossless } from '../exact-json.ts'
import { parseNonNegativeIntegerOption } from '../non-negative-integer.ts'
import { CommandError, print, printJson, printRecords, printTable, UsageError, warn } from '../output.ts'
import type { createRemoteSubcommandFactory } from '../remote-command.ts'
import { formatJob } from './job-report.ts'
import { parseRecordLocation, type RecordLocation } from './record-location.ts'

interface ListOptions {
  server: string
  json?: boolean
  limit: number
}

interface JobsOptions extends ListOptions {
  state: string
  search?: string
  reason?: string
}

interface CancelOptions extends Omit<ListOptions, 'limit'> {
  record?: RecordLocation
  all?: boolean
}

/** A page of jobs or of delayed records. */
interface Page {
  readonly jobs?: object[]
  readonly scheduled?: object[]
  readonly after: string | null
}

const SELECTION_USAGE = 'pass either the id of a job or --record. For a queue with one name, use naru job'

export function addJobCommands(
  sub: ReturnType<typeof createRemoteSubcommandFactory>,
  queuePath: (topic: string, queue: string) => string,
): void {
  sub('jobs <topic> <queue>', 'list or search the jobs in one state, without leasing them')
    .addOption(
      new Option('--state <state>', 'state of the jobs to list')
        .choices([...JOB_STATES, 'delayed', 'completed'])
        .default('waiting'),
    )
    .option('--search <text>', 'list only jobs whose id, reason, key or value contains this text, ignoring case')
    .option('--reason <text>', 'list only jobs with exactly this reason')
    .option('--limit <number>', 'maximum number of jobs', parseNonNegativeIntegerOption, 100)
    .action(async (topic: string, queue: string, { state, search, reason, ...options }: JobsOptions) => {
      const filters = { ...(search !== undefined && { q: search }), ...(reason !== undefined && { reason }) }
      if (state !== 'delayed' && state !== 'completed')
        return printPages(options, `${queuePath(topic, queue)}/jobs`, { state, ...filters })
      if (Object.keys(filters).length > 0) throw new CommandError(`--search and --reason do not apply to ${state} jobs`)
      if (state === 'completed') return printCompleted(options, queuePath(topic, queue))
      // Delayed records belong to the topic, so check separately that the queue exists.
      await new ApiClient(options).call('GET', queuePath(topic, queue))
      return printPages(options, `/v1/topics/${encodeURIComponent(topic)}/scheduled`, {})
    })

  sub('job <topic> <queue> [id]', 'show the state, attempts, ending and result of the job with this id')
    .option('--record <partition:offset>', 'select the job by its position instead', parseRecordLocation)
    .action((topic: string, queue: string, id: string | undefined, options: CancelOptions) =>
      showJob(queuePath(topic, queue), id, options),
    )

  sub('cancel <topic> <queue> [id]', 'cancel the delayed, waiting, running, retrying or dead job with this id')
    .addOption(new Option('--all', 'cancel every job with this id, if there are several').conflicts('record'))
    .option('--record <partition:offset>', 'select the job by its position instead', parseRecordLocation)
    .action((topic: string, queue: string, id: string | undefined, options: CancelOptions) =>
      cancelJob(queuePath(topic, queue), id, options),
    )

  sub('reasons <topic> <queue>', 'count the dead jobs by the reason of their last failure')
    .option('--limit <number>', 'maximum number of reasons', parseNonNegativeIntegerOption, 20)
    .action(async (topic: string, queue: string, options: ListOptions) => {
      const path = `${queuePath(topic, queue)}/dead/reasons?limit=${options.limit}`
      const counted = await new ApiClient(options).call<DeadReasons>('GET', path)
      if (options.json === true) return printJson(counted)
      const rows = counted.reasons.map(({ count, reason }) => [count, reason === '' ? '(no reason)' : reason])
      if (counted.otherCount > 0) rows.push([counted.otherCount, '(other reasons)'])
      return printTable(['DEAD', 'REASON'], rows)
    })
}

export async function showJob(
  path: string,
  id: string | undefined,
  { record, ...options }: CancelOptions,
): Promise<void> {
  if ((id === undefined) === (record === undefined)) throw new UsageError(SELECTION_USAGE)
  const query = new URLSearchParams(record ? { record: `${record.partition}:${record.offset}` } : { id: id! })
  const text = await new ApiClient(options).call<string>('GET', `${path}/job?${query}`, undefined, String)
  const [found, exact] = [JSON.parse(text), parseJsonLossless(text)] as JobSearch[]
  if (found.summary ?? found.job) return options.json === true ? printJson(exact) : print(formatJob(found, exact))
  throw new CommandError(
    found.searchTruncated && !record
      ? 'the job was not found, but only a part of the topic was searched. Try naru queue jobs with --state and --search.'
      : `the queue has no job with this ${record ? 'position' : 'id'}${found.hint === undefined ? '' : `. ${found.hint}`}`,
  )
}

function hintForUnknownId(id: string): string {
  return /^\d+:\d+$/.test(id)
    ? `To cancel by position, pass --record ${id}`
    : 'To cancel by scheduleId, use DELETE /v1/topics/{topic}/scheduled/{scheduleId}'
}

export async function cancelJob(path: string, id: string | undefined, options: CancelOptions): Promise<void> {
  if ((id === undefined) === (options.record === undefined)) throw new UsageError(SELECTION_USAGE)
  const api = new ApiClient(options)
  const selection = options.record ?? { id, all: options.all }
  const result = await api.call<JobCancellation>('POST', `${path}/cancel`, selection, undefined, newIdempotencyHeader())
  const { count, summary } = result
  if (!result.isCancelled) {
    if (summary ?? result.job) throw new CommandError('the job has already finished')
    throw new CommandError(`the queue has no such job${id === undefined ? '' : `. ${hintForUnknownId(id)}`}`)
  }
  if (summary?.wasRunning === true) warn('the job was running, so its work may have been done')
  if (options.json === true) return printJson(result)
  if (count !== undefined) return print(`cancelled ${count} ${count === 1 ? 'job' : 'jobs'}\n`)
  const { job, delayed } = result
  if (job === null && delayed === undefined) return print('cancelled the job\n')
  return print(
    `cancelled ${job === null ? `the job due at ${new Date(delayed!.deliverAt).toISOString()}` : `${job.partition}:${job.offset}`}\n`,
  )
}

async function printCompleted(options: ListOptions, path: string): Promise<void> {
  const limit = Math.min(options.limit, limits.QUEUE_RECORDS_MAX)
  const response = await new ApiClient(options).send(`${path}/completed?limit=${limit}`, { method: 'GET' })
  const { jobs = [] } = parseJsonLossless(await response.text()) as Page
  await printRecords(jobs.map((job) => `${JSON.stringify(job)}\n`).join(''))
}

/** Prints one line of JSON for each job, up to the limit. */
async function printPages(options: ListOptions, path: string, filters: Record<string, string>): Promise<void> {
  const api = new ApiClient(options)
  let after: string | null = ''
  for (let left = options.limit; left > 0 && after !== null;) {
    const query = new URLSearchParams({ ...filters, after, limit: String(Math.min(left, limits.QUEUE_RECORDS_MAX)) })
    const response = await api.send(`${path}?${query}`, { method: 'GET' })
    const page = parseJsonLossless(await response.text()) as Page
    const jobs = page.jobs ?? page.scheduled ?? []
    await printRecords(jobs.map((job) => `${JSON.stringify(job)}\n`).join(''))
    left -= jobs.length
    after = page.after
  }
  if (after !== null) warn(`stopped after ${options.limit} jobs. Increase --limit to see more.`)
}
