// A dialog that creates a recurring schedule from a topic, a record value and an interval or cron expression.

import { useState } from 'preact/hooks'
import { apiPath } from '../api/urls.ts'
import { JSON_TYPE, sendJson } from '../api/request.ts'
import { buildCurlCommand } from '../api/curl.ts'
import { useAsyncAction } from '../parts/action.ts'
import { CodeSnippet } from '../parts/code-line.tsx'
import { Dialog } from '../parts/dialog.tsx'
import { ErrorNotice } from '../parts/notice.tsx'

interface Draft {
  readonly name: string
  readonly topic: string
  readonly when: string
  readonly timeZone: string
  readonly value: string
}

/** The browser's time zone. */
const BROWSER_TIME_ZONE = Intl.DateTimeFormat().resolvedOptions().timeZone

export function NewScheduleDialog({ onClose, onDone }: { onClose: () => void; onDone: () => void }) {
  const [draft, setDraft] = useState<Draft>({ name: '', topic: '', when: '', timeZone: 'UTC', value: '' })
  const { name, topic, when, timeZone, value } = draft
  const at = apiPath`v1/schedules/${name}`
  // Input that contains a space is a cron expression. Anything else is an interval, such as `5m`.
  const isCron = when.trim().includes(' ')
  const body = {
    ...(isCron ? { cron: when.trim(), ...(timeZone !== 'UTC' && { timeZone }) } : { every: when.trim() }),
    topic,
    record: { value },
  }
  const { isBusy, error, run } = useAsyncAction(async () => {
    await sendJson('PUT', at, body)
    onDone()
    onClose()
  })
  const field = (label: string, key: keyof Draft, hint: string) => (
    <label>
      {label}
      <input
        required
        placeholder={hint}
        autocomplete="off"
        spellcheck={false}
        value={draft[key]}
        onInput={({ currentTarget }) => setDraft({ ...draft, [key]: currentTarget.value })}
      />
    </label>
  )
  return (
    <Dialog title="New schedule" onClose={onClose}>
      <form
        class="stack"
        onSubmit={(event) => {
          event.preventDefault()
          run()
        }}
      >
        {field('Name', 'name', 'nightly')}
        {field('Interval or cron expression', 'when', '5m or 0 3 * * *')}
        {isCron && (
          <label>
            Time zone
            <select
              value={timeZone}
              onChange={({ currentTarget }) => setDraft({ ...draft, timeZone: currentTarget.value })}
            >
              {[...new Set(['UTC', BROWSER_TIME_ZONE])].map((zone) => (
                <option key={zone}>{zone}</option>
              ))}
            </select>
          </label>
        )}
        {field('Topic', 'topic', 'jobs')}
        {field('Record value', 'value', 'clean up')}
        <ErrorNotice error={error} />
        <button class="primary" disabled={isBusy}>
          Create schedule
        </button>
      </form>
      {name !== '' && (
        <CodeSnippet
          text={buildCurlCommand(at, { method: 'PUT', contentType: JSON_TYPE, body: JSON.stringify(body) })}
          label="Equivalent curl command"
        />
      )}
    </Dialog>
  )
}
