// The consumer's prefetch buffer: records that were received but not yet delivered, in order. The prefetch limits bound
// its size. It outlives connections, so a new connection resumes after the last buffered batch.

import { Deque } from '../../core/foundation/base/index.ts'
import type { StopSignal } from '../stop.ts'
import type { BatchSource } from './commit-cursor.ts'
import type { ConsumedRecord } from './consumed-record.ts'
import { sleep } from '../backoff.ts'

/** Records from one topic that were received together. */
export interface RecordBatch<T = unknown> {
  /** The topic that contains the records. */
  readonly topic: string
  /** The records, in offset order within each partition. */
  readonly records: readonly ConsumedRecord<T>[]
  /**
   * The position after these records. Pass it as the `cursor` option to resume from there. It is an empty string if
   * more records from the same broker response follow this batch.
   */
  readonly cursor: string
  /** Whether the consumer had reached the end of the topic when the broker sent this batch. */
  readonly caughtUp: boolean
}

/** A range of offsets that the consumer skipped because the records no longer exist. Passed to `onReset`. */
export interface Reset {
  /** The topic in which records were skipped. */
  readonly topic: string
  /** The affected partition, or null for all partitions of the topic. */
  readonly partition: number | null
  /** The offset that the consumer tried to read, or null if it is not known. */
  readonly from: number | null
  /** The offset at which the consumer continues, or null if it is not known. */
  readonly to: number | null
  /** Why the records are unavailable, as reported by the broker. After `filter-changed`, the whole state follows again. */
  readonly reason: string
  /**
   * The position at which the consumer continues. Empty if records from the same response are still to be delivered.
   */
  readonly cursor: string
}

/** A callback that runs between two records, never while a record is being processed. */
export type BetweenRecordsCallback = () => void | Promise<void>

export type PrefetchItem =
  /**
   * `stamp` is the value of the member's assignment counter when the batch arrived. `Membership` uses it to drop
   * batches from an earlier partition assignment.
   */
  | { kind: 'batch'; batch: RecordBatch; bytes: number; stamp: number; source: BatchSource | null }
  | { kind: 'reset'; reset: Reset }
  | { kind: 'state-complete'; cursor: string }
  | { kind: 'interlude'; run: BetweenRecordsCallback }

/** Maximum number of records and bytes to prefetch. */
export interface PrefetchLimits {
  readonly records: number
  readonly bytes: number
}

/**
 * Buffers received items, such as record batches. The broker connection adds them, and the consumer loop takes one at a
 * time.
 */
export class PrefetchBuffer {
  readonly bounds: PrefetchLimits
  /** The cursor at which the next connection resumes. Null means the configured start position. */
  cursor: string | null
  /**
   * Called with the size of each batch that the consumer loop takes. The connection can then return the same amount of
   * flow-control credit to the broker.
   */
  onTaken: ((records: number, bytes: number) => void) | null = null
  #records = 0
  #bytes = 0
  readonly #items = new Deque<PrefetchItem>()
  /** The batches that `mergeWaiting` has formed, or the rest of a split batch. They precede `#items`. */
  #merged: PrefetchItem[] = []
  /** Callbacks to run before the next record is delivered. */
  readonly #pendingCallbacks = new Deque<BetweenRecordsCallback>()
  #isPaused = false
  /** True while the consumer loop waits for a batch. */
  #isWaiting = false
  #end: { isFailure: boolean; error: unknown } | null = null
  #wakeTaker: (() => void) | null = null
  #wakeFeed: (() => void) | null = null
  #wakeIdle: (() => void) | null = null

  constructor(bounds: PrefetchLimits, cursor: string | null) {
    this.bounds = bounds
    this.cursor = cursor
  }

  /** Whether the buffer accepts no more items, because the consumer is closed or has failed permanently. */
  get hasEnded(): boolean {
    return this.#end !== null
  }

  get isEmpty(): boolean {
    return this.#items.count === 0 && this.#merged.length === 0
  }

