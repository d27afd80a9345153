// Reads a topic in append-time order, forward from a position or backward from its end. Partitions are independent, so
// the reader buffers records from each and merges them. The next record is known only if every unfinished partition has
// one buffered, so empty buffers are refilled first.

import { recordsPath, withQueryParams } from '../api/urls.ts'
import { fetchText } from '../api/request.ts'
import { parseRecordsResponse, type ConsoleRecord, isLargeValue } from '../api/record.ts'

/** The readable offset range of a partition, from its first retained record to just after its last readable one. */
export interface PartitionBounds {
  readonly partition: number
  readonly start: number
  readonly end: number
}

/** The start position: `earliest`, an offset, or `@` followed by a time. Null reads backward from the end. */
export type StartPosition = string | null

interface ReaderOptions {
  readonly topic: string
  readonly bounds: readonly PartitionBounds[]
  readonly from: StartPosition
  readonly tags: string
}

/** Maximum size of each value in a list response. Longer values are truncated. */
export const VALUE_PREVIEW_SIZE = '2KiB'

/** Number of records to read ahead across all partitions. */
const READ_AHEAD_RECORDS = 200
const PARTITION_READ_AHEAD_MIN = 10
/** Factor by which the scan window grows if a filter matches nothing in it. */
const WINDOW_GROWTH_FACTOR = 4
const WINDOW_MAX = 10_000
/**
 * Time limit for filling a page. After it expires, a partial page is returned, so that filtering by a rare tag does not
 * keep the user waiting.
 */
const PAGE_TIMEOUT_MS = 3_000

/** Fetches one record with its full value, or with a preview of the given size. Returns null if there is no record at `offset`. */
export async function fetchRecordAt(
  topic: string,
  partition: number,
  offset: number,
  preview?: string,
): Promise<ConsoleRecord | null> {
  const text = await fetchText(withQueryParams(recordsPath(topic, partition), { from: offset, limit: 1, preview }))
  const [record] = parseRecordsResponse(text).records
  return record?.offset === offset ? record : null
}

/** Like `fetchRecordAt`, but returns only a preview of a value that is too large to display. */
export async function fetchShownRecord(
  topic: string,
  partition: number,
  offset: number,
): Promise<ConsoleRecord | null> {
  const record = await fetchRecordAt(topic, partition, offset, VALUE_PREVIEW_SIZE)
  return record?.valueBytes === undefined || isLargeValue(record) ? record : fetchRecordAt(topic, partition, offset)
}

export class MergedTopicReader {
  readonly #partitions: readonly PartitionReader[]
  readonly #isBackward: boolean

  constructor({ topic, bounds, from, tags }: ReaderOptions) {
    const filled = bounds.filter(({ start, end }) => start < end)
    const ahead = Math.max(Math.ceil(READ_AHEAD_RECORDS / Math.max(filled.length, 1)), PARTITION_READ_AHEAD_MIN)
    this.#isBackward = from === null
    this.#partitions = filled.map((one) =>
      from === null ? new BackwardReader(topic, one, tags, ahead) : new ForwardReader(topic, one, tags, ahead, from),
    )
  }

  /** True if no records remain in the read direction. */
  get isDone(): boolean {
    return this.#partitions.every(({ ready, isDone }) => ready.length === 0 && isDone)
  }

  /** Total number of offsets scanned so far. */
  get scanned(): number {
    return this.#partitions.reduce((sum, { scanned }) => sum + scanned, 0)
  }

  /** Returns up to `count` records. Returns fewer at the end of the topic or if the page timeout expires. */
  async next(count: number): Promise<ConsoleRecord[]> {
    const deadline = performance.now() + PAGE_TIMEOUT_MS
    const found: ConsoleRecord[] = []
    while (found.length < count) {
      const empty = this.#partitions.filter(({ ready, isDone }) => ready.length === 0 && !isDone)
      if (empty.length > 0) {
        if (performance.now() > deadline) break
        await Promise.all(empty.map((partition) => partition.read()))
        continue
      }
      const next = this.#nextPartition()
      if (next === null) break
      found.push(next.ready.shift()!)
    }
    return found
  }

  /** Returns the partition whose buffered record comes next, or null if all buffers are empty. */
  #nextPartition(): PartitionReader | null {
    let first: PartitionReader | null = null
    for (const partition of this.#partitions) {
      if (partition.ready.length === 0) continue
      const isBefore = first === null || partition.ready[0].appendedAt < first.ready[0].appendedAt
      if (first === null || isBefore !== this.#isBackward) first = partition
    }
    return first
  }
}

