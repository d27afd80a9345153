// The buttons that pause a queue, indefinitely or until a time, and resume it.

import { useEffect, useState } from 'preact/hooks'
import type { Effect, Queue } from '../../../../../openapi/client/types.gen.ts'
import { buildCurlCommand } from '../api/curl.ts'
import { sendJson } from '../api/request.ts'
import { withQueryParams } from '../api/urls.ts'
import { useAsyncAction, ActionButton } from '../parts/action.tsx'
import { EffectList } from '../parts/effects.tsx'
import { FormDialog } from '../parts/form-dialog.tsx'
import { formatDateTimeInput, parseDateTimeInput, timeZoneLabel } from '../parts/format.ts'
import { ErrorNotice } from '../parts/notice.tsx'
import { queuePath } from './queue-paths.ts'
import { isStale } from '../api/polling.ts'

const SUGGESTED_PAUSE_MS = 3_600_000

export function PauseControls({ queue, onChange }: { queue: Queue; onChange: () => void }) {
  const path = queuePath(queue)
  /** The text of the time input, or null while the dialog is closed. */
  const [until, setUntil] = useState<string | null>(null)
  const [effects, setEffects] = useState<readonly Effect[]>([])
  const send = async (to: string): Promise<void> => {
    setEffects((await sendJson<Queue>('POST', to)).effects ?? [])
    onChange()
  }
  const toggle = useAsyncAction(() => send(`${path}/${queue.paused ? 'resume' : 'pause'}`))
  // Once the queue's state is known again or has changed, an earlier error says nothing about it.
  const [outdated, setOutdated] = useState<Error | null>(null)
  const isCurrent = !isStale(queue)
  useEffect(() => {
    if (isCurrent) setOutdated(toggle.error)
  }, [isCurrent, queue.paused])
  const untilMs = parseDateTimeInput(until ?? '')
  const pausePath = Number.isNaN(untilMs)
    ? null
    : withQueryParams(`${path}/pause`, { until: `@${new Date(untilMs).toISOString()}` })
  return (
    <>
      <span class="tools">
        <ActionButton class={queue.paused ? 'primary' : undefined} action={toggle}>
          {queue.paused ? 'Resume' : 'Pause'}
        </ActionButton>
        <button type="button" onClick={() => setUntil(formatDateTimeInput(Date.now() + SUGGESTED_PAUSE_MS))}>
          Pause until…
        </button>
      </span>
      {queue.paused && <EffectList effects={effects} />}
      <ErrorNotice
        error={toggle.error === outdated ? null : toggle.error}
        failed={queue.paused ? 'Resuming the queue' : 'Pausing the queue'}
      />
      {until !== null && (
        <FormDialog
          title="Pause the queue until a time"
          button="Pause"
          canSubmit={pausePath !== null}
          curl={pausePath === null ? null : buildCurlCommand(pausePath, { method: 'POST' })}
          onSubmit={async () => {
            await send(pausePath!)
            setUntil(null)
          }}
          onClose={() => setUntil(null)}
        >
          <label>
            Resume at ({timeZoneLabel(untilMs)})
            <input
              type="datetime-local"
              step="1"
              required
              value={until}
              onInput={({ currentTarget }) => setUntil(currentTarget.value)}
            />
          </label>
          <p class="hint">Until then, the queue accepts new jobs but delivers none.</p>
        </FormDialog>
      )}
    </>
  )
}
