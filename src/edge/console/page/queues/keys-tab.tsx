// The Keys tab of a key-ordered or fair queue. It lists the keys with the most unfinished jobs.

import type { Queue, QueueKey } from '../../../../../openapi/client/types.gen.ts'
import { escapeBidiControls, formatCount } from '../parts/format.ts'
import { DataTable, type TableColumn } from '../parts/table.tsx'

const LIMITS = { order: 'Key order', 'in-flight': 'In-flight limit', rate: 'Rate limit', retries: 'Too many retries' }

const COLUMNS: readonly TableColumn<QueueKey>[] = [
  {
    title: 'Key',
    kind: 'name wraps',
    cell: ({ key }) => (key === null ? <span class="muted">no key</span> : escapeBidiControls(key)),
  },
  { title: 'Waiting', kind: 'number', cell: ({ waiting }) => formatCount(waiting) },
  { title: 'In flight', kind: 'number', cell: ({ inFlight }) => formatCount(inFlight) },
  { title: 'Retrying', kind: 'number', cell: ({ retrying }) => formatCount(retrying) },
  { title: 'Held back by', cell: ({ limitedBy }) => limitedBy && LIMITS[limitedBy] },
]

export function KeysTab({ queue: { busiestKeys = [] } }: { queue: Queue }) {
  if (busiestKeys.length === 0) return <p class="muted">The queue has not read any unfinished jobs that have a key.</p>
  return (
    <DataTable
      label="Busiest keys"
      columns={COLUMNS}
      rows={busiestKeys}
      keyOf={(row) => String(busiestKeys.indexOf(row))}
    />
  )
}