interface Page {
  readonly partitions: readonly { readonly nextOffset: number; readonly logStartOffset: number }[]
}

interface PartitionReader {
  /** Records that were fetched but not yet returned, in read order. */
  readonly ready: ConsoleRecord[]
  readonly isDone: boolean
  readonly scanned: number
  /** Scans the next range of offsets, which may contain no matching records. */
  read(): Promise<void>
}

class ForwardReader implements PartitionReader {
  readonly ready: ConsoleRecord[] = []
  scanned = 0
  isDone = false
  readonly #topic: string
  readonly #bounds: PartitionBounds
  readonly #tags: string
  readonly #limit: number
  #from: string

  constructor(topic: string, bounds: PartitionBounds, tags: string, limit: number, from: string) {
    this.#topic = topic
    this.#bounds = bounds
    this.#tags = tags
    this.#limit = limit
    this.#from = from === 'earliest' ? String(bounds.start) : from
  }

  async read(): Promise<void> {
    const { partition, end } = this.#bounds
    const query = { from: this.#from, tags: this.#tags, limit: this.#limit, clamp: 'true', preview: VALUE_PREVIEW_SIZE }
    const text = await fetchText(withQueryParams(recordsPath(this.#topic, partition), query))
    const { records, partitions } = parseRecordsResponse<Page>(text)
    const { nextOffset } = partitions[0]
    this.ready.push(...records)
    // If the read started at a timestamp, only the response reveals the start offset.
    const begun = this.#from.startsWith('@') ? (records[0]?.offset ?? nextOffset) : Number(this.#from)
    this.scanned += nextOffset - begun
    // No progress means that an open transaction blocks the remaining records.
    const isBlocked = nextOffset === begun && records.length === 0
    this.#from = String(nextOffset)
    this.isDone = isBlocked || nextOffset >= end
  }
}

class BackwardReader implements PartitionReader {
  ready: ConsoleRecord[] = []
  scanned = 0
  readonly #topic: string
  readonly #partition: number
  readonly #tags: string
  /** Offsets below this one have not been scanned yet. */
  #at: number
  #start: number
  #window: number

  constructor(topic: string, { partition, start, end }: PartitionBounds, tags: string, window: number) {
    this.#topic = topic
    this.#partition = partition
    this.#tags = tags
    this.#at = end
    this.#start = start
    this.#window = window
  }

  get isDone(): boolean {
    return this.#at <= this.#start
  }

  /** Reads the window that ends at the current position. The broker reads only forward, so the result is reversed. */
  async read(): Promise<void> {
    const from = Math.max(this.#at - this.#window, this.#start)
    const found: ConsoleRecord[] = []
    for (let next = from; next < this.#at;) {
      const query = { from: next, tags: this.#tags, limit: this.#at - next, clamp: 'true', preview: VALUE_PREVIEW_SIZE }
      const text = await fetchText(withQueryParams(recordsPath(this.#topic, this.#partition), query))
      const { records, partitions } = parseRecordsResponse<Page>(text)
      const { nextOffset, logStartOffset } = partitions[0]
      found.push(...records.filter(({ offset }) => offset < this.#at))
      this.#start = Math.max(this.#start, logStartOffset)
      // Stop if the broker makes no progress, for example because of an open transaction.
      if (nextOffset <= next) break
      next = nextOffset
    }
    this.scanned += this.#at - from
    this.#at = from
    if (found.length === 0) this.#window = Math.min(this.#window * WINDOW_GROWTH_FACTOR, WINDOW_MAX)
    this.ready = found.reverse()
  }
}
