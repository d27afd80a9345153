// Counts the records that a client can read in a range of offsets. The distance between two offsets is only an upper
// bound, because transaction markers and aborted, expired, compacted and filtered records also occupy offsets. The
// exact number requires reading the batch headers, so the work is limited, and a count that exceeds the limit is an
// estimate.

import { limits, type TopicId } from '../../foundation/base/index.ts'
import {
  appendedAtOf,
  baseOffsetOf,
  batchBytesOf,
  BATCH_HEADER_BYTES,
  CompressionCodecId,
  compressionCodecIdOf,
  findMetaEntry,
  hasProducerSequence,
  isControlBatch,
  lastOffsetOf,
  metaBytesOf,
  MetaEntryType,
  needsAsyncInflate,
  recordCountOf,
  type RecordFieldSpans,
  RecordReader,
  TagReader,
} from '../../storage/record/index.ts'
import type { FetchPosition } from '../contracts/index.ts'
import { type FetchSessionDependencies, FetchSession } from './session.ts'

/**
 * An offset range to count, together with the reader's filters. `from` is inclusive. `end` is exclusive and must be a
 * batch boundary.
 */
export interface RecordCountQuery {
  readonly topicId: TopicId
  readonly partition: number
  readonly from: number
  readonly end: number
  /** Counts only records with one of these tags. If the list is empty or omitted, all records count. */
  readonly tags?: readonly string[]
  readonly includesExpired?: boolean
  /** Names the queues that have cancelled a delayed record. Queries share their scans, so all must pass the same function. */
  readonly listCancellers?: (
    topicId: TopicId,
    record: RecordFieldSpans,
    batches: Uint8Array,
    at: number,
  ) => readonly string[]
}

export interface RecordCount {
  count: number
  /** If true, `count` is an upper bound, because some offsets were counted without reading them. */
  isEstimate: boolean
  /** An offset within the batch that contains the first counted record. Null if `count` is 0. */
  firstOffset: number | null
  /** The wall-clock append time of the batch at `firstOffset`, if the count has read it. */
  firstAppendedAt?: number
  /** How many of the counted records each queue has cancelled, according to `listCancellers`. */
  cancelled?: Map<string, number>
}

const READ_BYTES = 256 * 1024
/** Every read is charged at least this many bytes against the budget. This limits the number of reads. */
const READ_COST_BYTES_MIN = 8 * 1024
const REMOTE_READ_TIMEOUT_MS = 1_000

/** Counts records within one budget of bytes. Create a counter for each request or measurement. */
export class RecordCounter {
  readonly #host: FetchSessionDependencies
  readonly #reader = new RecordReader()
  #bytesLeft: number
  readonly #offsetsMax: number
  /** The most recent scan. Scans run one at a time, so that concurrent calls respect the budget. */
  #scanning: Promise<unknown> = Promise.resolve()
  /** Readers at the same position share a scan. */
  readonly #counts = new Map<string, Promise<Readonly<RecordCount>>>()

  constructor(
    host: FetchSessionDependencies,
    bytesMax: number = limits.COUNT_SCAN_BYTES_MAX,
    offsetsMax: number = limits.COUNT_SCAN_OFFSETS_MAX,
  ) {
    this.#host = host
    this.#bytesLeft = bytesMax
    this.#offsetsMax = offsetsMax
  }

  /** Whether the budget is used up, so that all further counts are estimates. */
  get isExhausted(): boolean {
    return this.#bytesLeft <= 0
  }

  count(range: RecordCountQuery): Promise<Readonly<RecordCount>> {
    const { topicId, partition, from, end, tags, includesExpired, listCancellers } = range
    if (from >= end || end - from > this.#offsetsMax || this.isExhausted)
      return Promise.resolve(addUnreadOffsets(emptyCount(), from, end))
    return this.#counts.getOrInsertComputed(
      JSON.stringify([topicId, partition, from, end, tags, includesExpired, listCancellers !== undefined]),
      () => {
        const counted = this.#scanning.then(() => this.#scan(range))
        this.#scanning = counted.catch(() => {})
        return counted
      },
    )
  }

  /**
   * Returns an offset below which the range has no readable record. It is `end` if there is none at all, provided that
   * the budget suffices and the partition can be read.
   */
  async skipUnreadable(range: RecordCountQuery): Promise<number> {
    return (await this.#scan(range, true)).firstOffset ?? range.end
  }

  async #scan(range: RecordCountQuery, stopsAtFirst = false): Promise<RecordCount> {
    const { topicId, partition, from, end } = range
    const host = this.#host
    const total = emptyCount()
    const route = host.route(topicId)
    if (this.isExhausted || route?.has(partition) !== true) return addUnreadOffsets(total, from, end)
    const start = { kind: 'cursor', entries: [{ topicId, partition, offset: from, epoch: null }] } as const
    const request = {
      topics: [],
      partition: null,
      start,
      until: null,
      clamp: true,
      isStanding: true,
      measuredRange: range,
    }
    const position = await host.positionIn(route, partition, request)
    if (!('reader' in position)) return addUnreadOffsets(total, from, end)
    const session = new FetchSession(host, [position], [route], false)
    session.includesExpired = range.includesExpired === true
    const { reader } = position
    try {
      // Do not read archived records, because every count would download them again.
      const isAffordable =
        position.offset >= reader.sealedEnd && reader.bytesBetween(position.offset, end) <= this.#bytesLeft
      while ((stopsAtFirst ? total.count === 0 : isAffordable) && position.offset < end && !this.isExhausted) {
        if (session.ready() === null) {
          if (!session.isPending) break
          // If one leader does not respond, stop all remaining scans, so that their timeouts do not add up.
          if (!(await session.waitForInFlight(host.monotonicMs() + REMOTE_READ_TIMEOUT_MS))) this.#bytesLeft = 0
          continue
        }
        const outcome = await session.read(position, READ_BYTES, (bytes, nextOffset): undefined => {
          this.#bytesLeft -= Math.max(bytes.length, READ_COST_BYTES_MIN)
          this.#countBatches(bytes, { ...range, from: position.offset }, reader, total)
          position.offset = nextOffset
        })
        if (outcome !== 'batches') break
        await session.yieldToEventLoop()
      }
      return addUnreadOffsets(total, position.offset, end)
    } finally {
      session.close()
    }
  }

