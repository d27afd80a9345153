// Reads a queue's ready records from its topic. A fair queue takes a few records from many places in the log. It would
// decode a batch for each of them, so the ready records around them are cached, within the broker's read-ahead budget.

import type { WeightedSemaphore } from '../../../foundation/base/index.ts'
import type { PartitionReader } from '../../../data/contracts/index.ts'
import { type FetchSessionDependencies, isBatchExpired } from '../../../data/fetch/index.ts'
import { BatchRecordFilter } from '../../../storage/record/index.ts'
import {
  readRecordsAtOffsets,
  type RecordRead,
  type RecordSlice,
  type RecordSlicer,
  type RecordSliceOptions,
} from '../../redelivery/index.ts'
import type { TopicRoutingTable } from '../../../data/replicas/index.ts'
import type { QueueState } from '../machine/queue.ts'
import { lowerBound } from '../machine/sorted-numbers.ts'

export type ReadBounds = Pick<RecordSliceOptions, 'recordsMax' | 'bytesMax' | 'takesExpired'>

/** An uncompressed batch with the offset and the byte position of each record. */
interface CachedBatch {
  readonly batch: Uint8Array
  readonly offsets: number[]
  readonly positions: number[]
  /** The batch leaves the cache when as many records have been taken as it has. */
  takenCount: number
}

/** One read caches the ready records among this many offsets. */
const SPAN_OFFSETS = 256
/** Maximum size of the cache of one queue. */
const CACHE_BYTES_MAX = 16 << 20
const BATCH_OVERHEAD_BYTES = 250
const RECORD_OVERHEAD_BYTES = 16
/** The cache is emptied at this interval. That bounds how long a record can be delivered after it was compacted. */
const CACHE_AGE_MS_MAX = 1_000
/** The interval for a topic without compaction, as long as the cache has room. */
const UNCOMPACTED_CACHE_AGE_MS_MAX = 10_000
/** Offsets are read without the cache if there are this many, and they are on average at most this far apart. */
const DENSE_OFFSETS = 16
const READS_PER_YIELD = 16

export class ReadyRecordReader {
  readonly #queue: QueueState
  readonly #host: FetchSessionDependencies
  readonly #budget: WeightedSemaphore
  /** The cached batches by partition and span. */
  readonly #cache = new Map<number, Map<number, CachedBatch[]>>()
  /** The rest of the latest read, which the next offsets often continue. It counts toward `#cachedBytes`. */
  #rest: { readonly partition: number; readonly slicer: RecordSlicer } | null = null
  #cachedBytes = 0
  #clearedAtMs = 0
  #isClosed = false
  #filter: BatchRecordFilter | null = null

  constructor(queue: QueueState, host: FetchSessionDependencies, budget: WeightedSemaphore) {
    this.#queue = queue
    this.#host = host
    this.#budget = budget
  }

  /**
   * Reads the records at ascending offsets, until `bytesMax` is reached or the next one is unreadable. The first
   * `coveredCount` offsets are either in the result or no longer exist.
   */
  async read(
    route: TopicRoutingTable,
    reader: PartitionReader,
    offsets: readonly number[],
    bounds: ReadBounds,
  ): Promise<RecordSlice & { coveredCount: number }> {
    const { partition } = reader
    const ageMsMax =
      route.config.cleanup === 'delete' && !this.#isFull ? UNCOMPACTED_CACHE_AGE_MS_MAX : CACHE_AGE_MS_MAX
    if (this.#host.monotonicMs() - this.#clearedAtMs > ageMsMax) this.#clear()
    const isDense = offsets.length >= DENSE_OFFSETS && offsets.at(-1)! - offsets[0] <= DENSE_OFFSETS * offsets.length
    const usesCache = this.#queue.record?.settings.fair === true && !isDense
    const all: RecordSlice = { offsets: [], keyHashes: [], batches: [], expired: [], bytes: 0 }
    let at = 0
    for (let reads = 0; at < offsets.length && all.bytes < bounds.bytesMax;) {
      const offset = offsets[at]
      let cached = this.#find(partition, offset)
      if (cached === undefined) {
        if (++reads % READS_PER_YIELD === 0) await this.#host.waiting.yieldToEventLoop()
        if (usesCache) await this.#fill(route, partition, offset)
        cached = this.#find(partition, offset)
      }
      if (
        cached !== undefined &&
        offset >= reader.startOffset &&
        !isBatchExpired(cached.batch, 0, reader, this.#host.nowMs())
      ) {
        at = this.#take(partition, cached, offsets, at, bounds.bytesMax, all)
        continue
      }
      const slice = await this.#readOnce(route, reader, offsets.slice(at), {
        ...bounds,
        bytesMax: bounds.bytesMax - all.bytes,
      })
      if (slice === null) break
      all.offsets.push(...slice.offsets)
      all.batches.push(...slice.batches)
      all.expired.push(...slice.expired)
      all.bytes += slice.bytes
      at = lowerBound(offsets, slice.nextOffset)
    }
    return { ...all, coveredCount: at }
  }

