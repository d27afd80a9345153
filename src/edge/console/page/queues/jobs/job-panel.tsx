// The detail panel for one job, with its state, attempts and payload. It retries, discards or cancels the job.

import { useEffect, useState } from 'preact/hooks'
import type { AttemptPage, Queue, Settled } from '../../../../../../openapi/client/types.gen.ts'
import { isAllowedOnTopic } from '../../api/access.ts'
import { buildJsonCurlCommand } from '../../api/curl.ts'
import { usePolledResource } from '../../api/polling.ts'
import type { ConsoleRecord } from '../../api/record.ts'
import { sendJson } from '../../api/request.ts'
import { apiPath, withQueryParams } from '../../api/urls.ts'
import { useAsyncAction, ActionButton } from '../../parts/action.tsx'
import { FormDialog } from '../../parts/form-dialog.tsx'
import { escapeBidiControls } from '../../parts/format.ts'
import { Icon } from '../../parts/icon.tsx'
import { ErrorNotice, LoadingIndicator } from '../../parts/notice.tsx'
import { fetchShownRecord } from '../../records/merged-reader.ts'
import { RecordMetadataList } from '../../records/record-panel.tsx'
import { RecordValueViewer } from '../../records/record-value.tsx'
import { buildRouteLink, linkWithQuery } from '../../router.ts'
import { AttemptTimeline } from '../attempts/attempt-timeline.tsx'
import { SendNowButton } from '../attempts/send-now.tsx'
import { queuePath } from '../queue-paths.ts'
import { type FoundJob, JOB_POLL_INTERVAL_MS, JobStatusLine, useJobSearch } from '../job-fate.tsx'
import { CancelJobDialog } from './cancel-job.tsx'
import { JobResultSection, mayReadResults } from './job-results.tsx'
import { isNamed } from './jobs-tab.tsx'
import type { BulkAction } from './confirm-jobs.tsx'
import { usePanelFocus } from '../../parts/focus.ts'

interface JobPanelProps {
  readonly queue: Queue
  /** The job's partition and offset, as formatted by `formatRecordPosition`. */
  readonly at: string
  readonly onChange: () => void
}

