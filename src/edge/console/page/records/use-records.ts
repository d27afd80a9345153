// A hook that loads the records selected by the URL: forward from a position, backward from the end, live, or by
// search.

import { useSignal } from '@preact/signals'
import { useEffect, useRef } from 'preact/hooks'
import type { Partition, Topic } from '../../../../../openapi/client/types.gen.ts'
import { apiPath } from '../api/urls.ts'
import { fetchJson } from '../api/request.ts'
import type { SubscriptionOptions } from '../api/live-subscription.ts'
import type { ConsoleRecord } from '../api/record.ts'
import { type PartitionBounds, type StartPosition, MergedTopicReader } from './merged-reader.ts'
import { TopicSearch } from './search.ts'
import { LiveTail } from './tail.ts'

export interface RecordQuery {
  readonly topic: string
  readonly partition: number | null
  readonly from: StartPosition
  readonly tags: string
  readonly isLive: boolean
  /** The search text, or an empty string to show all records. */
  readonly find: string
}

export interface RecordListState {
  readonly rows: readonly ConsoleRecord[]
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
const INITIAL_LIST_STATE: RecordListState = {
  rows: [],
  hasMore: false,
  isReading: true,
  scanned: 0,
  problem: null,
  ends: new Map(),
  missing: [],
}

export interface UseRecordsResult {
  readonly browsed: RecordListState
  /** The live tail, or null if the view is not live. */
  readonly tail: LiveTail | null
  /** The active search, or null if there is none. */
  readonly search: TopicSearch | null
  readonly loadMore: () => void
  /** Discards the loaded records and reads them again. */
  readonly reload: () => void
}

export function useRecords({ topic, partition, from, tags, isLive, find }: RecordQuery): UseRecordsResult {
  const browsed = useSignal<RecordListState>(INITIAL_LIST_STATE)
  const tail = useSignal<LiveTail | null>(null)
  const search = useSignal<TopicSearch | null>(null)
  const reloadCount = useSignal(0)
  const reader = useRef<MergedTopicReader | null>(null)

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
    let isCancelled = false
    browsed.value = INITIAL_LIST_STATE
    if (find !== '') {
      const started = new TopicSearch({ topic, text: find, partition, from, tags })
      search.value = started
      return () => {
        started.stop()
        search.value = null
      }
    }
    const begin = async (): Promise<void> => {
      const { partitions } = await fetchJson<Topic>(apiPath`v1/topics/${topic}`)
      if (isCancelled) return
      const selected = partitions.filter((one) => partition === null || one.partition === partition)
      const bounds = selected.flatMap(boundsOf)
      const ends = new Map(bounds.map((one) => [one.partition, one.end]))
      const missing = selected.filter((one) => !ends.has(one.partition)).map((one) => one.partition)
      browsed.value = { ...INITIAL_LIST_STATE, ends, missing }
      reader.current = new MergedTopicReader({ topic, bounds, from, tags })
      await read()
      if (isCancelled || !isLive) return
      const wanted = {
        topic,
        partition,
        start: tailStartPosition(ends, missing),
        tags: tags === '' ? [] : tags.split(','),
      }
      tail.value = new LiveTail(wanted, browsed.value.rows)
    }
    begin().catch((problem: Error) => {
      if (!isCancelled) browsed.value = { ...INITIAL_LIST_STATE, isReading: false, problem }
    })
    return () => {
      isCancelled = true
      reader.current = null
      tail.value?.close()
      tail.value = null
    }
  }, [topic, partition, from, tags, isLive, find, reloadCount.value])

  return {
    browsed: browsed.value,
    tail: tail.value,
    search: search.value,
    loadMore: () => void read(),
    reload: () => reloadCount.value++,
  }
}

/** Returns a partition's readable range, or an empty array if it has no leader and its offsets are unknown. */
function boundsOf({ partition, logStartOffset, highWatermark, lastStableOffset }: Partition): PartitionBounds[] {
  if (logStartOffset === null || highWatermark === null) return []
  return [{ partition, start: logStartOffset, end: lastStableOffset ?? highWatermark }]
}

/**
 * Returns the position after the loaded records. Falls back to `latest` if a partition is unavailable, because a cursor
 * that omits a partition would read it from the start.
 */
function tailStartPosition(
  ends: ReadonlyMap<number, number>,
  missing: readonly number[],
): SubscriptionOptions['start'] {
  const cursor = [...ends].map(([partition, end]) => `${partition}.${end}`).join('_')
  return missing.length > 0 || cursor === '' || cursor.length > CURSOR_CHARS_MAX ? { from: 'latest' } : { cursor }
}
