// Lists a broker's recent log events, newest first.

import type { BrokerList, EventList } from '../../../../../openapi/client/types.gen.ts'
import { withQueryParams } from '../api/urls.ts'
import { usePolledResource } from '../api/polling.ts'
import { currentRoute, linkWithQuery } from '../router.ts'
import { formatDateTime } from '../parts/format.ts'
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

const TIMELINE_COLUMNS: readonly TableColumn<Event>[] = [
  { title: 'Time', cell: ({ time }) => formatDateTime(Date.parse(time)).slice(0, -4) },
  COLUMNS[1],
  { title: 'Broker', cell: ({ fields }) => fields['nodeId'] },
  { title: 'Partitions', cell: ({ fields }) => fields['partitions'] },
  { title: 'Why', kind: 'rest', cell: ({ fields }) => fields['why'] },
]

interface LogEventTableProps {
  /** The broker whose events to show, or null for the broker that handles the request. */
  readonly broker: number | null
  readonly level?: Event['level']
  readonly limit: number
  /** Shows only which brokers were fenced, impaired or elected. */
  readonly timeline?: true
}

export function LogEventTable({ broker, level, limit, timeline }: LogEventTableProps) {
  const { answer, problem, reload } = usePolledResource<EventList>(
    withQueryParams('v1/events', { broker: broker ?? undefined, level, limit, timeline: timeline && 'true' }),
  )
  if (answer === null) return problem === null ? <LoadingIndicator /> : <ErrorNotice error={problem} onRetry={reload} />
  if (answer.events.length === 0)
    return <p class="muted">No {level === 'warn' ? 'warnings' : 'events'} since the broker started.</p>
  return (
    <DataTable
      label="Events"
      columns={timeline ? TIMELINE_COLUMNS : COLUMNS}
      rows={answer.events.toReversed()}
      keyOf={({ id }) => id}
    />
  )
}

export function ClusterTimeline() {
  const brokers = usePolledResource<BrokerList>('v1/brokers').answer?.brokers ?? []
  const chosen = Number(currentRoute.value.query.get('broker')) || null
  return (
    <>
      <LogEventTable broker={chosen} limit={200} timeline />
      <p class="hint">
        {chosen === null ? 'The responding broker' : `Broker ${chosen}`} lists only what it has seen since it started.
        {brokers.length > 1 &&
          brokers.map(({ id }) => (
            <span key={id}>
              {' '}
              <a href={linkWithQuery({ broker: id })}>Ask broker {id}</a>.
            </span>
          ))}
      </p>
    </>
  )
}

function formatFields(fields: Event['fields']): string {
  return Object.entries(fields)
    .map(([name, value]) => `${name}=${value}`)
    .join(' ')
}
