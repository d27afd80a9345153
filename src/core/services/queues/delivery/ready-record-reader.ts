// Reads a queue's ready records from its topic. A response takes a few records from each stored batch, and would decode
// the batch every time, so the ready records around them are cached, within the broker's read-ahead budget.

import { assert, type WeightedSemaphore } from '../../../foundation/base/index.ts'
import type { PartitionReader } from '../../../data/contracts/index.ts'
import { type FetchSessionDependencies, isBatchExpired } from '../../../data/fetch/index.ts'
import { BatchRecordFilter } from '../../../storage/record/index.ts'
import { emptySlice, readRecordsAtOffsets, type RecordSlice } from '../../redelivery/index.ts'
import type { QueueState } from '../machine/state/queue.ts'

/** A record of an uncompressed batch. The batch uses the budget until none of its records is left in the cache. */
interface CachedRecord {
  readonly owner: { readonly batch: Uint8Array; bytes: number; leftCount: number }
  readonly ordinal: number
  readonly recordAt: number
}

/** One read caches the ready records among this many offsets. */
const SPAN_OFFSETS = 1_024
/** Maximum size of the cache of one queue. */
const CACHE_BYTES_MAX = 16 << 20
const BATCH_OVERHEAD_BYTES = 250
const RECORD_OVERHEAD_BYTES = 80
/** The cache is emptied at this interval. That bounds how long a record can be delivered after it was compacted. */
const CACHE_AGE_MS_MAX = 1_000
/** The interval for a topic without compaction, as long as the cache has room. */
const UNCOMPACTED_CACHE_AGE_MS_MAX = 10_000
const READS_PER_YIELD = 8

export class ReadyRecordReader {
  readonly #queue: QueueState
  readonly #host: FetchSessionDependencies
  readonly #budget: WeightedSemaphore
  /** By partition and offset. */
  readonly #cache = new Map<number, Map<number, CachedRecord>>()
  /** The part of the budget that this reader has taken. */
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
   * Reads the records at ascending offsets, until `bytesMax` is reached or the next one is unreadable. `gone` lists the
   * offsets up to there whose records can no longer be delivered.
   */
  async read(
    reader: PartitionReader,
    offsets: readonly number[],
    bytesMax: number,
  ): Promise<RecordSlice & { gone: number[] }> {
    const isLasting = this.#host.route(this.#queue.name.topicId)?.config.cleanup === 'delete' && !this.#isFull
    const ageMs = this.#host.monotonicMs() - this.#clearedAtMs
    if (ageMs > (isLasting ? UNCOMPACTED_CACHE_AGE_MS_MAX : CACHE_AGE_MS_MAX)) this.clear()
    const cache = this.#cache.getOrInsertComputed(reader.partition, () => new Map())
    const filter = (this.#filter ??= new BatchRecordFilter())
    const slice = { ...emptySlice(), gone: [] as number[] }
    for (let at = 0, reads = 0, readEnd = 0; at < offsets.length;) {
      const owner = cache.get(offsets[at])?.owner
      if (owner === undefined && offsets[at] >= readEnd) {
        if (++reads % READS_PER_YIELD === 0) await this.#host.waiting.yieldToEventLoop()
        const end = await this.#fill(reader.partition, cache, offsets.slice(at), readEnd)
        if (end <= readEnd || this.#cache.get(reader.partition) !== cache) break
        readEnd = end
        continue
      }
      const isExpired = owner !== undefined && isBatchExpired(owner.batch, 0, reader, this.#host.nowMs())
      const isDropped = isExpired && this.#queue.record?.settings.deadLetterExpired !== true
      if (owner === undefined || isDropped || offsets[at] < reader.startOffset) {
        slice.gone.push(offsets[at++])
        continue
      }
      filter.open(owner.batch, 0, this.#host.codec)
      for (let cached = cache.get(offsets[at]); cached?.owner === owner; cached = cache.get(offsets[++at])) {
        filter.skipTo(cached.ordinal, cached.recordAt)
        const { payloadBytes } = filter.next()!
        if (slice.offsets.length > 0 && slice.bytes + payloadBytes > bytesMax) {
          filter.drop()
          at = offsets.length
          break
        }
        slice.bytes += payloadBytes
        slice.offsets.push(offsets[at])
        if (isExpired) slice.expired.push(offsets[at])
        cache.delete(offsets[at])
        if (--owner.leftCount === 0) this.#release(owner.bytes)
      }
      if (filter.retainedCount > 0) slice.batches.push(filter.finish(null))
    }
    // A full cache still takes the wanted records, and must not pile up those that did not fit.
    if (this.#isClosed || this.#cachedBytes > 2 * CACHE_BYTES_MAX) this.clear()
    return slice
  }

  /** A read that is in progress ends early. */
  clear(isClosing = false): void {
    this.#isClosed ||= isClosing
    this.#cache.clear()
    if (this.#cachedBytes > 0) this.#release(this.#cachedBytes)
    this.#clearedAtMs = this.#host.monotonicMs()
  }

  get #isFull(): boolean {
    return this.#budget.isFull || this.#cachedBytes >= CACHE_BYTES_MAX
  }

  /** Reads once for the first of the wanted offsets. Returns the offset up to which they were looked for, or 0 on failure. */
  async #fill(partition: number, cache: Map<number, CachedRecord>, wanted: number[], readEnd: number): Promise<number> {
    const { name, partitions, record } = this.#queue
    const route = this.#host.route(name.topicId)
    if (route?.has(partition) !== true) return 0
    const start = wanted[0] - (wanted[0] % SPAN_OFFSETS)
    // A fair queue returns to earlier offsets, and its next wanted ones are usually far away.
    const isScattered = record?.settings.fair === true && !this.#isFull
    const span = { from: isScattered && readEnd <= start ? start : wanted[0], until: start + SPAN_OFFSETS }
    const nearby = this.#isFull ? [] : (partitions.get(partition)?.offsetsIn('ready', SPAN_OFFSETS, span) ?? [])
    const all = new Set([...nearby, ...wanted.filter((offset) => !isScattered || offset < span.until)])
    const offsets = [...all].filter((offset) => !cache.has(offset)).sort((a, b) => a - b)
    const bounds = { recordsMax: offsets.length, bytesMax: Infinity, takesExpired: true }
    const slice = await readRecordsAtOffsets(this.#host, route, partition, offsets, bounds)
    if (slice === null || this.#cache.get(partition) !== cache) return 0
    const filter = this.#filter!
    for (const batch of slice.batches) {
      const owner = { batch, bytes: 0, leftCount: 0 }
      filter.open(batch, 0, this.#host.codec)
      for (let one = filter.next(); one !== null; one = filter.next())
        cache.set(one.offset, { owner, ordinal: owner.leftCount++, recordAt: filter.recordAt })
      owner.bytes = batch.length + BATCH_OVERHEAD_BYTES + owner.leftCount * RECORD_OVERHEAD_BYTES
      this.#cachedBytes += owner.bytes
      this.#budget.take(owner.bytes)
    }
    return Math.min(slice.nextOffset, offsets.at(-1)! + 1)
  }

  #release(bytes: number): void {
    assert(bytes <= this.#cachedBytes, 'a cached batch is released once')
    this.#cachedBytes -= bytes
    this.#budget.release(bytes)
  }
}