  #countBatches(bytes: Uint8Array, range: RecordCountQuery, source: FetchPosition['reader'], total: RecordCount): void {
    const { from, end, tags = [] } = range
    const wanted = tags.length === 0 ? null : new Set(tags)
    for (let at = 0; at < bytes.length && baseOffsetOf(bytes, at) < end; at += batchBytesOf(bytes, at)) {
      if (isControlBatch(bytes, at) || recordCountOf(bytes, at) === 0 || lastOffsetOf(bytes, at) < from) continue
      const first = this.#firstOrdinal(bytes, at, from)
      total.isEstimate ||= first === null
      const count =
        wanted === null ? recordCountOf(bytes, at) - (first ?? 0) : countTagged(bytes, at, first ?? 0, wanted)
      if (count > 0 && total.firstOffset === null) {
        total.firstOffset = Math.max(from, baseOffsetOf(bytes, at))
        total.firstAppendedAt = source.wallMsOf(appendedAtOf(bytes, at))
      }
      total.count += count
      if (count > 0) this.#countCancelled(bytes, at, range, wanted, total)
    }
  }

  #countCancelled(
    bytes: Uint8Array,
    at: number,
    { topicId, from, listCancellers }: RecordCountQuery,
    wanted: ReadonlySet<string> | null,
    total: RecordCount,
  ): void {
    // Delayed records arrive uncompressed, and from an idempotent producer.
    const mayBeDelayed = hasProducerSequence(bytes, at) && compressionCodecIdOf(bytes, at) === CompressionCodecId.none
    const reader = this.#reader
    if (listCancellers === undefined || !mayBeDelayed || !reader.open(bytes, at, this.#host.codec)) return
    for (let record = reader.next(); record !== null; record = reader.next()) {
      const queues = record.offset < from ? [] : listCancellers(topicId, record, bytes, at)
      if (queues.length === 0) continue
      if (wanted !== null && reader.tags?.tagsOf(reader.ordinal).some((tag) => wanted.has(tag)) !== true) continue
      const cancelled = (total.cancelled ??= new Map<string, number>())
      for (const queue of queues) cancelled.set(queue, (cancelled.get(queue) ?? 0) + 1)
    }
  }

  /** Returns the index of the batch's first record at or above `from`, or null if finding it is too expensive. */
  #firstOrdinal(bytes: Uint8Array, at: number, from: number): number | null {
    const baseOffset = baseOffsetOf(bytes, at)
    if (from <= baseOffset) return 0
    const hasGaps = recordCountOf(bytes, at) <= lastOffsetOf(bytes, at) - baseOffset
    if (!hasGaps) return from - baseOffset
    if (needsAsyncInflate(bytes, at) || !this.#reader.open(bytes, at, this.#host.codec)) return null
    this.#reader.skipTo(from)
    return this.#reader.ordinal + 1
  }
}

/**
 * Counts the readable records of topics, in the partitions that this broker leads. The topics are counted in the given
 * order and share one read budget. The result omits the topics that remain after the budget is used up. It also omits a
 * topic if the high watermark of one of its partitions is unknown.
 */
export async function countLocalRecords(
  host: FetchSessionDependencies,
  topicIds: readonly TopicId[],
): Promise<Map<TopicId, Pick<RecordCount, 'count' | 'isEstimate'>>> {
  const counter = new RecordCounter(host)
  const counts = new Map<TopicId, Pick<RecordCount, 'count' | 'isEstimate'>>()
  for (const topicId of topicIds) {
    if (counter.isExhausted) break
    const replicas = [...(host.route(topicId)?.replicas ?? [])]
    if (replicas.some(({ isEndUnknown }) => isEndUnknown)) continue
    const total = { count: 0, isEstimate: false }
    for (const { partition, startOffset: from, visibleEnd: end } of replicas) {
      const { count, isEstimate } = await counter.count({ topicId, partition, from, end })
      total.count += count
      total.isEstimate ||= isEstimate
    }
    counts.set(topicId, total)
    await host.waiting.yieldToEventLoop()
  }
  return counts
}

function emptyCount(): RecordCount {
  return { count: 0, isEstimate: false, firstOffset: null }
}

/** Increases `total` by the length of an offset range that was not read. Each offset counts as one record. */
function addUnreadOffsets(total: RecordCount, from: number, end: number): RecordCount {
  return from >= end
    ? total
    : { ...total, count: total.count + end - from, isEstimate: true, firstOffset: total.firstOffset ?? from }
}

/** Counts the records in a batch that have one of the wanted tags. Counting starts at the record with index `first`. */
function countTagged(bytes: Uint8Array, at: number, first: number, wanted: ReadonlySet<string>): number {
  const metaStart = at + BATCH_HEADER_BYTES
  const entry = findMetaEntry(bytes, metaStart, metaStart + metaBytesOf(bytes, at), MetaEntryType.tags)
  if (entry < 0) return 0
  const tags = new TagReader(bytes, entry)
  const mask = tags.maskOf(wanted)
  let count = 0
  for (let ordinal = first; ordinal < recordCountOf(bytes, at); ordinal++) if (tags.matches(ordinal, mask)) count++
  return count
}
