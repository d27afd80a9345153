// A paginated list that the broker filters and sorts. The filter and sort order are stored in the URL.

import type { ComponentChildren } from 'preact'
import { useRef } from 'preact/hooks'
import { SORTED_LIST_POLL_INTERVAL_MS, usePolledResource } from '../api/polling.ts'
import { withQueryParams } from '../api/urls.ts'
import { replaceRouteQuery, linkWithQuery, currentRoute } from '../router.ts'
import { DeletionSearchLink } from './change-table.tsx'
import { HiddenByKey, type RestrictedList } from './hidden-by-key.tsx'
import { LoadingIndicator, ErrorNotice } from './notice.tsx'
import { type TableColumn, DataTable } from './table.tsx'

export interface SortableColumn<Row> extends TableColumn<Row> {
  /** The value of the route's `sort` parameter for this column. Omitted if the column is not sortable. */
  readonly by?: string
}

interface PagedListProps<Result, Row> {
  readonly title: string
  readonly what: RestrictedList
  /** Whether the route needs `stats=true` to include counts. Defaults to true. */
  readonly hasStatsParameter?: boolean
  readonly rowsOf: (data: Result) => readonly Row[]
  readonly columns: readonly SortableColumn<Row>[]
  readonly nameOf: (row: Row) => string
  readonly linkOf: (row: Row) => string
  /** Content shown if the unfiltered list is empty. */
  readonly empty: ComponentChildren
  /** Action buttons shown next to the title. */
  readonly children?: ComponentChildren
  /** Renders bulk actions for the rows that match the filter. It receives no rows if the filter is empty. */
  readonly withFound?: (rows: readonly Row[], reload: () => void) => ComponentChildren
}

export const PAGE_ROWS = 500

export function PagedList<Result extends { readonly after: string | null }, Row>(props: PagedListProps<Result, Row>) {
  const { title, what, rowsOf, columns, nameOf, linkOf, empty, children, withFound } = props
  const { query } = currentRoute.value
  const [q, sort, after] = ['q', 'sort', 'after'].map((name) => query.get(name) ?? '')
  const { answer, problem, reload } = usePolledResource<Result>(
    withQueryParams(`v1/${what}`, {
      stats: props.hasStatsParameter === false ? undefined : 'true',
      q,
      sort,
      after,
      limit: PAGE_ROWS,
    }),
    sort === '' ? undefined : SORTED_LIST_POLL_INTERVAL_MS,
  )
  // Keep the previous response until the next arrives, so that the list does not flicker while the user types.
  const displayed = useRef<Result | null>(null)
  displayed.current = answer ?? displayed.current
  const isWhole = q === '' && after === ''
  const kept = displayed.current === null ? null : rowsOf(displayed.current)
  // A filter that has matched nothing does not show that nothing exists.
  const rows = isWhole && answer === null && kept?.length === 0 ? null : kept
  const isEmpty = isWhole && rows?.length === 0
  return (
    <section class="screen">
      <header class="head">
        <h1>{title}</h1>
        <NameFilter title={title} q={q} />
        {withFound?.(q === '' || answer === null ? [] : rowsOf(answer), reload)}
        {children}
      </header>
      <ErrorNotice error={problem} onRetry={reload} />
      {rows === null && problem === null && <LoadingIndicator />}
      <HiddenByKey what={what}>{isEmpty && empty}</HiddenByKey>
      {rows !== null && !isEmpty && (
        <DataTable
          label={title}
          columns={columns.map((column) => ({
            ...column,
            label: typeof column.title === 'string' ? column.title : column.label,
            title: <SortHeader column={column} sort={sort || 'name'} />,
          }))}
          rows={rows}
          keyOf={nameOf}
          linkOf={linkOf}
          fills
          foot={<PagingFooter after={displayed.current?.after ?? null} q={rows.length === 0 ? q : ''} />}
        />
      )}
    </section>
  )
}

export function NameFilter({ title, q }: { title: string; q: string }) {
  return (
    <input
      type="search"
      placeholder="Filter by name"
      aria-label={`Filter ${title.toLowerCase()} by name`}
      value={q}
      onInput={({ currentTarget }) => replaceRouteQuery({ q: currentTarget.value.trim(), after: null })}
    />
  )
}

function SortHeader<Row>({ column: { title, by }, sort }: { column: SortableColumn<Row>; sort: string }) {
  if (by === undefined) return <>{title}</>
  return (
    <a
      href={linkWithQuery({ sort: by === 'name' ? null : by, after: null })}
      aria-current={by === sort}
      title="Sort by this column"
    >
      {title}
      {by === sort && (by === 'name' ? ' ↑' : ' ↓')}
    </a>
  )
}

export function PagingFooter({ after, q }: { after: string | null; q: string }) {
  if (q !== '')
    return (
      <p class="foot">
        No names contain “{q}”. <DeletionSearchLink name={q} />
      </p>
    )
  if (after === null) return null
  return (
    <p class="foot">
      <a href={linkWithQuery({ after })}>Next page</a>
    </p>
  )
}
