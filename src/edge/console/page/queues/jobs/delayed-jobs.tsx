// Lists the delayed jobs of a queue, and runs one of them before its time.

import { useEffect } from 'preact/hooks'
import type { Queue, JobSummary } from '../../../../../../openapi/client/types.gen.ts'
import { linkWithQuery, currentRoute, buildRouteLink } from '../../router.ts'
import { apiPath, withQueryParams } from '../../api/urls.ts'
import { parseRecordsResponse, recordKeyText, type ConsoleRecord } from '../../api/record.ts'
import { LIST_PREVIEW_SIZE } from '../../api/list-preview.ts'
import type { QueueName } from '../queue-paths.ts'
import { sendWrite, fetchText, JSON_TYPE } from '../../api/request.ts'
import { DataTable, type TableColumn } from '../../parts/table.tsx'
import { VALUE_COLUMN } from '../../records/record-table.tsx'
import { ErrorNotice, LoadingIndicator } from '../../parts/notice.tsx'
import { formatTimeUntil, escapeBidiControls, formatZonedTime } from '../../parts/format.ts'
import { queuePath } from '../queue-paths.ts'
import { findJob } from './find-job.tsx'
import { usePolledResource } from '../../api/polling.ts'

type DelayedJob = ConsoleRecord & { readonly id?: string; readonly deliverAt: number }

const PAGE_JOBS = 500

function parsePage(text: string): { jobs: DelayedJob[]; after: string | null } {
  return parseRecordsResponse(text)
}

function pagePath(queue: QueueName, after: string | undefined, preview?: string): string {
  return withQueryParams(`${queuePath(queue)}/jobs`, { state: 'delayed', after, limit: PAGE_JOBS, preview })
}

export function DelayedJobsTab({ queue }: { queue: Queue }) {
  const { query } = currentRoute.value
  const after = query.get('after') ?? undefined
  const { answer, problem, reload } = usePolledResource(pagePath(queue, after, LIST_PREVIEW_SIZE), undefined, parsePage)
  useEffect(() => {
    reload()
  }, [queue.jobs.delayed])
  if (answer === null) return problem === null ? <LoadingIndicator /> : <ErrorNotice error={problem} onRetry={reload} />
  const recordsLink = buildRouteLink(['topics', queue.topic, 'scheduled'])
  const foot = (
    <p class="foot actions">
      {after !== undefined && <a href={linkWithQuery({ after: null })}>First page</a>}
      {answer.after !== null && <a href={linkWithQuery({ after: answer.after })}>Next page</a>}
      <a href={recordsLink}>Delayed records of the topic</a>
    </p>
  )
  if (answer.jobs.length === 0)
    return (
      <>
        <p class="muted">
          {after === undefined && answer.after === null ? 'No jobs are delayed.' : 'This page has no delayed jobs.'}
        </p>
        {foot}
      </>
    )
  const columns: readonly TableColumn<DelayedJob>[] = [
    { title: 'Id', kind: 'code result-id', cell: ({ id }) => (id === undefined ? 'none yet' : escapeBidiControls(id)) },
    {
      title: 'Due',
      kind: 'when',
      cell: ({ deliverAt }) => <span title={formatZonedTime(deliverAt)}>{formatTimeUntil(deliverAt)}</span>,
    },
    { title: 'Key', kind: 'code key', cell: (job) => escapeBidiControls(recordKeyText(job) ?? '') || null },
    VALUE_COLUMN,
  ]
  return (
    <DataTable
      key={after}
      label="Delayed jobs"
      columns={columns}
      rows={answer.jobs}
      keyOf={(job) => answer.jobs.indexOf(job)}
      linkOf={({ id }) => (id === undefined ? recordsLink : linkWithQuery({ job: id }))}
      isCurrent={({ id }) => id === query.get('job')}
      fills
      foot={foot}
    />
  )
}

/** Reads the list, which is ordered by due time, up to the job. Returns null if it is no longer delayed. */
export async function fetchDelayedJob(
  queue: QueueName,
  { id, deliverAt = Infinity }: JobSummary,
  preview?: string,
  isWanted = (): boolean => true,
): Promise<DelayedJob | null> {
  for (let after: string | undefined; isWanted();) {
    const page = parsePage(await fetchText(pagePath(queue, after, preview)))
    const job = page.jobs.find((one) => one.id === id)
    if (job !== undefined) return job
    if (page.after === null || (page.jobs.at(-1)?.deliverAt ?? 0) > deliverAt) break
    after = page.after
  }
  return null
}

/** Adds the job again with a time that has passed, which moves a delayed job and leaves any other alone. */
export async function runDelayedJob(queue: QueueName, summary: JobSummary): Promise<string> {
  const job = await fetchDelayedJob(queue, summary)
  if (job === null) throw new Error('The job was not changed, because it is no longer delayed.')
  const { key, keyBase64, tags, headers, ttlMs, valueBase64, tombstone, json } = job
  const fields = JSON.stringify({ key, keyBase64, tags, headers, ttlMs, valueBase64, tombstone })
  const body = json === undefined ? fields : `${fields.slice(0, -1)},"value":${json}}`
  const to = apiPath`v1/queues/${queue.queue}/jobs?format=record&delay=0s`
  await sendWrite(to, { method: 'POST', contentType: JSON_TYPE, body })
  // An add cannot move a record that a producer has scheduled under an id of its own.
  const after = (await findJob(queue, summary.id, 'none')).summary
  if (after?.state === 'delayed' && after.deliverAt === job.deliverAt)
    throw new Error(
      'The job was not changed, because it was produced to the topic instead of added to the queue. ' +
        'To run it now, cancel it and add it again.',
    )
  return 'The job is now due.'
}
