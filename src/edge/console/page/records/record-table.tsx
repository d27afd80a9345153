// The table of records. Each row links to the record's detail panel.

import type { ComponentChildren } from 'preact'
import { keyOf, placeOf, type ShownRecord, textOf } from '../api/record.ts'
import { spelt, zoneName } from '../parts/format.ts'
import { type Column, Table } from '../parts/table.tsx'
import { Clock } from '../parts/time.tsx'
import { linkWith } from '../place.ts'
import type { Tail } from './tail.ts'

/** Maximum number of characters of a value that a row shows. */
const PREVIEW_CHARS = 300

interface RecordTableProps {
  readonly topic: string
  readonly rows: readonly ShownRecord[]
  /** The `partition.offset` of the open record, or null if none is open. */
  readonly opened: string | null
  readonly isOldestFirst: boolean
  readonly tail: Tail | null
  readonly foot: ComponentChildren
}

export function RecordTable({ topic, rows, opened, isOldestFirst, tail, foot }: RecordTableProps) {
  const time = `Time (${zoneName()}) ${isOldestFirst ? '↑' : '↓'}`
  const columns: readonly Column<ShownRecord>[] = [
    { title: 'Partition · Offset', kind: 'place', cell: ({ partition, offset }) => `${partition} · ${offset}` },
    {
      title: <span title={isOldestFirst ? 'Oldest first' : 'Newest first'}>{time}</span>,
      kind: 'when',
      cell: ({ appendedAt }) => <Clock ms={appendedAt} />,
    },
    { title: 'Key', kind: 'code key', cell: (record) => spelt(keyOf(record) ?? '') },
    { title: 'Value', kind: 'code value', cell: (record) => <Preview record={record} /> },
    { title: 'Tags', kind: 'tags', cell: ({ tags = [] }) => tags.map((tag) => <Tag key={tag} name={tag} />) },
  ]
  return (
    <Table
      label={`Records in ${topic}`}
      columns={columns}
      rows={rows}
      keyOf={placeOf}
      linkOf={linkToRecord}
      isCurrent={(record) => placeOf(record) === opened}
      fills
      // Pause the live tail while the user has scrolled down, so that rows do not move.
      onScroll={(top) => (top > 0 ? tail?.hold() : opened === null && tail?.release())}
      foot={foot}
    />
  )
}

export function linkToRecord(record: Pick<ShownRecord, 'partition' | 'offset'>): string {
  return linkWith({ at: placeOf(record), publish: null })
}

export function Tag({ name }: { name: string }) {
  return <span class="tag">{spelt(name)}</span>
}

/** Shows the beginning of a record's value in a table row. */
export function Preview({ record }: { record: ShownRecord }) {
  if (record.tombstone === true) return <em>tombstone</em>
  const text = textOf(record)
  if (text === null)
    return <em title="Binary value, shown as Base64">{(record.valueBase64 ?? '').slice(0, PREVIEW_CHARS)}</em>
  return <>{spelt(text.slice(0, PREVIEW_CHARS))}</>
}