  /** The remaining capacity, which is the amount that may be requested from the broker. */
  get freeCapacity(): PrefetchLimits {
    return {
      records: Math.max(this.bounds.records - this.#records, 0),
      bytes: Math.max(this.bounds.bytes - this.#bytes, 0),
    }
  }

  /**
   * Adds an item to the buffer. Does nothing after `end`, because items may keep arriving until the broker connection
   * closes.
   */
  push(item: PrefetchItem): void {
    if (this.#end !== null) return
    if (item.kind === 'batch') {
      this.#records += item.batch.records.length
      this.#bytes += item.bytes
      this.#advanceCursor(item.batch.cursor)
    } else if (item.kind === 'reset') {
      this.#advanceCursor(item.reset.cursor)
    } else if (item.kind === 'state-complete') {
      this.#advanceCursor(item.cursor)
    }
    this.#items.push(item)
    this.#wakeTaker?.()
  }

  /**
   * Advances the cursor at which the next connection resumes. An empty cursor is ignored, because it means that part of
   * a response has not been buffered yet. A new connection would then read that entire response again.
   */
  #advanceCursor(cursor: string): void {
    if (cursor !== '') this.cursor = cursor
  }

  /** Runs the callback as soon as no record is being processed. */
  interrupt(interlude: BetweenRecordsCallback): void {
    this.#pendingCallbacks.push(interlude)
    this.#wakeTaker?.()
  }

  /** Pauses or resumes delivery. While paused, callbacks still run but no records are delivered. */
  set isPaused(isPaused: boolean) {
    this.#isPaused = isPaused
    this.#wakeTaker?.()
  }

  get isPaused(): boolean {
    return this.#isPaused
  }

  /** Whether all received records have been processed and the consumer loop is waiting for more. */
  get isIdle(): boolean {
    return this.#isWaiting && this.isEmpty && this.#pendingCallbacks.count === 0
  }

  /** Whether delivery is paused or callbacks are pending, so that `runPendingCallbacks` must be called. */
  get isInterrupted(): boolean {
    return this.#isPaused || this.#pendingCallbacks.count > 0
  }

  /** Runs the pending callbacks, and waits while delivery is paused. Called between two records of a batch. */
  async runPendingCallbacks(): Promise<void> {
    for (;;) {
      const run = this.#pendingCallbacks.shift()
      if (run !== undefined) await run()
      else if (!this.#isPaused) return
      else await this.#waitForWakeup()
    }
  }

  /**
   * Closes the buffer. The consumer loop still receives the buffered items, and then `error` unless it is null. Later
   * calls are ignored.
   */
  end(error: unknown): void {
    this.#end ??= { isFailure: error !== null, error }
    this.#wakeTaker?.()
  }

  /** Combines the next batches into one per topic, up to the prefetch limits, so that a slow handler catches up. */
  mergeWaiting(isGroupMember: boolean, recordsMax = Infinity): void {
    const first = this.#items.first()
    if (this.#merged.length > 0 || this.#items.count < 2 || first?.kind !== 'batch') return
    const topics = new Map<string, (typeof first)[]>()
    let records = Math.min(this.bounds.records, recordsMax)
    let { bytes } = this.bounds
    let last = first
    for (let next = this.#items.first(); next?.kind === 'batch'; next = this.#items.first()) {
      records -= next.batch.records.length
      bytes -= next.bytes
      if (next !== first && (records < 0 || bytes < 0 || next.stamp !== first.stamp)) break
      // Without a group, the application may store each batch's cursor, which would be wrong after any reordering.
      if (!isGroupMember && next.batch.topic !== first.batch.topic) break
      if (!topics.has(next.batch.topic)) topics.set(next.batch.topic, [])
      topics.get(next.batch.topic)!.push(next)
      this.#items.shift()
      last = next
    }
    // The last cursor covers all topics. Until then, a group member commits the offsets of the records themselves.
    this.#merged = [...topics.values()].map((items, i) => {
      const cursor = i === topics.size - 1 ? last.batch.cursor : ''
      const all = ([] as ConsumedRecord[]).concat(...items.map(({ batch }) => batch.records))
      const batch = { ...items.at(-1)!.batch, records: all, cursor }
      return { ...items.at(-1)!, batch, bytes: items.reduce((sum, item) => sum + item.bytes, 0) }
    })
  }

  /** Resolves to the next item, or to null once the buffer is closed and empty. Splits a larger batch. */
  async take(recordsMax = Infinity): Promise<PrefetchItem | null> {
    for (;;) {
      const run = this.#pendingCallbacks.shift()
      if (run !== undefined) return { kind: 'interlude', run }
      const item = this.#isPaused ? undefined : (this.#merged.shift() ?? this.#items.shift())
      if (item !== undefined) return this.#releaseCapacity(this.#split(item, recordsMax))
      if (this.#end !== null && !this.#isPaused) {
        if (this.#end.isFailure) throw this.#end.error
        return null
      }
      this.#isWaiting = !this.#isPaused
      if (this.#isWaiting) this.#wakeIdle?.()
      await this.#waitForWakeup()
      this.#isWaiting = false
    }
  }

  /** Waits up to `ms` for all buffered records to be processed. Resolves to whether the consumer loop is idle. */
  async whenIdle(ms: number, signal: StopSignal): Promise<boolean> {
    if (this.isIdle || signal.aborted) return this.isIdle
    await sleep(ms, signal, (wake) => (this.#wakeIdle = wake))
    this.#wakeIdle = null
    return this.isIdle
  }

  /** Resolves when the buffer has free capacity. Used by transports without credit-based flow control. */
  async waitForCapacity(signal: AbortSignal): Promise<void> {
    while (!signal.aborted && (this.#records >= this.bounds.records || this.#bytes >= this.bounds.bytes)) {
      await sleep(Infinity, signal, (wake) => (this.#wakeFeed = wake))
      this.#wakeFeed = null
    }
  }

  async #waitForWakeup(): Promise<void> {
    await new Promise<void>((resolve) => (this.#wakeTaker = resolve))
    this.#wakeTaker = null
  }

  /** Returns the first records of a batch, and puts the others back with the cursor and the size of the whole. */
  #split(item: PrefetchItem, recordsMax: number): PrefetchItem {
    if (item.kind !== 'batch' || item.batch.records.length <= recordsMax) return item
    const { batch } = item
    this.#merged.unshift({ ...item, batch: { ...batch, records: batch.records.slice(recordsMax) } })
    return {
      ...item,
      batch: { ...batch, records: batch.records.slice(0, recordsMax), cursor: '', caughtUp: false },
      bytes: 0,
    }
  }

  #releaseCapacity(item: PrefetchItem): PrefetchItem {
    if (item.kind !== 'batch') return item
    const { length } = item.batch.records
    this.#records -= length
    this.#bytes -= item.bytes
    this.onTaken?.(length, item.bytes)
    this.#wakeFeed?.()
    return item
  }
}
