// The panel for the job with an id. It follows the job from its delay into the queue, where it has a position.

import { useEffect, useState } from 'preact/hooks'
import type { Queue, JobSearch, JobSummary } from '../../../../../../openapi/client/types.gen.ts'
import { useAsyncAction, ActionButton } from '../../parts/action.tsx'
import { describeMissingJob, linkToFoundJob, jobSearchPath } from './find-job.tsx'
import { LIST_PREVIEW_SIZE } from '../../api/list-preview.ts'
import { replaceRoute, linkWithQuery } from '../../router.ts'
import { isAllowedOnTopic } from '../../api/access.ts'
import { type ConsoleRecord, recordKeyText } from '../../api/record.ts'
import { HighlightedJson } from '../../records/highlighted-json.tsx'
import { formatTimeUntil, escapeBidiControls, formatZonedTime } from '../../parts/format.ts'
import { Icon } from '../../parts/icon.tsx'
import { ValuePreview } from '../../records/record-table.tsx'
import { JOB_POLL_INTERVAL_MS } from '../job-fate.tsx'
import { ErrorNotice, LoadingIndicator } from '../../parts/notice.tsx'
import { usePolledResource } from '../../api/polling.ts'
import { CancelJobDialog } from './cancel-job.tsx'
import { fetchDelayedJob, runDelayedJob } from './delayed-jobs.tsx'
import { usePanelFocus } from '../../parts/focus.ts'

export function JobByIdPanel({ queue, id, onChange }: { queue: Queue; id: string; onChange: () => void }) {
  const { answer, problem, reload } = usePolledResource<JobSearch>(jobSearchPath(queue, id), JOB_POLL_INTERVAL_MS)
  const [outcome, setOutcome] = useState('')
  const [isCancelling, setCancelling] = useState(false)
  const panel = usePanelFocus()
  const summary = answer?.summary ?? null
  const report = (message: string): void => {
    setOutcome(message)
    reload()
    onChange()
  }
  const run = useAsyncAction(async () => report(await runDelayedJob(queue, summary!)))
  const link = answer?.job ? linkToFoundJob(queue, id, answer) : null
  useEffect(() => {
    if (link !== null && !isCancelling) replaceRoute(link)
  }, [link, isCancelling])
  return (
    <aside ref={panel} class="panel" aria-label="Job" tabIndex={-1}>
      <header>
        <h2 class="wraps">Job {escapeBidiControls(id)}</h2>
        <a class="button quiet" href={linkWithQuery({ job: null })} aria-label="Close job details">
          <Icon name="close" />
        </a>
      </header>
      <ErrorNotice error={problem ?? run.error} />
      {answer === null || link !== null ? (
        problem === null && <LoadingIndicator />
      ) : summary === null ? (
        <p>{describeMissingJob(answer)}</p>
      ) : (
        <p class="wraps">
          <strong>{summary.state[0].toUpperCase() + summary.state.slice(1)}</strong>{' '}
          <span class="muted">
            {summary.state === 'delayed' && summary.deliverAt !== undefined
              ? `due ${formatTimeUntil(summary.deliverAt)}, at ${formatZonedTime(summary.deliverAt)}`
              : summary.reason !== summary.state && escapeBidiControls(summary.reason ?? '')}
          </span>
        </p>
      )}
      {summary?.state === 'delayed' && (
        <>
          <div class="tools">
            {queue.topic === queue.queue && isAllowedOnTopic('write', queue.topic) && (
              <ActionButton class="primary" action={run}>
                Run this job now
              </ActionButton>
            )}
            {isAllowedOnTopic('alter', queue.topic) && (
              <button type="button" class="danger quiet" onClick={() => setCancelling(true)}>
                Cancel this job…
              </button>
            )}
          </div>
          <DelayedValue queue={queue} summary={summary} />
        </>
      )}
      <p role="status" class="good">
        {outcome}
      </p>
      {isCancelling && (
        <CancelJobDialog
          queue={queue}
          job={{ id }}
          deliverAt={summary?.deliverAt}
          change={
            summary?.state === 'delayed'
              ? null
              : `The job is no longer delayed${summary === null ? '' : `, and is now ${summary.state}`}.`
          }
          onDone={report}
          onClose={() => setCancelling(false)}
        />
      )}
    </aside>
  )
}

function DelayedValue({ queue, summary }: { queue: Queue; summary: JobSummary }) {
  const [job, setJob] = useState<ConsoleRecord | Error | null>(null)
  useEffect(() => {
    let isShown = true
    fetchDelayedJob(queue, summary, LIST_PREVIEW_SIZE, () => isShown).then(setJob, setJob)
    return () => (isShown = false)
  }, [summary.deliverAt])
  if (job === null || job instanceof Error) return <ErrorNotice error={job} />
  const key = recordKeyText(job)
  return (
    <section>
      {key !== null && (
        <>
          <h3>Key</h3>
          <p class="wraps">
            <code>{escapeBidiControls(key)}</code>
          </p>
        </>
      )}
      <h3>Value</h3>
      <p class="wraps">
        <code>{job.json === undefined ? <ValuePreview record={job} /> : <HighlightedJson text={job.json} />}</code>
      </p>
    </section>
  )
}
