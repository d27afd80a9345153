// The buttons that retry or discard dead jobs: the selected ones, those with one reason, or all.

import { useState } from 'preact/hooks'
import type { Queue, Settled } from '../../../../../../openapi/client/types.gen.ts'
import { buildCurlCommand, buildJsonCurlCommand } from '../../api/curl.ts'
import { sendJson } from '../../api/request.ts'
import { useAsyncAction } from '../../parts/action.ts'
import { ConfirmButton } from '../../parts/confirm-button.tsx'
import { ConfirmDialog } from '../../parts/confirm.tsx'
import { FormDialog } from '../../parts/form-dialog.tsx'
import { formatCount, formatCountWithNoun } from '../../parts/format.ts'
import { ErrorNotice } from '../../parts/notice.tsx'
import { queuePath } from '../queue-paths.ts'
import { useDeadReasons } from './dead-reasons.tsx'
import type { Job } from './use-jobs.ts'

/** The broker's limit for the jobs in one request. */
const JOBS_PER_REQUEST_MAX = 1_000

interface DeadJobActionsProps {
  readonly queue: Queue
  readonly selected: readonly Job[]
  readonly reason: string | null
  /** During a search, only selected jobs can be changed, because "all" would include jobs that are not listed. */
  readonly isSearching: boolean
  readonly onDone: () => void
}

/** The jobs that the buttons act on. Each body selects some of them, and null selects all dead jobs. */
interface Target {
  readonly label: string
  readonly count: number
  readonly bodies: readonly (object | null)[]
}

export function DeadJobActions({ queue, selected, reason, isSearching, onDone }: DeadJobActionsProps) {
  const path = queuePath(queue)
  const reasonCount = useDeadReasons(queue).find((one) => one.reason === reason)?.count ?? 0
  const target: Target =
    selected.length > 0 || isSearching
      ? { label: 'selected', count: selected.length, bodies: splitIntoRequests(selected) }
      : reason === null
        ? { label: 'all', count: queue.dead, bodies: [null] }
        : { label: 'all with this reason', count: reasonCount, bodies: [{ reason }] }
  const [outcome, setOutcome] = useState('')
  /** The target when the dialog opened. It stays the same while the list changes behind the dialog. */
  const [discarded, setDiscarded] = useState<Target | null>(null)
  const settle = async (action: 'redrive' | 'discard', { bodies }: Target): Promise<void> => {
    let count = 0
    let isRunning = false
    for (const body of bodies) {
      const isDeletion = body === null && action === 'discard'
      const sent = isDeletion
        ? sendJson<Settled>('DELETE', `${path}/dead`)
        : sendJson<Settled>('POST', `${path}/${action}`, body ?? {})
      count += (await sent).count
      isRunning ||= (await sent).operation !== undefined
    }
    // The summary of the queue shows the progress of an operation that is still running.
    setOutcome(
      isRunning
        ? ''
        : `${formatCountWithNoun(count, 'job')} ${action === 'redrive' ? 'queued for retry' : 'discarded'}`,
    )
    setDiscarded(null)
    onDone()
  }
  const retry = useAsyncAction(() => settle('redrive', target))
  const retryLabel = `Retry ${target.label} (${formatCount(target.count)})`
  return (
    <div class="tools">
      <span role="status" class="good">
        {outcome}
      </span>
      {target.count > 0 && (
        <>
          {target.label === 'selected' ? (
            <button type="button" class="primary" disabled={retry.isBusy} onClick={retry.run}>
              {retryLabel}
            </button>
          ) : (
            <ConfirmButton label={retryLabel} isPrimary action="Retry jobs" act={() => settle('redrive', target)}>
              This runs <strong>{formatCountWithNoun(target.count, 'dead job')}</strong> again.
            </ConfirmButton>
          )}
          <button type="button" class="danger quiet" onClick={() => setDiscarded(target)}>
            Discard {target.label}…
          </button>
        </>
      )}
      <ErrorNotice error={retry.error} />
      {discarded !== null && (
        <DiscardDialog
          queue={queue}
          target={discarded}
          act={() => settle('discard', discarded)}
          onClose={() => setDiscarded(null)}
        />
      )}
    </div>
  )
}

function splitIntoRequests(jobs: readonly Job[]): object[] {
  const records = jobs.map(({ partition, offset }) => ({ partition, offset }))
  return Array.from({ length: Math.ceil(records.length / JOBS_PER_REQUEST_MAX) }, (_, i) => ({
    records: records.slice(i * JOBS_PER_REQUEST_MAX, (i + 1) * JOBS_PER_REQUEST_MAX),
  }))
}

/** The user must type the queue's name to discard jobs that they have not selected individually. */
function DiscardDialog(props: { queue: Queue; target: Target; act: () => Promise<void>; onClose: () => void }) {
  const { queue, target, act, onClose } = props
  const path = queuePath(queue)
  const [body] = target.bodies
  const shared = { title: 'Discard dead jobs', button: 'Discard jobs', onClose }
  const explanation = (
    <p>
      This removes <strong>{formatCountWithNoun(target.count, 'dead job')}</strong> from the queue. Discarded jobs
      cannot be retried, but their records remain in the topic.
    </p>
  )
  if (target.label === 'selected') {
    return (
      <FormDialog {...shared} isDestructive curl={null} onSubmit={act}>
        {explanation}
      </FormDialog>
    )
  }
  const curl =
    body === null
      ? buildCurlCommand(`${path}/dead`, { method: 'DELETE' })
      : buildJsonCurlCommand('POST', `${path}/discard`, body)
  return (
    <ConfirmDialog {...shared} name={queue.queue} curl={curl} act={act}>
      {explanation}
    </ConfirmDialog>
  )
}