export function JobPanel({ queue, at, onChange }: JobPanelProps) {
  const [partition, offset] = at.split('.').map(Number)
  const path = queuePath(queue)
  const search = useJobSearch(queue, partition, offset)
  const status = search.answer?.job ?? null
  // The record is undefined while it is loading, and null if the topic no longer has it.
  const [{ record, problem = null }, setRead] = useState<{ record?: ConsoleRecord | null; problem?: Error }>({})
  useEffect(() => {
    fetchShownRecord(queue.topic, partition, offset).then(
      (record) => setRead({ record }),
      (problem: Error) => setRead({ problem }),
    )
  }, [])
  const history = usePolledResource<AttemptPage>(
    withQueryParams(`${path}/attempts`, { partition, offset }),
    JOB_POLL_INTERVAL_MS,
  )
  const attempts = history.answer?.attempts ?? []
  // The confirmation of a retry no longer applies once the job has had another attempt.
  const [{ outcome, attemptAt }, setOutcome] = useState({ outcome: '', attemptAt: attempts[0]?.at })
  const [isDiscarding, setDiscarding] = useState(false)
  const [isCancelling, setCancelling] = useState(false)
  const panel = usePanelFocus()
  const body = { records: [{ partition, offset }] }
  const report = (message: string): void => {
    setOutcome({ outcome: message, attemptAt: attempts[0]?.at })
    search.reload()
    onChange()
  }
  const settle = async (action: BulkAction, message: string): Promise<void> => {
    const { count, expired } = await sendJson<Settled>('POST', `${path}/${action}`, body)
    report(count === 0 ? '' : message)
    if (expired !== undefined)
      throw new Error('The job stays dead, because its TTL has ended. Discard it, and add it again.')
    if (count === 0)
      throw new Error(`The job was not changed, because it is no longer ${action === 'retry' ? 'retrying' : 'dead'}.`)
    setDiscarding(false)
  }
  const retry = useAsyncAction(() =>
    settle(status?.state === 'retrying' ? 'retry' : 'redrive', 'The job was queued for retry.'),
  )
  const reason = status?.state === 'finished' ? undefined : status?.reason
  return (
    <aside ref={panel} class="panel" aria-label="Job" tabIndex={-1}>
      <header>
        <h2 class="wraps">
          {status !== null && isNamed(status)
            ? `Job ${escapeBidiControls(status.id!)}`
            : `Job at partition ${partition}, offset ${offset}`}
        </h2>
        <a class="button quiet" href={linkWithQuery({ at: null })} aria-label="Close job details">
          <Icon name="close" />
        </a>
      </header>
      <ErrorNotice error={problem ?? search.problem ?? retry.error} />
      <div class="tools">
        {status !== null && <JobStatusLine queue={queue} job={status} progress={search.answer?.progress} />}
        {status?.state === 'dead' && isAllowedOnTopic('alter', queue.topic) && (
          <>
            <ActionButton class="primary" action={retry}>
              Retry this job
            </ActionButton>
            <button type="button" class="danger quiet" onClick={() => setDiscarding(true)}>
              Discard this job…
            </button>
          </>
        )}
        {status?.state === 'retrying' && isAllowedOnTopic('alter', queue.topic) && (
          <ActionButton action={retry}>Run this job now</ActionButton>
        )}
        {isPending(status) && isAllowedOnTopic('alter', queue.topic) && (
          <button type="button" class="danger quiet" onClick={() => setCancelling(true)}>
            Cancel this job…
          </button>
        )}
        {record !== undefined && record !== null && (
          <SendNowButton queue={queue} record={{ partition, offset }} onSent={history.reload} />
        )}
      </div>
      <p role="status" class="good">
        {attemptAt === attempts[0]?.at && outcome}
      </p>
      {record && search.answer?.hint !== undefined && <p class="hint">{search.answer.hint}</p>}
      {record && mayReadResults(queue) && <JobResultSection queue={queue} job={record} />}
      {attempts.length > 0 ? (
        <AttemptTimeline attempts={attempts} isTruncated={history.answer!.after !== null} />
      ) : (
        reason !== undefined &&
        (history.answer ?? history.problem) !== null && (
          <section>
            <h3>Failure reason</h3>
            <p class="notice bad failure">{escapeBidiControls(reason)}</p>
            <p class="hint">The attempt history has no entries for this job.</p>
          </section>
        )
      )}
      {record === undefined && problem === null && <LoadingIndicator />}
      {record === null && <p>The topic has no record at this offset. {search.answer?.hint}</p>}
      {record !== undefined && record !== null && (
        <>
          <RecordValueViewer
            record={record}
            stored={apiPath`v1/topics/${queue.topic}/partitions/${partition}/records/${offset}`}
          />
          <RecordMetadataList record={record} />
          <p>
            <a href={buildRouteLink(['topics', queue.topic], { partition, from: offset, at })}>
              View the record in its topic
            </a>
          </p>
        </>
      )}
      {isCancelling && (
        <CancelJobDialog
          queue={queue}
          job={{ partition, offset }}
          change={status === null || isPending(status) ? null : `The job is now ${status.state}.`}
          onDone={report}
          onClose={() => setCancelling(false)}
        />
      )}
      {isDiscarding && (
        <FormDialog
          title="Discard this job"
          button="Discard"
          isDestructive
          curl={buildJsonCurlCommand('POST', `${path}/discard`, body)}
          onSubmit={() => settle('discard', 'The job was discarded.')}
          onClose={() => setDiscarding(false)}
        >
          <p>
            This removes the job from the queue, so that it can no longer be retried. The record remains in the topic.
          </p>
        </FormDialog>
      )}
    </aside>
  )
}

function isPending(job: FoundJob | null): boolean {
  return job !== null && job.state !== 'dead' && job.state !== 'finished'
}