  close(): void {
    this.#isClosed = true
    this.#clear()
  }

  async #readOnce(
    route: TopicRoutingTable,
    { partition, startOffset }: PartitionReader,
    offsets: readonly number[],
    bounds: ReadBounds,
  ): Promise<RecordRead | null> {
    const rest = this.#rest
    this.#rest = null
    if (rest !== null) this.#release(rest.slicer.sizeBytes)
    let read: RecordRead | null = null
    if (rest?.partition === partition && offsets[0] >= Math.max(startOffset, rest.slicer.nextOffset)) {
      const { slicer } = rest
      const slice = await slicer.take({ ...bounds, tags: null, offsets: new Set(offsets), isKeyed: false })
      if (slice.offsets.length > 0) read = { ...slice, nextOffset: slicer.nextOffset, slicer }
    }
    read ??= await readRecordsAtOffsets(this.#host, route, partition, offsets, bounds)
    if (read?.slicer?.isExhausted === false && !this.#isClosed && !this.#budget.isFull) {
      this.#rest = { partition, slicer: read.slicer }
      this.#cachedBytes += read.slicer.sizeBytes
      this.#budget.take(read.slicer.sizeBytes)
    }
    return read
  }

  get #isFull(): boolean {
    return this.#budget.isFull || this.#cachedBytes >= CACHE_BYTES_MAX
  }

  #find(partition: number, offset: number): CachedBatch | undefined {
    const batches = this.#cache.get(partition)?.get(Math.floor(offset / SPAN_OFFSETS))
    return batches?.find(({ offsets }) => offsets[lowerBound(offsets, offset)] === offset)
  }

  /** Adds the records from `offsets[from]` on to `slice`, as long as `cached` has them. Returns the index of the next. */
  #take(
    partition: number,
    cached: CachedBatch,
    offsets: readonly number[],
    from: number,
    bytesMax: number,
    slice: RecordSlice,
  ): number {
    const filter = this.#filter!
    filter.open(cached.batch, 0, this.#host.codec)
    let at = from
    for (; at < offsets.length && slice.bytes < bytesMax; at++) {
      const ordinal = lowerBound(cached.offsets, offsets[at])
      if (cached.offsets[ordinal] !== offsets[at]) break
      filter.skipTo(ordinal, cached.positions[ordinal])
      slice.bytes += filter.next()!.payloadBytes
      slice.offsets.push(offsets[at])
    }
    slice.batches.push(filter.finish(null))
    cached.takenCount += at - from
    if (cached.takenCount >= cached.offsets.length) {
      const batches = this.#cache.get(partition)!.get(Math.floor(offsets[from] / SPAN_OFFSETS))!
      batches.splice(batches.indexOf(cached), 1)
      this.#release(sizeOf(cached))
    }
    return at
  }

  /** Caches the ready records in the span of `offset`. If one read did not cover the span, the next starts at `offset`. */
  async #fill(route: TopicRoutingTable, partition: number, offset: number): Promise<void> {
    if (this.#isFull) return
    const span = Math.floor(offset / SPAN_OFFSETS)
    const spans = this.#cache.getOrInsertComputed(partition, () => new Map())
    const offsets = this.#queue.partitions.get(partition)?.offsetsIn('ready', SPAN_OFFSETS, {
      from: spans.has(span) ? offset : span * SPAN_OFFSETS,
      until: (span + 1) * SPAN_OFFSETS,
      isWanted: (one) => this.#find(partition, one) === undefined,
    })
    if (offsets === undefined || offsets.length < 2) return
    const bounds = { recordsMax: offsets.length, bytesMax: Infinity, takesExpired: false }
    const slice = await readRecordsAtOffsets(this.#host, route, partition, offsets, bounds)
    if (slice === null || this.#isClosed) return
    const filter = (this.#filter ??= new BatchRecordFilter())
    const batches = spans.getOrInsertComputed(span, () => [])
    for (const batch of slice.batches) {
      const cached: CachedBatch = { batch, offsets: [], positions: [], takenCount: 0 }
      filter.open(batch, 0, this.#host.codec)
      for (let record = filter.next(); record !== null; record = filter.next()) {
        cached.offsets.push(record.offset)
        cached.positions.push(filter.recordAt)
      }
      batches.push(cached)
      this.#cachedBytes += sizeOf(cached)
      this.#budget.take(sizeOf(cached))
    }
  }

  #clear(): void {
    this.#cache.clear()
    this.#rest = null
    if (this.#cachedBytes > 0) this.#release(this.#cachedBytes)
    this.#clearedAtMs = this.#host.monotonicMs()
  }

  #release(bytes: number): void {
    this.#cachedBytes -= bytes
    this.#budget.release(bytes)
  }
}

function sizeOf({ batch, offsets }: CachedBatch): number {
  return batch.length + BATCH_OVERHEAD_BYTES + offsets.length * RECORD_OVERHEAD_BYTES
}
