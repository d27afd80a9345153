// Virtualizes long lists so that only visible rows are in the DOM. All rows have the same height, so the list can be
// measured without rendering it.

import {
  elementScroll,
  observeElementOffset,
  observeElementRect,
  type VirtualItem,
  Virtualizer,
} from '@tanstack/virtual-core'
import { useLayoutEffect, useReducer, useState } from 'preact/hooks'

/** Number of extra rows rendered beyond each edge of the viewport, so that scrolling shows no gaps. */
const OVERSCAN_ROWS = 12

export interface VirtualRows {
  readonly rows: readonly VirtualItem<number>[]
  /** Total height of the unrendered rows above and below the rendered ones, in pixels. */
  readonly abovePx: number
  readonly belowPx: number
  readonly scrollTo: (index: number) => void
}

/** Returns the rows to render. `scroller` returns the scrolling element, or null before it is mounted. */
export function useVirtualRows(count: number, rowPx: number, scroller: () => HTMLElement | null): VirtualRows {
  const [, draw] = useReducer((n: number) => n + 1, 0)
  const options = {
    count,
    getScrollElement: scroller,
    estimateSize: () => rowPx,
    scrollToFn: elementScroll,
    observeElementRect,
    observeElementOffset,
    overscan: OVERSCAN_ROWS,
    onChange: () => draw(undefined),
  }
  const [virtualizer] = useState(() => new Virtualizer<HTMLElement, HTMLElement, number>(options))
  virtualizer.setOptions(options)
  useLayoutEffect(() => virtualizer._didMount(), [])
  useLayoutEffect(() => virtualizer._willUpdate())
  const rows = virtualizer.getVirtualItems()
  return {
    rows,
    abovePx: rows.length === 0 ? 0 : rows[0].start,
    belowPx: rows.length === 0 ? 0 : virtualizer.getTotalSize() - rows.at(-1)!.end,
    scrollTo: (index) => virtualizer.scrollToIndex(index),
  }
}
