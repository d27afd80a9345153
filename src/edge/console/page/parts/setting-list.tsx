// A table of settings, each with its explanation, its value and an edit button. It wraps to fit a narrow screen.

import type { ComponentChildren } from 'preact'
import { type TableColumn, DataTable } from './table.tsx'

interface ListedSetting {
  readonly name: string
  readonly explanation: string
  readonly value: ComponentChildren
  /** The origin of the value, such as `default`. */
  readonly source?: string
  /** Null if the user cannot change the setting. */
  readonly onEdit: (() => void) | null
}

const COLUMNS: readonly TableColumn<ListedSetting>[] = [
  {
    title: 'Setting',
    cell: ({ name, explanation }) => (
      <>
        <code>{name}</code>
        <p class="hint">{explanation}</p>
      </>
    ),
  },
  {
    title: 'Value',
    cell: ({ value, source }) => (
      <>
        {value}
        {source !== undefined && <p class="hint">{source}</p>}
      </>
    ),
  },
  {
    title: <span class="unseen">Actions</span>,
    cell: ({ name, onEdit }) =>
      onEdit !== null && (
        <button type="button" class="link" aria-label={`Edit ${name}`} onClick={onEdit}>
          Edit
        </button>
      ),
  },
]

export function SettingList({ settings }: { settings: readonly ListedSetting[] }) {
  return (
    <div class="setting-list">
      <DataTable label="Settings" columns={COLUMNS} rows={settings} keyOf={({ name }) => name} />
    </div>
  )
}
