// Reads a queue's ready records from its topic. A fair queue takes a few records from many places in the log. It would
// decode a batch for each of them, so the ready records that follow are cached, within the broker's read-ahead budget.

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

/** Number of records that one read adds to the cache. */
const CACHED_PER_READ = 128
/** Maximum size of the cache of one queue. */
const CACHE_BYTES_MAX = 16 << 20
const ENTRY_OVERHEAD_BYTES = 150
/** The cache is emptied at this interval. That bounds how long a record can be delivered after it was compacted. */
const CACHE_AGE_MS_MAX = 1_000
/** Offsets are read without the cache if there are this many, and they are on average at most this far apart. */
const DENSE_OFFSETS = 16
const READS_PER_YIELD = 16

export class ReadyRecordReader {
  readonly #queue: QueueState
  readonly #host: FetchSessionDependencies
  readonly #budget: WeightedSemaphore
  /** A batch with one record for each partition and offset. */
  readonly #cache = new Map<number, Map<number, { readonly batch: Uint8Array; readonly bytes: number }>>()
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
    if (this.#host.monotonicMs() - this.#clearedAtMs > CACHE_AGE_MS_MAX) this.#clear()
    const isDense = offsets.length >= DENSE_OFFSETS && offsets.at(-1)! - offsets[0] <= DENSE_OFFSETS * offsets.length
    const usesCache = this.#queue.record?.settings.fair === true && !isDense
    const all: RecordSlice = { offsets: [], keyHashes: [], batches: [], expired: [], bytes: 0 }
    let at = 0
    for (let reads = 0; at < offsets.length && all.bytes < bounds.bytesMax;) {
      const offset = offsets[at]
      if (this.#cache.get(partition)?.has(offset) !== true) {
        if (++reads % READS_PER_YIELD === 0) await this.#host.waiting.yieldToEventLoop()
        if (usesCache) await this.#fill(route, partition, offset)
      }
      const cached = this.#cache.get(partition)?.get(offset)
      if (
        cached !== undefined &&
        offset >= reader.startOffset &&
        !isBatchExpired(cached.batch, 0, reader, this.#host.nowMs())
      ) {
        this.#cache.get(partition)!.delete(offset)
        this.#release(cached.batch.length + ENTRY_OVERHEAD_BYTES)
        all.offsets.push(offsets[at++])
        all.batches.push(cached.batch)
        all.bytes += cached.bytes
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

  async #fill(route: TopicRoutingTable, partition: number, from: number): Promise<void> {
    if (this.#budget.isFull || this.#cachedBytes >= CACHE_BYTES_MAX) return
    const cache = this.#cache.get(partition) ?? new Map<number, { batch: Uint8Array; bytes: number }>()
    this.#cache.set(partition, cache)
    const offsets = (this.#queue.partitions.get(partition)?.offsetsIn('ready', CACHED_PER_READ, { from }) ?? []).filter(
      (offset) => !cache.has(offset),
    )
    if (offsets.length < 2) return
    const slice = await readRecordsAtOffsets(this.#host, route, partition, offsets, {
      recordsMax: offsets.length,
      bytesMax: Infinity,
      takesExpired: false,
    })
    if (slice === null || this.#isClosed) return
    const filter = (this.#filter ??= new BatchRecordFilter())
    for (const whole of slice.batches) {
      filter.open(whole, 0, this.#host.codec)
      for (let record = filter.next(); record !== null; record = filter.next()) {
        const batch = filter.finish(null)
        filter.startNextPart()
        cache.set(record.offset, { batch, bytes: record.payloadBytes })
        this.#cachedBytes += batch.length + ENTRY_OVERHEAD_BYTES
        this.#budget.take(batch.length + ENTRY_OVERHEAD_BYTES)
      }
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
