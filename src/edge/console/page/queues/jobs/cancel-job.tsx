// The button that cancels an unfinished job after a confirmation.

import { useState } from 'preact/hooks'
import type { JobCancel, JobCancellation, Queue } from '../../../../../../openapi/client/types.gen.ts'
import { buildJsonCurlCommand } from '../../api/curl.ts'
import { sendJson } from '../../api/request.ts'
import { FormDialog } from '../../parts/form-dialog.tsx'
import { queuePath } from '../queue-paths.ts'

interface CancelJobButtonProps {
  readonly queue: Queue
  readonly job: JobCancel
  readonly onDone: (message: string) => void
}

export function CancelJobButton({ queue, job, onDone }: CancelJobButtonProps) {
  const [isOpen, setOpen] = useState(false)
  const path = `${queuePath(queue)}/cancel`
  const cancel = async (): Promise<void> => {
    const { isCancelled } = await sendJson<JobCancellation>('POST', path, job)
    setOpen(false)
    onDone(isCancelled ? 'The job was cancelled.' : 'The job was not cancelled, because it has already finished.')
  }
  return (
    <>
      <button type="button" class="danger quiet" onClick={() => setOpen(true)}>
        Cancel this job…
      </button>
      {isOpen && (
        <FormDialog
          title="Cancel this job"
          button="Remove from the queue"
          isDestructive
          curl={buildJsonCurlCommand('POST', path, job)}
          onSubmit={cancel}
          onClose={() => setOpen(false)}
        >
          <p>The queue will not deliver this job again. A worker that is running it loses its lease.</p>
        </FormDialog>
      )}
    </>
  )
}
