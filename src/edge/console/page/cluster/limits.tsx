// Lists every effective limit under the name that error responses use for it.

import { useState } from 'preact/hooks'
import { useAnswer } from '../api/answer.ts'
import { bytes, count, exactSpan } from '../parts/format.ts'
import { Loading, Refusal } from '../parts/notice.tsx'
import { type Column, Table } from '../parts/table.tsx'

type Limit = readonly [name: string, value: number]

const COLUMNS: readonly Column<Limit>[] = [
  { title: 'Limit', kind: 'code', cell: ([name]) => name },
  { title: 'Value', kind: 'number', cell: ([name, value]) => valueText(name, value) },
]

export function Limits() {
  const [wanted, setWanted] = useState('')
  const { answer, problem, reload } = useAnswer<Record<string, number>>('v1/limits')
  if (answer === null) return problem === null ? <Loading /> : <Refusal error={problem} onRetry={reload} />
  const limits = Object.entries(answer).filter(([name]) => name.toLowerCase().includes(wanted.toLowerCase()))
  return (
    <>
      <div>
        <input
          type="search"
          placeholder="Filter by name"
          aria-label="Filter limits by name"
          value={wanted}
          onInput={({ currentTarget }) => setWanted(currentTarget.value)}
        />
      </div>
      <Table label="Limits" columns={COLUMNS} rows={limits} keyOf={([name]) => name} fills />
    </>
  )
}

/** Formats a limit according to the unit in its name. */
function valueText(name: string, value: number): string {
  if (/Ms(?=[A-Z]|$)/.test(name)) return exactSpan(value)
  return /Bytes(?=[A-Z]|$)/.test(name) ? bytes(value) : count(value)
}
