// The records that were received and not taken yet, in order. Its size is bounded by what is requested from the broker ahead of need. It
// outlives connections: the next connection resumes behind the last batch in here.

import { Deque } from '../../core/base/index.ts'
import type { ConsumedRecord } from './received.ts'

/** Records from one topic that were received together. */
export interface RecordBatch {
  /** The topic that contains the records. */
  readonly topic: string
  /** The records, in offset order within each partition. */
  readonly records: readonly ConsumedRecord[]
  /**
   * The position after these records. Pass it as the `cursor` option to resume from there. Empty if more records from the
   * same response follow.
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
  /** Why the records are unavailable, as reported by the broker. */
  readonly reason: string
  /**
   * The position at which the consumer continues. Empty if records from the same response are still to be delivered.
   */
  readonly cursor: string
}

/** A callback that runs between two records, never during one. */
export type Interlude = () => void | Promise<void>

export type Received =
  /** `stamp` identifies the hold that the batch was received under; see Membership. */
  | { kind: 'batch'; batch: RecordBatch; bytes: number; stamp: number }
  | { kind: 'reset'; reset: Reset }
  | { kind: 'interlude'; run: Interlude }

/** How much may be received ahead of need. */
export interface InboxBounds {
  readonly records: number
  readonly bytes: number
}

/** Between the feed, which adds, and the reader's loop, which takes one item at a time. */
export class Inbox {
  readonly bounds: InboxBounds
  /** Where the next connection resumes. Null means where the consumer was told to begin. */
  cursor: string | null
  /** Called with what was taken, so that the connection requests as much again. */
  onTaken: ((records: number, bytes: number) => void) | null = null
  #records = 0
  #bytes = 0
  readonly #items = new Deque<Received>()
  /** Interludes, which run before the next record is handed out. */
  readonly #interludes = new Deque<Interlude>()
  #isPaused = false
  /** Set while the reader waits for a batch. */
  #isWaiting = false
  #end: { isFailure: boolean; error: unknown } | null = null
  #wakeTaker: (() => void) | null = null
  #wakeFeed: (() => void) | null = null
  #wakeIdle: (() => void) | null = null

  constructor(bounds: InboxBounds, cursor: string | null) {
    this.bounds = bounds
    this.cursor = cursor
  }

  /** Whether nothing is taken in any more: the consumer is closed, or has failed for good. */
  get hasEnded(): boolean {
    return this.#end !== null
  }

  get isEmpty(): boolean {
    return this.#items.count === 0
  }

  /** What may be requested now. */
  get room(): InboxBounds {
    return {
      records: Math.max(this.bounds.records - this.#records, 0),
      bytes: Math.max(this.bounds.bytes - this.#bytes, 0),
    }
  }

  /** Adds a batch. After `end` it is ignored, since a feed may run until its connection has closed. */
  push(item: Received): void {
    if (this.#end !== null) return
    if (item.kind === 'batch') {
      this.#records += item.batch.records.length
      this.#bytes += item.bytes
      this.#moved(item.batch.cursor)
    } else if (item.kind === 'reset') {
      this.#moved(item.reset.cursor)
    }
    this.#items.push(item)
    this.#wakeTaker?.()
  }

  /** Behind a part of an answer there is no cursor, and the next connection resumes before it. */
  #moved(cursor: string): void {
    if (cursor !== '') this.cursor = cursor
  }

  /** Runs the callback as soon as no record is being processed. */
  interrupt(interlude: Interlude): void {
    this.#interludes.push(interlude)
    this.#wakeTaker?.()
  }

  /** While paused, only interludes run and no records are handed out. */
  set isPaused(isPaused: boolean) {
    this.#isPaused = isPaused
    this.#wakeTaker?.()
  }

  get isPaused(): boolean {
    return this.#isPaused
  }

  /** Whether everything received has been processed and the reader waits for more. */
  get isIdle(): boolean {
    return this.#isWaiting && this.#items.count === 0 && this.#interludes.count === 0
  }

  /** Whether `between` has something to do. */
  get isInterrupted(): boolean {
    return this.#isPaused || this.#interludes.count > 0
  }

  /** Called between two records of one batch: runs the interludes, and waits while the inbox is paused. */
  async between(): Promise<void> {
    for (;;) {
      const run = this.#interludes.shift()
      if (run !== undefined) await run()
      else if (!this.#isPaused) return
      else await this.#woken()
    }
  }

  /** Ends the inbox. The reader still gets what is here, and then `error`, unless that is null. Only the first call counts. */
  end(error: unknown): void {
    this.#end ??= { isFailure: error !== null, error }
    this.#wakeTaker?.()
  }

  /** Resolves with the next batch, or with null when the inbox has ended. */
  async take(): Promise<Received | null> {
    for (;;) {
      const run = this.#interludes.shift()
      if (run !== undefined) return { kind: 'interlude', run }
      const item = this.#isPaused ? undefined : this.#items.shift()
      if (item !== undefined) return this.#taken(item)
      if (this.#end !== null && !this.#isPaused) {
        if (this.#end.isFailure) throw this.#end.error
        return null
      }
      this.#isWaiting = !this.#isPaused
      if (this.#isWaiting) this.#wakeIdle?.()
      await this.#woken()
      this.#isWaiting = false
    }
  }

  /** Resolves when everything has been processed and the reader waits for more, at the latest after `ms`. */
  async whenIdle(ms: number, signal: AbortSignal): Promise<boolean> {
    if (this.isIdle || signal.aborted) return this.isIdle
    await new Promise<void>((resolve) => {
      const wake = (): void => {
        clearTimeout(timer)
        signal.removeEventListener('abort', wake)
        resolve()
      }
      const timer = setTimeout(wake, ms)
      this.#wakeIdle = wake
      signal.addEventListener('abort', wake)
    })
    this.#wakeIdle = null
    return this.isIdle
  }

  /** Resolves when there is room, for connections that have no credit to grant. */
  async whenRoom(signal: AbortSignal): Promise<void> {
    while (!signal.aborted && (this.#records >= this.bounds.records || this.#bytes >= this.bounds.bytes)) {
      await new Promise<void>((resolve) => {
        const wake = (): void => {
          signal.removeEventListener('abort', wake)
          resolve()
        }
        this.#wakeFeed = wake
        signal.addEventListener('abort', wake)
      })
      this.#wakeFeed = null
    }
  }

  async #woken(): Promise<void> {
    await new Promise<void>((resolve) => (this.#wakeTaker = resolve))
    this.#wakeTaker = null
  }

  #taken(item: Received): Received {
    if (item.kind !== 'batch') return item
    const { length } = item.batch.records
    this.#records -= length
    this.#bytes -= item.bytes
    this.onTaken?.(length, item.bytes)
    this.#wakeFeed?.()
    return item
  }
}
