// One subscription on a WebSocket or an event stream. While it is catching up, it reads independently whenever it has
// credit and its connection is writable. Once it has caught up, it joins a shared feed. It delivers records in order
// and without gaps, and always tracks its cursor.

import type { MemoryReservation } from '../../../core/foundation/base/index.ts'
import type { DeliveryMode } from '../../../core/data/replicas/index.ts'
import { changesCursor, Problem } from '../../wire/index.ts'
import type { SubscriptionContext } from './context.ts'
import type { SubscriptionCredit } from './feed/credit.ts'
import type { SharedFeed, SharedFeedSubscriber } from './feed/feed.ts'
import type { SubscriptionOffsetReset, ChunkReadResult, ChunkReader } from './feed/chunk-reader.ts'
import type { RecordChunk } from './feed/chunk.ts'

/** Number of bytes to send before yielding to the event loop. This takes about half a millisecond. */
const BYTES_PER_TICK = 256 * 1024

/** The interface through which a connection controls a subscription, a group member or a queue receiver. */
export interface ActiveSubscription {
  readonly name: string
  /** Called when the connection has become writable, or credit was granted. */
  resume(): void
  /**
   * Adds credit. Returns false and changes nothing if the subscription does not use credit or the limit would be
   * exceeded.
   */
  grant(records: number, bytes: number): boolean
  /** Sends a heartbeat, such as the current position. Called once per heartbeat interval. */
  beat(): void
  /** Stops delivery. `isLost` is true if the connection ended for a reason other than a broker shutdown. */
  close(isLost: boolean): void
}

/** The connection through which a subscription sends messages to its client. */
export interface SubscriptionSink {
  /**
   * True if a chunk can be sent now. The connection calls `resume` on each subscription when it becomes writable again.
   * Small control messages are sent regardless.
   */
  readonly isWritable: boolean
  readonly transport: Extract<DeliveryMode, 'ws' | 'sse'>
  /** True if the client decodes stored batches. Otherwise all records are sent as JSON. */
  readonly acceptsBatches?: boolean
  /**
   * Sends a chunk and returns its size in bytes. If it does not fit in a frame, sends an error to the client and
   * returns -1. If the client cannot read it at once, the connection takes over its part of `memory`.
   */
  sendChunk(to: ActiveSubscription, chunk: RecordChunk, memory: MemoryReservation): number
  sendPosition(to: ActiveSubscription, cursor: string, isCaughtUp: boolean): void
  /** Sends the marker between the state of a topic and its changes. */
  sendStateComplete(to: ActiveSubscription, cursor: string): void
  sendReset(to: ActiveSubscription, reset: SubscriptionOffsetReset): void
  /** Sends an error that ends the subscription. */
  sendEnd(to: ActiveSubscription, problem: Problem): void
  /** Reports an unexpected failure, and ends the subscription. */
  failed(to: ActiveSubscription, error: unknown): void
}

interface OpenedReader {
  readonly reader: ChunkReader
  readonly resets: readonly SubscriptionOffsetReset[]
}

/** Opens the reader for the changes that follow a complete state. */
type ChangesOpener = (cursor: string) => Promise<OpenedReader | Problem>

export class Subscription implements ActiveSubscription, SharedFeedSubscriber {
  readonly name: string
  /** The first message, which the connection sends, carries the initial value. */
  hasReportedEnd: boolean
  readonly #credit: SubscriptionCredit | null
  readonly #outlet: SubscriptionSink
  readonly #context: SubscriptionContext
  readonly #key: string
  /** The subscription's own reader. Null while it belongs to a shared feed, and after it is closed. */
  #reader: ChunkReader | null
  #feed: SharedFeed | null = null
  #isRunning = false
  /** True while the subscription has caught up, but its feed has not. */
  #isJoining = false
  /** Bytes sent since the last yield to the event loop. */
  #bytesSinceYield = 0
  /** The state is `paused` if the next record does not fit in a frame. */
  #state: 'open' | 'paused' | 'closed' = 'open'
  #owesPosition = false
  readonly #openChanges: ChangesOpener
  /** A chunk of the state that could not be sent yet, and the cursor before it. */
  #unsent: { readonly step: ChunkReadResult; readonly cursor: string } | null = null

