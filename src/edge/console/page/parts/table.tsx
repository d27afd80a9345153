// A data table. The first column links to each row's resource, and a click anywhere in the row follows that link. `j`,
// `k` and the arrow keys move between rows, and Enter opens one. With `fills`, the table scrolls independently and
// renders only visible rows. On a phone, each row becomes a card in which the cells wrap and carry their column's title.

import type { ComponentChildren } from 'preact'
import { useMemo, useRef } from 'preact/hooks'
import { navigateTo } from '../router.ts'
import { isNarrowScreen } from './narrow-screen.ts'
import { useVirtualRows } from './virtual-rows.ts'

export interface TableColumn<Row> {
  readonly title: ComponentChildren
  /** The label of the cell in a card. Defaults to `title` if that is a string. */
  readonly label?: string | undefined
  /**
   * CSS classes for the column. `number` aligns right, `code` uses a monospace font, and further classes can set the
   * width.
   */
  readonly kind?: string
  readonly cell: (row: Row) => ComponentChildren
}

interface TableProps<Row> {
  readonly label: string
  readonly columns: readonly TableColumn<Row>[]
  readonly rows: readonly Row[]
  readonly keyOf: (row: Row) => string | number
  /** Returns the URL that a row's first cell links to. */
  readonly linkOf?: (row: Row) => string
  readonly isCurrent?: (row: Row) => boolean
  /** If true, the table fills the remaining height and scrolls. */
  readonly fills?: boolean
  /** Keeps the table virtualized on a phone, with rows of this height that the caller's style sheet lays out. */
  readonly narrowRowPx?: number
  /** Returns a control, such as a checkbox, to show before the row's link. */
  readonly controlOf?: ((row: Row) => ComponentChildren) | undefined
  readonly onScroll?: (top: number) => void
  /** Content rendered below the last row. */
  readonly foot?: ComponentChildren
}

/** Row height in pixels, which must match the style sheet. */
const ROW_PX = 32
/** Cards differ in height and cannot be virtualized. A longer table keeps its columns on a phone. */
const CARDS_MAX = 1_000

export function DataTable<Row>(props: TableProps<Row>) {
  const { fills = false, narrowRowPx, rows } = props
  const isNarrow = isNarrowScreen.value
  if (!fills || (isNarrow && narrowRowPx === undefined && rows.length <= CARDS_MAX)) return <StaticTable {...props} />
  const rowPx = (isNarrow ? narrowRowPx : undefined) ?? ROW_PX
  return <VirtualTable key={rowPx} {...props} rowPx={rowPx} />
}

function StaticTable<Row>(props: TableProps<Row>) {
  return (
    <div class="scroller cards" role="region" aria-label={props.label} tabIndex={0} onKeyDown={moveFocusOnKey}>
      <table>
        <Head columns={props.columns} />
        <tbody>
          {props.rows.map((row, index) => (
            <TableRow key={props.keyOf(row)} {...props} row={row} index={index} />
          ))}
        </tbody>
      </table>
      {props.foot}
    </div>
  )
}

function VirtualTable<Row>(props: TableProps<Row> & { rowPx: number }) {
  const scroller = useRef<HTMLDivElement>(null)
  const { rows, columns, label, keyOf, onScroll } = props
  const view = useVirtualRows(rows.length, props.rowPx, () => scroller.current)
  return (
    <div
      class="scroller fills"
      style={{ '--row': `${props.rowPx}px` }}
      role="region"
      aria-label={label}
      tabIndex={0}
      ref={scroller}
      onKeyDown={moveFocusOnKey}
      onScroll={({ currentTarget }) => onScroll?.(currentTarget.scrollTop)}
    >
      <table aria-rowcount={rows.length + 1}>
        <Head columns={columns} />
        <tbody>
          <Gap px={view.abovePx} />
          {view.rows.map(({ index }) => (
            <VirtualRow key={keyOf(rows[index])} table={props} row={rows[index]} index={index} />
          ))}
          <Gap px={view.belowPx} />
        </tbody>
      </table>
      {props.foot}
    </div>
  )
}

/** Scrolling leaves the table's props unchanged, so it renders only the rows that come into view. */
function VirtualRow<Row>({ table, row, index }: { table: TableProps<Row>; row: Row; index: number }) {
  return useMemo(() => <TableRow {...table} row={row} index={index} />, [table, row, index])
}

function Head<Row>({ columns }: { columns: readonly TableColumn<Row>[] }) {
  return (
    <thead>
      <tr>
        {columns.map(({ title, kind }, i) => (
          <th key={i} scope="col" class={kind}>
            {title}
          </th>
        ))}
      </tr>
    </thead>
  )
}

function TableRow<Row>(props: TableProps<Row> & { row: Row; index: number }) {
  const { columns, linkOf, isCurrent, row, index } = props
  const link = linkOf?.(row)
  return (
    <tr
      aria-rowindex={index + 2}
      aria-selected={isCurrent?.(row)}
      data-key={props.keyOf(row)}
      class={link === undefined ? undefined : 'leads'}
      onClick={link === undefined ? undefined : ({ target }) => followClick(target, link)}
    >
      {columns.map(({ kind, cell, title, label = typeof title === 'string' ? title : undefined }, i) => (
        <td key={i} class={kind} data-label={label}>
          {i === 0 && props.controlOf?.(row)}
          {i === 0 && link !== undefined ? <a href={link}>{cell(row)}</a> : cell(row)}
        </td>
      ))}
    </tr>
  )
}

/** A spacer that replaces the unrendered rows above or below the viewport. */
function Gap({ px }: { px: number }) {
  if (px === 0) return null
  return (
    <tr class="gap" aria-hidden="true">
      <td style={{ height: `${px}px` }} />
    </tr>
  )
}

/** Follows the row's link, unless the user selected text or clicked an interactive element in the row. */
function followClick(target: EventTarget | null, link: string): void {
  if (target instanceof Element && target.closest('a, button, input, label') !== null) return
  if (getSelection()?.isCollapsed === false) return
  navigateTo(link)
}

const ROW_STEP_BY_KEY: Readonly<Record<string, number>> = { j: 1, ArrowDown: 1, k: -1, ArrowUp: -1 }

function moveFocusOnKey(event: KeyboardEvent): void {
  const step = ROW_STEP_BY_KEY[event.key]
  if (step === undefined || event.ctrlKey || event.metaKey || event.altKey) return
  const links = [...(event.currentTarget as HTMLElement).querySelectorAll<HTMLElement>('tbody td:first-child > a')]
  const at = links.findIndex((link) => link === document.activeElement)
  const next = links[at === -1 ? 0 : at + step]
  if (next === undefined) return
  event.preventDefault()
  next.focus()
}
