// Confirms an action on many jobs, and applies it to exactly the jobs that it has counted. Jobs that enter the state
// while the dialog is open are left alone.

import type { ComponentChildren } from 'preact'
import { useState, useEffect } from 'preact/hooks'
import type { JobList, Settled, Queue } from '../../../../../../openapi/client/types.gen.ts'
import { FormDialog } from '../../parts/form-dialog.tsx'
import { sendJson, fetchJson } from '../../api/request.ts'
import { ErrorNotice, LoadingIndicator } from '../../parts/notice.tsx'
import { queuePath } from '../queue-paths.ts'
import { withQueryParams } from '../../api/urls.ts'
import { ConfirmDialog } from '../../parts/confirm.tsx'
import type { Job } from './use-jobs.ts'
import { formatCountWithNoun } from '../../parts/format.ts'

/** The broker's limit for the jobs in one request. */
const JOBS_PER_REQUEST_MAX = 1_000
/** More jobs take too long to list, so the dialog says that the action applies to all, whatever their number. */
const LISTED_JOBS_MAX = 20_000

export type JobPosition = Pick<Job, 'partition' | 'offset'>
export type BulkAction = 'redrive' | 'discard' | 'retry'

/** Selects jobs by their positions, or else all that are in the action's state, optionally with one reason. */
export interface JobSelection {
  readonly records?: readonly JobPosition[]
  readonly reason?: string
}

const WORDS = {
  redrive: {
    verb: 'Retry',
    noun: 'dead job',
    done: 'queued for retry',
    effect: (jobs: ComponentChildren) => <>This runs {jobs} again.</>,
  },
  retry: {
    verb: 'Retry',
    noun: 'retrying job',
    done: 'queued for retry',
    effect: (jobs: ComponentChildren) => <>This ends the retry delay of {jobs}.</>,
  },
  discard: {
    verb: 'Discard',
    noun: 'dead job',
    done: 'discarded',
    effect: (jobs: ComponentChildren) => (
      <>This removes {jobs} from the queue. Discarded jobs cannot be retried, but their records remain in the topic.</>
    ),
  },
}

/** Applies an action to the selected jobs. Returns the outcome, or nothing if the queue's summary shows its progress. */
export async function settleJobs(queue: Queue, action: BulkAction, selection: JobSelection): Promise<string> {
  const { records, reason } = selection
  const positions = records?.map(({ partition, offset }) => ({ partition, offset }))
  const bodies =
    positions === undefined
      ? [{ reason }]
      : Array.from({ length: Math.ceil(positions.length / JOBS_PER_REQUEST_MAX) }, (_, i) => ({
          records: positions.slice(i * JOBS_PER_REQUEST_MAX, (i + 1) * JOBS_PER_REQUEST_MAX),
        }))
  const [method, path] =
    action === 'discard' && (records ?? reason) === undefined
      ? (['DELETE', 'dead'] as const)
      : (['POST', action] as const)
  const results: Settled[] = []
  for (const body of bodies)
    results.push(await sendJson(method, `${queuePath(queue)}/${path}`, method === 'POST' ? body : undefined))
  if (results.some(({ operation }) => operation !== undefined)) return ''
  const total = (field: 'count' | 'expired'): number => results.reduce((sum, one) => sum + (one[field] ?? 0), 0)
  const left = total('expired') === 0 ? '' : `, and ${formatCountWithNoun(total('expired'), 'expired job')} left dead`
  return `${formatCountWithNoun(total('count'), 'job')} ${WORDS[action].done}${left}`
}

/** Returns null if the jobs cannot all be listed. */
async function listPositions(
  queue: Queue,
  action: BulkAction,
  reason: string | undefined,
): Promise<JobPosition[] | null> {
  const state = action === 'retry' ? 'retrying' : 'dead'
  if (
    reason === undefined &&
    (queue.jobs[state] > LISTED_JOBS_MAX || (state === 'dead' && (queue.deadEvicted ?? 0) > 0))
  )
    return null
  // While its endpoint is down, a push queue waits as a whole, and its jobs have no delay of their own.
  if (action === 'retry' && typeof queue.push?.status.nextProbeAt === 'string') return null
  const positions: JobPosition[] = []
  const byReason = reason === undefined ? '' : `&reason=${encodeURIComponent(reason)}`
  let after: string | undefined
  do {
    const path = withQueryParams(`${queuePath(queue)}/jobs`, {
      state,
      after,
      limit: JOBS_PER_REQUEST_MAX,
      preview: '1B',
    })
    const page: JobList = await fetchJson(path + byReason)
    positions.push(...page.jobs)
    if (positions.length > LISTED_JOBS_MAX) return null
    after = page.after ?? undefined
  } while (after !== undefined)
  return positions
}

interface ConfirmJobsDialogProps {
  readonly queue: Queue
  readonly action: BulkAction
  readonly selection: JobSelection
  readonly onDone: (outcome: string) => void
  readonly onClose: () => void
}

/** The user must type the queue's name to discard jobs that they have not selected individually. */
export function ConfirmJobsDialog({ queue, action, selection, onDone, onClose }: ConfirmJobsDialogProps) {
  const [listed, setListed] = useState<JobSelection | Error | null>(selection.records === undefined ? null : selection)
  useEffect(() => {
    if (listed === null)
      listPositions(queue, action, selection.reason).then(
        (records) => setListed(records === null ? selection : { records }),
        setListed,
      )
  }, [])
  const { verb, noun, effect } = WORDS[action]
  const target = listed instanceof Error ? null : listed
  const isReady = target !== null && target.records?.length !== 0
  const act = async (): Promise<void> => {
    onDone(await settleJobs(queue, action, target!))
    onClose()
  }
  const jobs =
    target?.records === undefined
      ? `every ${noun}${selection.reason === undefined ? '' : ' with this reason'}, also those that fail before you confirm,`
      : formatCountWithNoun(target.records.length, noun)
  const explanation =
    listed === null ? (
      <LoadingIndicator />
    ) : listed instanceof Error ? (
      <ErrorNotice error={listed} />
    ) : (
      <p>{effect(<strong>{jobs}</strong>)}</p>
    )
  const shared = {
    title: action === 'discard' ? 'Discard dead jobs' : 'Retry jobs',
    button: `${verb} jobs`,
    curl: null,
    onClose,
  }
  return action === 'discard' && selection.records === undefined ? (
    <ConfirmDialog {...shared} name={queue.queue} isReady={isReady} act={act}>
      {explanation}
    </ConfirmDialog>
  ) : (
    <FormDialog {...shared} isDestructive={action === 'discard'} canSubmit={isReady} onSubmit={act}>
      {explanation}
    </FormDialog>
  )
}
