// A hook that loads the records selected by the URL: forward from a position, backward from the end, live, or by
// search.

import { useSignal } from '@preact/signals'
import { useEffect, useRef } from 'preact/hooks'
import type { Partition, Topic } from '../../../../../openapi/client/types.gen.ts'
import { path } from '../api/address.ts'
import { ask } from '../api/ask.ts'
import type { Wanted } from '../api/live.ts'
import type { ShownRecord } from '../api/record.ts'
import { type Bounds, type From, Reader } from './reader.ts'
import { Search } from './search.ts'
import { Tail } from './tail.ts'

export interface Query {
  readonly topic: string
  readonly partition: number | null
  readonly from: From
  readonly tags: string
  readonly isLive: boolean
  /** The search text, or an empty string to show all records. */
  readonly find: string
}

export interface Browsed {
  readonly rows: readonly ShownRecord[]
  /** True if more records follow the last row. */
  readonly hasMore: boolean
  readonly isReading: boolean
  readonly scanned: number
  readonly problem: Error | null
  /** The end offset of each partition when reading began. Records from these offsets onward arrived later. */
  readonly ends: ReadonlyMap<number, number>
  /** Partitions that could not be read because they have no leader. */
  readonly missing: readonly number[]
}

const PAGE_ROWS = 100
/** Maximum cursor length. A longer cursor would not fit in a URL. */
const CURSOR_CHARS_MAX = 8_000
const NOTHING: Browsed = {
  rows: [],
  hasMore: false,
  isReading: true,
  scanned: 0,
  problem: null,
  ends: new Map(),
  missing: [],
}

export interface Records {
  readonly browsed: Browsed
  /** The live tail, or null if the view is not live. */
  readonly tail: Tail | null
  /** The active search, or null if there is none. */
  readonly search: Search | null
  readonly more: () => void
  /** Discards the loaded records and reads them again. */
  readonly again: () => void
}

export function useRecords({ topic, partition, from, tags, isLive, find }: Query): Records {
  const browsed = useSignal<Browsed>(NOTHING)
  const tail = useSignal<Tail | null>(null)
  const search = useSignal<Search | null>(null)
  const turn = useSignal(0)
  const reader = useRef<Reader | null>(null)

  const read = async (): Promise<void> => {
    const current = reader.current!
    browsed.value = { ...browsed.value, isReading: true, problem: null }
    const [rows, problem] = await current.next(PAGE_ROWS).then(
      (found) => [found, null] as const,
      (error: Error) => [[], error] as const,
    )
    if (current !== reader.current) return
    const { scanned, isDone } = current
    const all = [...browsed.value.rows, ...rows]
    browsed.value = { ...browsed.value, rows: all, hasMore: !isDone, isReading: false, scanned, problem }
  }

  useEffect(() => {
    let isGone = false
    browsed.value = NOTHING
    if (find !== '') {
      const started = new Search({ topic, text: find, partition, from, tags })
      search.value = started
      return () => {
        started.stop()
        search.value = null
      }
    }
    const begin = async (): Promise<void> => {
      const { partitions } = await ask<Topic>(path`v1/topics/${topic}`)
      if (isGone) return
      const read_ = partitions.filter((one) => partition === null || one.partition === partition)
      const bounds = read_.flatMap(boundsOf)
      const ends = new Map(bounds.map((one) => [one.partition, one.end]))
      const missing = read_.filter((one) => !ends.has(one.partition)).map((one) => one.partition)
      browsed.value = { ...NOTHING, ends, missing }
      reader.current = new Reader({ topic, bounds, from, tags })
      await read()
      if (isGone || !isLive) return
      const wanted = { topic, partition, start: startAt(ends, missing), tags: tags === '' ? [] : tags.split(',') }
      tail.value = new Tail(wanted, browsed.value.rows)
    }
    begin().catch((problem: Error) => {
      if (!isGone) browsed.value = { ...NOTHING, isReading: false, problem }
    })
    return () => {
      isGone = true
      reader.current = null
      tail.value?.close()
      tail.value = null
    }
  }, [topic, partition, from, tags, isLive, find, turn.value])

  return {
    browsed: browsed.value,
    tail: tail.value,
    search: search.value,
    more: () => void read(),
    again: () => turn.value++,
  }
}

/** Returns a partition's readable range, or an empty array if it has no leader and its offsets are unknown. */
function boundsOf({ partition, logStartOffset, highWatermark, lastStableOffset }: Partition): Bounds[] {
  if (logStartOffset === null || highWatermark === null) return []
  return [{ partition, start: logStartOffset, end: lastStableOffset ?? highWatermark }]
}

/**
 * Returns the position after the loaded records. Falls back to `latest` if a partition is unavailable, because a cursor
 * that omits a partition would read it from the start.
 */
function startAt(ends: ReadonlyMap<number, number>, missing: readonly number[]): Wanted['start'] {
  const cursor = [...ends].map(([partition, end]) => `${partition}.${end}`).join('_')
  return missing.length > 0 || cursor === '' || cursor.length > CURSOR_CHARS_MAX ? { from: 'latest' } : { cursor }
}
