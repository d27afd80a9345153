// Lists all effective limits, fullest first. Each limit has the same name as in error responses.

import { useState } from 'preact/hooks'
import type { LimitUsage } from '../../../../../openapi/client/types.gen.ts'
import { usePolledResource } from '../api/polling.ts'
import { formatBytes, formatCount, formatExactDuration } from '../parts/format.ts'
import { LoadingIndicator, ErrorNotice } from '../parts/notice.tsx'
import { type TableColumn, DataTable } from '../parts/table.tsx'

type Limit = readonly [name: string, value: number, use: LimitUsage['usage'][number] | undefined]

const COLUMNS: readonly TableColumn<Limit>[] = [
  { title: 'Limit', kind: 'code', cell: ([name]) => name },
  { title: 'Value', kind: 'number', cell: ([name, value]) => formatLimit(name, value) },
  {
    title: 'Highest use',
    kind: 'number',
    cell: ([name, , use]) =>
      use && `${formatLimit(name, use.used)} (${Math.floor((100 * use.used) / Math.max(use.max, 1))}%)`,
  },
]

export function LimitsTable() {
  const [filter, setFilter] = useState('')
  const { answer, problem, reload } = usePolledResource<Record<string, number>>('v1/limits')
  const usage = usePolledResource<LimitUsage>('v1/limits/usage').answer?.usage ?? []
  if (answer === null) return problem === null ? <LoadingIndicator /> : <ErrorNotice error={problem} onRetry={reload} />
  const uses = new Map(usage.map((use) => [use.limit, use]))
  const limits = [...new Set([...uses.keys(), ...Object.keys(answer)])]
    .filter((name) => name in answer && name.toLowerCase().includes(filter.toLowerCase()))
    .map((name): Limit => [name, answer[name], uses.get(name)])
  return (
    <>
      <div>
        <input
          type="search"
          placeholder="Filter by name"
          aria-label="Filter limits by name"
          value={filter}
          onInput={({ currentTarget }) => setFilter(currentTarget.value)}
        />
      </div>
      <DataTable label="Limits" columns={COLUMNS} rows={limits} keyOf={([name]) => name} fills />
    </>
  )
}

/** Formats a limit. The name of the limit determines the unit. */
function formatLimit(name: string, value: number): string {
  if (/Ms(?=[A-Z]|$)/.test(name)) return formatExactDuration(value)
  return /Bytes(?=[A-Z]|$)/.test(name) ? formatBytes(value) : formatCount(value)
}
