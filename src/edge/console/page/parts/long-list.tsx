// A paginated list that the broker filters and sorts. The filter and sort order are stored in the URL.

import type { ComponentChildren } from 'preact'
import { useRef } from 'preact/hooks'
import { SORTED_EVERY_MS, useAnswer } from '../api/answer.ts'
import { withQuery } from '../api/address.ts'
import { amend, linkWith, place } from '../place.ts'
import { Loading, Refusal } from './notice.tsx'
import { type Column, Table } from './table.tsx'

export interface SortedColumn<Row> extends Column<Row> {
  /** The value of the route's `sort` parameter for this column. Omitted if the column is not sortable. */
  readonly by?: string
}

interface LongListProps<Answer, Row> {
  readonly title: string
  readonly path: string
  readonly rowsOf: (answer: Answer) => readonly Row[]
  readonly columns: readonly SortedColumn<Row>[]
  readonly nameOf: (row: Row) => string
  readonly linkOf: (row: Row) => string
  /** Content shown if the unfiltered list is empty. */
  readonly empty: ComponentChildren
  /** Action buttons shown next to the title. */
  readonly children?: ComponentChildren
  /** Renders bulk actions for the rows that match the filter. It receives no rows if the filter is empty. */
  readonly withFound?: (rows: readonly Row[], reload: () => void) => ComponentChildren
}

const PAGE_ROWS = 500

export function LongList<Answer extends { readonly after: string | null }, Row>(props: LongListProps<Answer, Row>) {
  const { title, path, rowsOf, columns, nameOf, linkOf, empty, children, withFound } = props
  const { query } = place.value
  const [q, sort, after] = ['q', 'sort', 'after'].map((name) => query.get(name) ?? '')
  const { answer, problem, reload } = useAnswer<Answer>(
    withQuery(path, { stats: 'true', q, sort, after, limit: PAGE_ROWS }),
    sort === '' ? undefined : SORTED_EVERY_MS,
  )
  // Keep the previous response until the next arrives, so that the list does not flicker while the user types.
  const shown = useRef<Answer | null>(null)
  shown.current = answer ?? shown.current
  const rows = shown.current === null ? null : rowsOf(shown.current)
  const isEmpty = rows?.length === 0 && q === '' && after === ''
  return (
    <section class="screen">
      <header class="head">
        <h1>{title}</h1>
        <input
          type="search"
          placeholder="Filter by name"
          aria-label={`Filter ${title.toLowerCase()} by name`}
          value={q}
          onInput={({ currentTarget }) => amend({ q: currentTarget.value, after: null })}
        />
        {withFound?.(q === '' || answer === null ? [] : rowsOf(answer), reload)}
        {children}
      </header>
      <Refusal error={problem} onRetry={reload} />
      {rows === null && problem === null && <Loading />}
      {isEmpty && empty}
      {rows !== null && !isEmpty && (
        <Table
          label={title}
          columns={columns.map((column) => ({ ...column, title: <SortedBy column={column} sort={sort || 'name'} /> }))}
          rows={rows}
          keyOf={nameOf}
          linkOf={linkOf}
          fills
          foot={<Foot after={shown.current?.after ?? null} q={rows.length === 0 ? q : ''} />}
        />
      )}
    </section>
  )
}

function SortedBy<Row>({ column: { title, by }, sort }: { column: SortedColumn<Row>; sort: string }) {
  if (by === undefined) return <>{title}</>
  return (
    <a
      href={linkWith({ sort: by === 'name' ? null : by, after: null })}
      aria-current={by === sort}
      title="Sort by this column"
    >
      {title}
      {by === sort && (by === 'name' ? ' ↑' : ' ↓')}
    </a>
  )
}

function Foot({ after, q }: { after: string | null; q: string }) {
  if (q !== '') return <p class="foot">No names contain “{q}”.</p>
  if (after === null) return null
  return (
    <p class="foot">
      <a href={linkWith({ after })}>Next page</a>
    </p>
  )
}
