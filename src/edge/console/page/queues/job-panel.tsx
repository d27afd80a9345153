// The detail panel for one unacknowledged job, with its failure reason and payload. A dead job can be retried or
// discarded.

import { useState } from 'preact/hooks'
import type { HeldRecords, Queue, Settled } from '../../../../../openapi/client/types.gen.ts'
import { isAllowedOnTopic } from '../api/access.ts'
import { buildJsonCurlCommand } from '../api/curl.ts'
import { usePolledResource } from '../api/polling.ts'
import { type ConsoleRecord, formatRecordPosition, parseRecordsResponse } from '../api/record.ts'
import { sendJson } from '../api/request.ts'
import { apiPath, withQueryParams } from '../api/urls.ts'
import { useAsyncAction } from '../parts/action.ts'
import { FormDialog } from '../parts/form-dialog.tsx'
import { escapeBidiControls, formatDateTime, timeZoneLabel } from '../parts/format.ts'
import { Icon } from '../parts/icon.tsx'
import { ErrorNotice, LoadingIndicator } from '../parts/notice.tsx'
import { RecordMetadataRow, RecordMetadataList } from '../records/record-panel.tsx'
import { RecordValueViewer } from '../records/record-value.tsx'
import { buildRouteLink, linkWithQuery } from '../router.ts'
import { queuePath } from './queue-paths.ts'

/** A record that a queue has delivered and that is not acknowledged. */
export type Job = ConsoleRecord & Pick<HeldRecords['records'][number], 'state' | 'attempts' | 'reason' | 'until'>

/** Labels of the job states. A `waiting` job is retried after its backoff, and a `ready` job can be retried now. */
export const JOB_STATE_LABELS: Readonly<Record<Job['state'], string>> = {
  dead: 'Dead',
  waiting: 'Retry delayed',
  leased: 'In flight',
  ready: 'Ready to retry',
}
export const JOB_POLL_INTERVAL_MS = 3_000

export function parseJobs(text: string): { records: Job[] } {
  return parseRecordsResponse(text) as unknown as { records: Job[] }
}

interface JobPanelProps {
  readonly queue: Queue
  /** The job's partition and offset, as formatted by `formatRecordPosition`. */
  readonly at: string
  readonly state: Job['state']
  readonly onChange: () => void
}

export function JobPanel({ queue, at, state, onChange }: JobPanelProps) {
  const [partition, offset] = at.split('.').map(Number)
  const path = queuePath(queue)
  const { answer, problem, reload } = usePolledResource(
    withQueryParams(`${path}/records`, { state, partition, offset, limit: 1 }),
    JOB_POLL_INTERVAL_MS,
    parseJobs,
  )
  const job = answer?.records.find((record) => formatRecordPosition(record) === at)
  const [{ outcome, settledAnswer }, setOutcome] = useState({ outcome: '', settledAnswer: answer })
  // If the job is dead again after the retry, the retry has failed. The confirmation message then no longer applies.
  const hasFailedAgain = job !== undefined && answer !== settledAnswer
  const [isDiscarding, setDiscarding] = useState(false)
  const body = { records: [{ partition, offset }] }
  const settle = async (action: 'redrive' | 'discard', message: string): Promise<void> => {
    const { count } = await sendJson<Settled>('POST', `${path}/${action}`, body)
    setOutcome({
      outcome: count === 0 ? 'The job was not changed, because it is no longer dead.' : message,
      settledAnswer: answer,
    })
    setDiscarding(false)
    reload()
    onChange()
  }
  const retry = useAsyncAction(() => settle('redrive', 'The job was queued for retry.'))
  return (
    <aside class="panel" aria-label="Job">
      <header>
        <h2>
          Job at partition {partition}, offset {offset}
        </h2>
        <a class="button quiet" href={linkWithQuery({ at: null })} aria-label="Close job details">
          <Icon name="close" />
        </a>
      </header>
      <ErrorNotice error={problem ?? retry.error} />
      <p role="status" class="good">
        {!hasFailedAgain && outcome}
      </p>
      {answer === null && problem === null && <LoadingIndicator />}
      {answer !== null && job === undefined && outcome === '' && (
        <p>
          This job is not in the state “{JOB_STATE_LABELS[state]}”. It may have been retried, completed or discarded.
        </p>
      )}
      {job?.reason !== undefined && (
        <section>
          <h3>Failure reason</h3>
          <p class="notice bad failure">{escapeBidiControls(job.reason)}</p>
        </section>
      )}
      {job?.state === 'dead' && isAllowedOnTopic('alter', queue.topic) && (
        <div class="tools">
          <button type="button" class="primary" disabled={retry.isBusy} onClick={retry.run}>
            Retry this job
          </button>
          <button type="button" class="danger quiet" onClick={() => setDiscarding(true)}>
            Discard this job…
          </button>
        </div>
      )}
      {job !== undefined && <JobDetails queue={queue} job={job} />}
      <p>
        <a href={buildRouteLink(['topics', queue.topic], { partition, from: offset, at })}>
          View the record in its topic
        </a>
      </p>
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

function JobDetails({ queue: { topic, attemptsMax }, job }: { queue: Queue; job: Job }) {
  const { partition, offset, state, attempts, until } = job
  return (
    <>
      <RecordMetadataList record={job}>
        <RecordMetadataRow name="State">{JOB_STATE_LABELS[state]}</RecordMetadataRow>
        <RecordMetadataRow name="Attempts">
          {attemptsMax === 0 ? attempts : `${attempts} of ${attemptsMax}`}
        </RecordMetadataRow>
        {until !== undefined && (state === 'waiting' || state === 'leased') && (
          <RecordMetadataRow name={state === 'waiting' ? 'Next retry' : 'Lease ends'}>
            {formatDateTime(until)} {timeZoneLabel()}
          </RecordMetadataRow>
        )}
      </RecordMetadataList>
      <RecordValueViewer record={job} stored={apiPath`v1/topics/${topic}/partitions/${partition}/records/${offset}`} />
    </>
  )
}
