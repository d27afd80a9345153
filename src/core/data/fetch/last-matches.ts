// Finds the position of the last records that pass a filter. It scans backwards in windows, always in the partition
// whose unscanned records are the newest, until it has enough matches or reaches its limit.

import { limits } from '../../foundation/base/index.ts'
import type { CursorEntry, FetchPosition, FetchRefusal, FetchRequest, RecordFilter } from '../contracts/index.ts'
import type { Codec } from '../../foundation/ports/index.ts'
import {
  appendedAtOf,
  baseOffsetOf,
  batchBytesOf,
  inflateRecordsAsync,
  isControlBatch,
  needsAsyncInflate,
  RecordKeySet,
  RecordReader,
  recordsBytesOf,
} from '../../storage/record/index.ts'
import { FetchSession } from './session.ts'

const READ_BYTES = 256 * 1024
const FIRST_WINDOW_OFFSETS = 16
const WINDOW_GROWTH_FACTOR = 4
const REMOTE_READ_TIMEOUT_MS = 2_000

interface FetchOpener {
  openFetch(request: FetchRequest): Promise<FetchSession | FetchRefusal>
}

interface PartitionScan {
  readonly end: FetchPosition
  /** The records from this offset on have been scanned. Earlier ones were appended no later than `fromMs`. */
  fromOffset: number
  fromMs: number
  windowOffsets: number
}

interface Match {
  readonly scan: PartitionScan
  readonly offset: number
  readonly appendedAt: number
}

export class LastMatchFinder {
  /** True if the scan has stopped at its limit, so that matches may be missing. */
  isTruncated = false
  readonly #source: FetchOpener
  readonly #request: FetchRequest
  readonly #keys: RecordKeySet | null
  readonly #tags: ReadonlySet<string> | null
  readonly #reader = new RecordReader()
  #scannedBytes = 0

  constructor(source: FetchOpener, request: FetchRequest, { keys, tags }: RecordFilter) {
    this.#source = source
    this.#request = { ...request, clamp: true, isStanding: false, dispatch: null }
    this.#keys = keys && new RecordKeySet(keys)
    this.#tags = tags
  }

  /** Returns a cursor after which at most `count` of the current records match. */
  async find(count: number): Promise<CursorEntry[] | FetchRefusal> {
    const ends = await this.#source.openFetch({ ...this.#request, start: { kind: 'latest' } })
    if (!(ends instanceof FetchSession)) return ends
    ends.close()
    const scans = ends.positions.map((end): PartitionScan => ({
      end,
      fromOffset: end.offset,
      fromMs: Infinity,
      windowOffsets: FIRST_WINDOW_OFFSETS,
    }))
    let newest: Match[] = []
    while (!this.isTruncated) {
      const open = scans.filter(({ end, fromOffset }) => fromOffset > end.reader.startOffset)
      if (open.length === 0) break
      const scan = open.reduce((a, b) => (b.fromMs > a.fromMs ? b : a))
      if (newest.length === count && newest[count - 1].appendedAt >= scan.fromMs) break
      const matches = await this.#scanWindow(scan, count)
      if ('kind' in matches) return matches
      newest = newest
        .concat(matches)
        .sort((a, b) => b.appendedAt - a.appendedAt || b.offset - a.offset)
        .slice(0, count)
    }
    const starts = new Map(newest.map(({ scan, offset }) => [scan, offset]))
    return scans.map((scan) => cursorEntry(scan.end, starts.get(scan) ?? scan.end.offset))
  }

  /** Scans the next window, and returns its last `count` matches. Returns none if the limit ends the scan early. */
  async #scanWindow(scan: PartitionScan, count: number): Promise<Match[] | FetchRefusal> {
    const { end, fromOffset: untilOffset } = scan
    scan.fromOffset = Math.max(end.reader.startOffset, untilOffset - scan.windowOffsets)
    const session = await this.#source.openFetch({
      ...this.#request,
      topics: [end.topic.name],
      partition: end.reader.partition,
      start: { kind: 'cursor', entries: [cursorEntry(end, scan.fromOffset)] },
      until: { kind: 'cursor', entries: [cursorEntry(end, untilOffset)] },
    })
    if (!(session instanceof FetchSession)) return session
    const { host } = session
    const bytesBefore = this.#scannedBytes
    const matches: Match[] = []
    try {
      while (!session.isComplete) {
        this.isTruncated = this.#scannedBytes >= limits.LAST_MATCHES_SCAN_BYTES_MAX
        if (this.isTruncated) return []
        const read = await session.next(READ_BYTES)
        if (read !== null) {
          await this.#scanBatches(session, scan, read.bytes, untilOffset, matches)
          matches.splice(0, matches.length - count)
          read.position.offset = read.nextOffset
        } else if (!session.skipUnreadable() && !session.isComplete) {
          if (!(await session.waitForInFlight(host.monotonicMs() + REMOTE_READ_TIMEOUT_MS))) return { kind: 'loading' }
        }
        await session.yieldToEventLoop()
      }
    } finally {
      session.close()
    }
    if (this.#scannedBytes - bytesBefore < READ_BYTES) scan.windowOffsets *= WINDOW_GROWTH_FACTOR
    return session.positions[0].problem ?? matches
  }

  async #scanBatches(
    session: FetchSession,
    scan: PartitionScan,
    bytes: Uint8Array,
    untilOffset: number,
    matches: Match[],
  ): Promise<void> {
    const { codec } = session.host
    let yieldAtBytes = this.#scannedBytes + 2 * READ_BYTES
    for (let at = 0; at < bytes.length && baseOffsetOf(bytes, at) < untilOffset; at += batchBytesOf(bytes, at)) {
      // The window grows to the start of its first batch, so that no batch is decoded twice.
      scan.fromOffset = Math.max(scan.end.reader.startOffset, Math.min(scan.fromOffset, baseOffsetOf(bytes, at)))
      scan.fromMs = Math.min(scan.fromMs, appendedAtOf(bytes, at))
      this.#scannedBytes += Math.max(batchBytesOf(bytes, at), recordsBytesOf(bytes, at))
      const records = needsAsyncInflate(bytes, at) ? await inflateRecordsAsync(bytes, at, codec) : null
      if (isControlBatch(bytes, at) || (records !== null && 'kind' in records)) continue
      const appendedAt = appendedAtOf(bytes, at)
      for (const offset of this.#matchingOffsets(bytes, at, codec, records))
        if (offset >= scan.fromOffset && offset < untilOffset) matches.push({ scan, offset, appendedAt })
      if (this.#scannedBytes < yieldAtBytes) continue
      yieldAtBytes = this.#scannedBytes + 2 * READ_BYTES
      await session.yieldToEventLoop()
    }
  }

  #matchingOffsets(bytes: Uint8Array, at: number, codec: Codec, records: Uint8Array | null): number[] {
    const reader = this.#reader
    const offsets: number[] = []
    reader.open(bytes, at, codec, records)
    const mask = this.#tags && reader.tags?.maskOf(this.#tags)
    if (mask === undefined) return offsets
    for (let record = reader.next(); record !== null; record = reader.next()) {
      const hasTag = mask === null || reader.tags!.matches(reader.ordinal, mask)
      if (hasTag && this.#keys?.hasKeyOf(record) !== false) offsets.push(record.offset)
    }
    return offsets
  }
}

function cursorEntry({ topic, reader }: FetchPosition, offset: number): CursorEntry {
  return { topicId: topic.id, partition: reader.partition, offset, epoch: null }
}