  /** If `credit` is null, chunks are sent whenever the connection is writable. */
  constructor(
    name: string,
    credit: SubscriptionCredit | null,
    { reader, resets }: OpenedReader,
    outlet: SubscriptionSink,
    context: SubscriptionContext,
    openChanges: ChangesOpener,
  ) {
    this.#openChanges = openChanges
    this.name = name
    this.#credit = credit
    this.#reader = reader
    this.hasReportedEnd = reader.isAtEnd && resets.length === 0
    this.#key = reader.key
    this.#outlet = outlet
    this.#context = context
    context.drafts.chunkCache.join(this.#key)
  }

  /** Restarts the read loop if the subscription has its own reader and can send. */
  resume(): void {
    if (this.#reader !== null && !this.#isRunning && this.#canSend) void this.#run()
  }

  grant(records: number, bytes: number): boolean {
    if (this.#credit === null || !this.#credit.grant(records, bytes)) return false
    this.resume()
    return true
  }

  beat(): void {
    if (this.#state === 'closed' || !this.#outlet.isWritable) return
    const cursor = this.#idleCursor
    if (cursor === null) this.#owesPosition = true
    else this.#sendPosition(cursor, this.#feed?.isCaughtUp ?? this.#reader!.isAtEnd)
  }

  /** Stops delivery and discards the result of any read in progress. */
  close(): void {
    if (this.#state === 'closed') return
    this.#state = 'closed'
    this.#context.drafts.chunkCache.leave(this.#key)
    this.#reader?.close()
    this.#reader = null
    this.#feed?.leave(this)
    this.#feed = null
  }

  // --- Shared feed callbacks ---

  /**
   * Sends the next read result, such as a chunk of records, to the client. Returns false if it cannot be sent now and
   * must be read again later.
   */
  offer(step: ChunkReadResult, memory: MemoryReservation): boolean {
    switch (step.kind) {
      case 'unit':
        return step.recordCount === 0 ? this.#handleEmptyChunk(step) : this.#canSend && this.#send(step, memory)
      case 'reset':
        this.#outlet.sendReset(this, step)
        return true
      case 'gone':
        this.#outlet.sendEnd(this, step.problem)
        return true
    }
  }

  /** Tells the client that it has caught up, unless it knows. A filter may leave no records to carry that flag. */
  reportEnd(cursor: string): void {
    if (!this.hasReportedEnd) this.#sendPosition(cursor, true)
  }

  /** Continues with a private reader at the same position, after the subscription has left its feed. */
  continueWithOwnReader(reader: ChunkReader): void {
    if (this.#state === 'closed') return reader.close()
    this.#feed = null
    this.#reader = reader
    this.resume()
  }

  fail(error: unknown): void {
    this.#feed = null
    this.#outlet.failed(this, error)
  }

  // --- Independent reading ---

  get #canSend(): boolean {
    return this.#state === 'open' && this.#outlet.isWritable && (this.#credit === null || this.#credit.isAvailable)
  }

  /** The current cursor, or null while a read is in progress. */
  get #idleCursor(): string | null {
    if (this.#isJoining || this.#reader?.isWaitingForMemory === true) return this.#reader!.cursor
    if (this.#isRunning) return null
    if (this.#unsent !== null) return this.#unsent.cursor
    this.#reader?.skipExcluded()
    return this.#feed === null ? this.#reader!.cursor : this.#feed.cursor
  }

  async #run(): Promise<void> {
    this.#isRunning = true
    try {
      while (this.#canSend && this.#reader !== null)
        await (this.#reader.state === null ? this.#readNextStep(this.#reader) : this.#readState(this.#reader))
    } catch (error) {
      this.#outlet.failed(this, error)
    } finally {
      if (this.#unsent === null) this.#reader?.release()
      this.#isRunning = false
    }
  }

  /** Reads the next records and sends them. If the subscription has caught up, it joins a shared feed instead. */
  async #readNextStep(reader: ChunkReader): Promise<void> {
    const next = reader.next()
    const step = next instanceof Promise ? await next : next
    if (this.#state === 'closed') return
    if (step === null) {
      if (reader.isAtEnd) this.reportEnd(reader.cursor)
      reader.release()
      const joined = this.#context.feeds.join(this, reader)
      this.#isJoining = joined instanceof Promise
      if (joined instanceof Promise) return joined.finally(() => (this.#isJoining = false))
      this.#feed = joined
      this.#reader = null
      return
    }
    const sentBefore = this.#bytesSinceYield
    // The connection may have become unwritable during the read.
    const isSent = this.offer(step, reader.memory)
    reader.releaseChunk()
    if (step.kind === 'unit') step.free()
    if (!isSent) {
      this.#reader = reader.fork()
      reader.close()
    } else if (this.#bytesSinceYield === sentBefore || this.#bytesSinceYield >= BYTES_PER_TICK) {
      this.#bytesSinceYield = 0
      await reader.yieldToEventLoop()
    }
  }

  /** Sends the next chunk of the state. After the last one, sends the marker and switches to the changes. */
  async #readState(reader: ChunkReader): Promise<void> {
    const { cursor, step } = this.#unsent ?? { cursor: reader.cursor, step: await reader.next() }
    if (this.#reader !== reader) return
    if (step !== null) {
      this.#unsent = this.offer(step, reader.memory) ? null : { step, cursor }
      if (this.#unsent === null || this.#state === 'paused') {
        if (step.kind === 'unit') step.free()
        reader.releaseChunk()
      }
      return reader.yieldToEventLoop()
    }
    const completeAt = changesCursor(reader.state!)
    const changes = await this.#openChanges(completeAt)
    if (this.#reader !== reader) return changes instanceof Problem ? undefined : changes.reader.close()
    if (changes instanceof Problem) return this.#outlet.sendEnd(this, changes)
    reader.close()
    this.#reader = changes.reader
    this.#outlet.sendStateComplete(this, completeAt)
    for (const reset of changes.resets) this.#outlet.sendReset(this, reset)
  }

  #send(chunk: RecordChunk, memory: MemoryReservation): boolean {
    const bytes = this.#outlet.sendChunk(this, chunk, memory)
    if (bytes < 0) {
      this.#state = 'paused'
      return false
    }
    this.#owesPosition = false
    this.hasReportedEnd = chunk.isCaughtUp
    this.#credit?.spend(chunk.recordCount, bytes)
    this.#context.broker.throughput.recordFetch(this.#outlet.transport, chunk.topic, chunk.recordCount, bytes)
    this.#bytesSinceYield += bytes
    return true
  }

  /** Handles a chunk with no matching records. Sends the new position if a heartbeat is pending or it is the end. */
  #handleEmptyChunk({ cursor, isCaughtUp }: RecordChunk): true {
    if (this.#owesPosition) this.#sendPosition(cursor, isCaughtUp)
    else if (isCaughtUp) this.reportEnd(cursor)
    return true
  }

  #sendPosition(cursor: string, isCaughtUp: boolean): void {
    this.#owesPosition = false
    this.hasReportedEnd = isCaughtUp
    this.#outlet.sendPosition(this, cursor, isCaughtUp)
  }
}
