// Lists a broker's recent log events, newest first.

import type { EventList } from '../../../../../openapi/client/types.gen.ts'
import { withQuery } from '../api/address.ts'
import { useAnswer } from '../api/answer.ts'
import { Loading, Refusal } from '../parts/notice.tsx'
import { type Column, Table } from '../parts/table.tsx'
import { Ago } from '../parts/time.tsx'

type Event = EventList['events'][number]

const KINDS: Readonly<Record<Event['level'], string>> = { info: '', warn: 'warn', error: 'bad' }

const COLUMNS: readonly Column<Event>[] = [
  { title: 'Time', cell: ({ time }) => <Ago at={time} /> },
  { title: 'Event', cell: ({ event, level }) => <span class={KINDS[level]}>{event}</span> },
  { title: 'Details', kind: 'code rest', cell: ({ fields }) => textOf(fields) },
]

interface EventsProps {
  /** The broker whose events to show, or null for the broker that handles the request. */
  readonly broker: number | null
  readonly level?: Event['level']
  readonly limit: number
}

export function Events({ broker, level, limit }: EventsProps) {
  const { answer, problem, reload } = useAnswer<EventList>(
    withQuery('v1/events', { broker: broker ?? undefined, level, limit }),
  )
  if (answer === null) return problem === null ? <Loading /> : <Refusal error={problem} onRetry={reload} />
  if (answer.events.length === 0)
    return <p class="muted">No {level === 'warn' ? 'warnings' : 'events'} since the broker started.</p>
  return <Table label="Events" columns={COLUMNS} rows={answer.events.toReversed()} keyOf={({ id }) => id} />
}

function textOf(fields: Event['fields']): string {
  return Object.entries(fields)
    .map(([name, value]) => `${name}=${value}`)
    .join(' ')
}
