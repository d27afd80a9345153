// A dialog that creates a recurring schedule from a topic, a record value and an interval or cron expression.

import { useState } from 'preact/hooks'
import { apiPath } from '../api/urls.ts'
import { sendJson } from '../api/request.ts'
import { buildJsonCurlCommand } from '../api/curl.ts'
import { FormDialog } from '../parts/form-dialog.tsx'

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
  const submit = async (): Promise<void> => {
    await sendJson('PUT', at, body)
    onDone()
    onClose()
  }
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
    <FormDialog
      title="New schedule"
      button="Create schedule"
      curl={name === '' ? null : buildJsonCurlCommand('PUT', at, body)}
      onSubmit={submit}
      onClose={onClose}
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
    </FormDialog>
  )
}
