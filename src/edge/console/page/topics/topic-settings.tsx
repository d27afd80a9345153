// Shows a topic's effective settings and their sources. The edit dialog shows the equivalent request before the change
// is saved.

import { useState } from 'preact/hooks'
import type { Topic } from '../../../../../openapi/client/types.gen.ts'
import { mayOnTopic } from '../api/access.ts'
import { path } from '../api/address.ts'
import { JSON_TYPE, send } from '../api/ask.ts'
import { curlOf } from '../api/curl.ts'
import { useAction } from '../parts/action.ts'
import { CodeLine } from '../parts/code-line.tsx'
import { Confirm } from '../parts/confirm.tsx'
import { Dialog } from '../parts/dialog.tsx'
import { bytes, counted, exactSpan } from '../parts/format.ts'
import { Refusal } from '../parts/notice.tsx'
import { type Column, Table } from '../parts/table.tsx'
import { go, linkTo } from '../place.ts'

interface Setting {
  readonly name: string
  readonly value: number | string
  readonly source: string
}

const SOURCES: Readonly<Record<string, string>> = {
  topic: 'topic override',
  broker: 'broker setting',
  default: 'default',
}

export function TopicSettings({ topic, onChange }: { topic: Topic; onChange: () => void }) {
  const [changed, setChanged] = useState<Setting | null>(null)
  const [isDeleting, setDeleting] = useState(false)
  const mayAlter = mayOnTopic('alter', topic.topic)
  const columns: readonly Column<Setting>[] = [
    { title: 'Setting', kind: 'code', cell: ({ name }) => name },
    { title: 'Value', kind: 'number', cell: valueText },
    {
      title: 'Source',
      cell: ({ source }) => <span class={source === 'default' ? 'muted' : ''}>{SOURCES[source]}</span>,
    },
    ...(mayAlter
      ? [
          {
            title: <span class="unseen">Actions</span>,
            cell: (setting: Setting) => (
              <button type="button" class="link" onClick={() => setChanged(setting)}>
                Edit<span class="unseen"> {setting.name}</span>
              </button>
            ),
          },
        ]
      : []),
  ]
  const settings = Object.entries(topic.config).map(([name, { value, source }]) => ({ name, value, source }))
  return (
    <div>
      <Table label="Settings" columns={columns} rows={settings} keyOf={({ name }) => name} />
      {mayOnTopic('delete', topic.topic) && (
        <p class="after">
          <button type="button" class="danger quiet" onClick={() => setDeleting(true)}>
            Delete topic…
          </button>
        </p>
      )}
      {changed !== null && (
        <ChangeSetting
          topic={topic.topic}
          setting={changed}
          onClose={() => setChanged(null)}
          onChanged={() => {
            setChanged(null)
            onChange()
          }}
        />
      )}
      {isDeleting && <DeleteTopic topic={topic} onClose={() => setDeleting(false)} />}
    </div>
  )
}

/** Formats a setting according to the unit in its name. The edit dialog uses the exact number instead. */
function valueText({ name, value }: Setting): string {
  if (typeof value === 'string') return value
  if (value === -1) return 'no limit'
  if (name.endsWith('Ms') || name.endsWith('MsMax')) return exactSpan(value)
  return name.includes('Bytes') ? bytes(value) : String(value)
}

interface ChangeSettingProps {
  readonly topic: string
  readonly setting: Setting
  readonly onClose: () => void
  readonly onChanged: () => void
}

/** A dialog that edits one setting. An empty value resets the setting to its default. */
function ChangeSetting({ topic, setting, onClose, onChanged }: ChangeSettingProps) {
  const { name, value } = setting
  const [text, setText] = useState(String(value))
  const given = text === '' ? null : typeof value === 'number' ? Number(text) : text
  const to = path`v1/topics/${topic}`
  const body = { config: { [name]: given } }
  const { isBusy, error, run } = useAction(async () => {
    await send('PATCH', to, body)
    onChanged()
  })
  return (
    <Dialog title={`Edit ${name}`} onClose={onClose}>
      <form
        class="stack"
        onSubmit={(event) => {
          event.preventDefault()
          run()
        }}
      >
        <label>
          {name}
          <input
            inputMode={typeof value === 'number' ? 'numeric' : 'text'}
            pattern={typeof value === 'number' ? '-?[0-9]*' : undefined}
            value={text}
            onInput={({ currentTarget }) => setText(currentTarget.value)}
          />
          <small class="hint">Leave empty to use the default.</small>
        </label>
        <Refusal error={error} />
        <button class="primary" disabled={isBusy}>
          Save
        </button>
      </form>
      <CodeLine
        text={curlOf(to, { method: 'PATCH', contentType: JSON_TYPE, body: JSON.stringify(body) })}
        label="Equivalent curl command"
      />
    </Dialog>
  )
}

function DeleteTopic({ topic, onClose }: { topic: Topic; onClose: () => void }) {
  const to = path`v1/topics/${topic.topic}`
  const records = topic.partitions.reduce(
    (sum, { logStartOffset, highWatermark }) => sum + (highWatermark ?? 0) - (logStartOffset ?? 0),
    0,
  )
  return (
    <Confirm
      title={`Delete topic ${topic.topic}`}
      name={topic.topic}
      button="Delete topic"
      curl={curlOf(to, { method: 'DELETE' })}
      act={async () => {
        await send('DELETE', to)
        go(linkTo(['topics']))
      }}
      onClose={onClose}
    >
      <p>
        This permanently deletes the topic, its queues and <strong>{counted(records, 'record')}</strong>.
      </p>
    </Confirm>
  )
}
