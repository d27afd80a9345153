// The dialog that cancels an unfinished job. The job's panel owns it, so that it stays open when the job changes its state.

import { useState } from 'preact/hooks'
import type { JobCancel, JobCancellation, Queue } from '../../../../../../openapi/client/types.gen.ts'
import { buildJsonCurlCommand } from '../../api/curl.ts'
import { fetchJson, sendJson } from '../../api/request.ts'
import { FormDialog } from '../../parts/form-dialog.tsx'
import { queuePath } from '../queue-paths.ts'
import { findJob } from './find-job.tsx'

interface CancelJobDialogProps {
  readonly queue: Queue
  readonly job: JobCancel
  /** The due time of a delayed job. A job that replaces it has the same id. */
  readonly deliverAt?: number | undefined
  /** Says how the job has changed since the dialog opened. */
  readonly change: string | null
  readonly onDone: (message: string) => void
  readonly onClose: () => void
}

export function CancelJobDialog({ queue, job, deliverAt, change, onDone, onClose }: CancelJobDialogProps) {
  const path = `${queuePath(queue)}/cancel`
  const [shown] = useState({ createdAt: queue.createdAt, deliverAt })
  const isReplaced = async (): Promise<boolean> => {
    if ((await fetchJson<Queue>(queuePath(queue))).createdAt !== shown.createdAt) return true
    const summary = 'id' in job ? (await findJob(queue, job.id, 'none')).summary : null
    return summary?.state === 'delayed' && summary.deliverAt !== shown.deliverAt
  }
  const cancel = async (): Promise<void> => {
    if (await isReplaced()) throw new Error('Nothing was cancelled, because another job has replaced this one.')
    const { isCancelled } = await sendJson<JobCancellation>('POST', path, job)
    if (!isCancelled) throw new Error('The job was not cancelled, because it has already finished.')
    onClose()
    onDone('The job was cancelled.')
  }
  return (
    <FormDialog
      title="Cancel this job"
      button="Remove from the queue"
      isDestructive
      curl={buildJsonCurlCommand('POST', path, job)}
      onSubmit={cancel}
      onClose={onClose}
    >
      <p>The queue will not deliver this job again. A worker that is running it loses its lease.</p>
      {change !== null && (
        <p class="notice warn" role="alert">
          {change}
        </p>
      )}
    </FormDialog>
  )
}
