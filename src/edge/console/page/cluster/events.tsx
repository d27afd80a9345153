// Lists a broker's recent log events, newest first.

import type { EventList } from '../../../../../openapi/client/types.gen.ts'
import { withQueryParams } from '../api/urls.ts'
import { usePolledResource } from '../api/polling.ts'
import { LoadingIndicator, ErrorNotice } from '../parts/notice.tsx'
import { type TableColumn, DataTable } from '../parts/table.tsx'
import { RelativeTime } from '../parts/time.tsx'

type Event = EventList['events'][number]

const CLASS_BY_LEVEL: Readonly<Record<Event['level'], string>> = { info: '', warn: 'warn', error: 'bad' }

const COLUMNS: readonly TableColumn<Event>[] = [
  { title: 'Time', cell: ({ time }) => <RelativeTime at={time} /> },
  { title: 'Event', cell: ({ event, level }) => <span class={CLASS_BY_LEVEL[level]}>{event}</span> },
  { title: 'Details', kind: 'code rest', cell: ({ fields }) => formatFields(fields) },
]

interface LogEventTableProps {
  /** The broker whose events to show, or null for the broker that handles the request. */
  readonly broker: number | null
  readonly level?: Event['level']
  readonly limit: number
}

export function LogEventTable({ broker, level, limit }: LogEventTableProps) {
  const { answer, problem, reload } = usePolledResource<EventList>(
    withQueryParams('v1/events', { broker: broker ?? undefined, level, limit }),
  )
  if (answer === null) return problem === null ? <LoadingIndicator /> : <ErrorNotice error={problem} onRetry={reload} />
  if (answer.events.length === 0)
    return <p class="muted">No {level === 'warn' ? 'warnings' : 'events'} since the broker started.</p>
  return <DataTable label="Events" columns={COLUMNS} rows={answer.events.toReversed()} keyOf={({ id }) => id} />
}

function formatFields(fields: Event['fields']): string {
  return Object.entries(fields)
    .map(([name, value]) => `${name}=${value}`)
    .join(' ')
}
