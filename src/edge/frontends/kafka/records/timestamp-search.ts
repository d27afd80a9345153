// Finds records by their own timestamps, as Kafka does. The log indexes only append times, so the first search in a
// partition reads its batch headers. It remembers the highest timestamp of each range, and later searches read one range.

import type { TimeSlicer } from '../../../../core/foundation/base/index.ts'
import { type TopicImage, usesAppendTime } from '../../../../core/cluster/metadata/index.ts'
import type { FetchRefusal } from '../../../../core/data/contracts/index.ts'
import type { FetchSession } from '../../../../core/data/fetch/index.ts'
import {
  baseOffsetOf,
  batchBytesOf,
  inflateRecordsAsync,
  maxTimestampOf,
  needsAsyncInflate,
  recordCountOf,
  RecordReader,
  appendedAtOf,
} from '../../../../core/storage/record/index.ts'

const READ_BYTES = 1024 * 1024
const RANGE_BYTES = 16 * 1024 * 1024

/** The committed records from the end of the previous range to `end`. Deletions keep `timestampMax` an upper bound. */
export interface TimestampRange {
  end: number
  timestampMax: number
  bytes: number
}

export interface TimestampMatch {
  readonly offset: number
  readonly timestamp: number
}

export interface TimestampSearch {
  /** A session at the start of one partition. */
  readonly session: FetchSession
  /** The known ranges of the partition, for the session's isolation level. Concurrent searches share them. */
  readonly ranges: TimestampRange[]
  readonly slices: TimeSlicer
  /** Determines for which records the time of the append replaces the timestamp. */
  readonly topic: TopicImage | null
  /** Ends the search with a retriable error. The retry profits from the ranges that have been read. */
  isOverdue(): boolean
}

/** Resolves to the first record whose timestamp is at least `target`, or to the first with the highest timestamp. */
export async function findByTimestamp(
  search: TimestampSearch,
  target: number | 'highest',
): Promise<TimestampMatch | FetchRefusal | null> {
  const [position] = search.session.positions
  const { ranges } = search
  ranges.splice(0, ranges.findLastIndex(({ end }) => end <= position.offset) + 1)
  position.untilOffset = position.reader.readableEnd(position.isUncommitted)
  if (target !== 'highest') return scan(search, target, true)
  const start = position.offset
  const scanFromStart = (timestampMin: number, stopsAtFirst: boolean): ReturnType<typeof scan> => {
    position.offset = start
    return scan(search, timestampMin, stopsAtFirst)
  }
  const highestBound = (): number => ranges.reduce((max, { timestampMax }) => Math.max(max, timestampMax), 0)
  // Complete the ranges, and look for their bound. Only if that record has been deleted must all be compared.
  return (await scanFromStart(Infinity, true)) ?? (await scanFromStart(highestBound(), true)) ?? scanFromStart(0, false)
}

async function scan(
  search: TimestampSearch,
  timestampMin: number,
  stopsAtFirst: boolean,
): Promise<TimestampMatch | FetchRefusal | null> {
  const { session, ranges, slices, topic } = search
  const [position] = session.positions
  const { codec } = session.host
  const reader = new RecordReader()
  let match: TimestampMatch | null = null
  for (;;) {
    for (const { end, timestampMax } of ranges) {
      if (end <= position.offset) continue
      if (timestampMax >= timestampMin) break
      position.offset = end
    }
    if (position.offset >= position.untilOffset) return match
    const read = search.isOverdue() ? null : await session.next(READ_BYTES)
    // Retention may have overtaken the search, which is no error of the client.
    if (read === null) return position.problem?.kind === 'damaged' ? position.problem : { kind: 'loading' }
    const { bytes, nextOffset } = read
    let timestampMax = -Infinity
    for (let at = 0; at < bytes.length; at += batchBytesOf(bytes, at)) {
      if (recordCountOf(bytes, at) === 0) continue
      const byAppendTime = usesAppendTime(topic, appendedAtOf(bytes, at))
      const highest = byAppendTime ? appendedAtOf(bytes, at) : maxTimestampOf(bytes, at)
      timestampMax = Math.max(timestampMax, highest)
      if (highest < timestampMin || baseOffsetOf(bytes, at) >= position.untilOffset) continue
      const inflated = needsAsyncInflate(bytes, at) ? await inflateRecordsAsync(bytes, at, codec) : null
      reader.open(bytes, at, codec, inflated instanceof Uint8Array ? inflated : null)
      reader.skipTo(position.offset)
      for (let record = reader.next(); record !== null; record = reader.next()) {
        if (byAppendTime) record.timestamp = highest
        if (record.timestamp < timestampMin) continue
        match = { offset: record.offset, timestamp: record.timestamp }
        if (stopsAtFirst) return match
        timestampMin = record.timestamp + 1
      }
      await slices.pause()
    }
    remember(ranges, { end: nextOffset, timestampMax, bytes: bytes.length })
    position.offset = nextOffset
    await slices.pause()
  }
}

/** A scan never skips past the last range, so `read` adjoins or overlaps the known ranges. */
function remember(ranges: TimestampRange[], read: TimestampRange): void {
  const last = ranges.at(-1)
  if (last !== undefined && read.end <= last.end) return
  if (last === undefined || last.bytes >= RANGE_BYTES) return void ranges.push(read)
  last.end = read.end
  last.timestampMax = Math.max(last.timestampMax, read.timestampMax)
  last.bytes += read.bytes
}
