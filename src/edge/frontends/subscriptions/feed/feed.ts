// A shared reader for all subscriptions that have caught up on the same partitions. One fetch session reads for all of
// them. Each chunk is encoded once and offered to every subscription. If a subscription cannot accept a chunk, it
// leaves the feed and continues from that position with its own reader. It rejoins when it has caught up. The feed
// yields to the event loop at intervals, so that ten thousand subscriptions do not block it.

import type { MemoryReservation } from '../../../../core/foundation/base/index.ts'
import type { ChunkReadResult, ChunkReader } from './chunk-reader.ts'

export interface SharedFeedSubscriber {
  /** True if the latest `caughtUp` that the client was sent is true. */
  readonly hasReportedEnd: boolean
  /**
   * Delivers the next read result, such as a chunk of records, to the subscription. Returns false if the subscription
   * cannot accept it now. The subscription then leaves the shared feed and reads independently. `memory` covers one
   * copy of the chunk, which a connection takes over if its client cannot read it at once.
   */
  offer(step: ChunkReadResult, memory: MemoryReservation): boolean
  /** Called if the feed has reached the end of the log without a chunk that says so. */
  reportEnd(cursor: string): void
  continueWithOwnReader(reader: ChunkReader): void
  fail(error: unknown): void
}

const OFFERS_PER_TICK = 256

export class SharedFeed {
  readonly #members = new Set<SharedFeedSubscriber>()
  readonly #reader: ChunkReader
  readonly #yieldToEventLoop: () => Promise<void>
  readonly #onEnd: (feed: SharedFeed) => void
  #isIdle = false
  #hasEnded = false
  /** False if a member may not know that the feed has reached the end of the log. */
  #isEndReported = true
  #idleSignal: { promise: Promise<void>; resolve: () => void } | null = null

  /** `reader` must be caught up. The feed takes ownership of it. */
  constructor(reader: ChunkReader, yieldToEventLoop: () => Promise<void>, onEnd: (feed: SharedFeed) => void) {
    this.#reader = reader
    this.#yieldToEventLoop = yieldToEventLoop
    this.#onEnd = onEnd
  }

  get memberCount(): number {
    return this.#members.size
  }

  /**
   * The cursor that all members share. It is available only while the feed is waiting for records or for
   * memory, and is null otherwise.
   */
  get cursor(): string | null {
    if (this.#reader.isWaitingForMemory) return this.#reader.cursor
    if (!this.#isIdle) return null
    this.#reader.skipExcluded()
    return this.#reader.cursor
  }

  /** True if the feed is waiting for records at the end of every partition. */
  get isAtEnd(): boolean {
    return this.#isIdle && this.#reader.isCaughtUp
  }

  /** The value of `caughtUp` for the members. It is valid while `cursor` is available. */
  get isCaughtUp(): boolean {
    return this.#reader.isAtEnd
  }

  /**
   * Returns true if the feed is waiting at the same positions as `reader`, so that the reader's subscription can join.
   */
  isAt(reader: ChunkReader): boolean {
    if (!this.#isIdle) return false
    this.#reader.skipExcluded()
    reader.skipExcluded()
    return this.#reader.isAt(reader)
  }

  /** Adds a member, which must be at the feed's position. */
  add(member: SharedFeedSubscriber): void {
    this.#members.add(member)
    this.#isEndReported &&= member.hasReportedEnd
  }

  /** Removes a member, and ends the feed if it was the last one. */
  leave(member: SharedFeedSubscriber): void {
    this.#members.delete(member)
    if (this.#members.size > 0) return
    this.#end()
    this.#reader.cancelWait()
  }

  /** Resolves when the feed next waits for records, or has ended. */
  whenIdle(): Promise<void> {
    if (this.#hasEnded) return Promise.resolve()
    this.#idleSignal ??= Promise.withResolvers<void>()
    return this.#idleSignal.promise
  }

  /** Reads until the last member has left, or the broker stops. */
  async run(): Promise<void> {
    try {
      while (!this.#hasEnded) {
        const next = this.#reader.next()
        const step = next instanceof Promise ? await next : next
        if (step !== null) await this.#offer(step)
        else if (!this.#isEndReported && this.#reader.isAtEnd) await this.#reportEnd()
        else if ((await this.#waitForRecords()) !== 'advanced') break
      }
    } catch (error) {
      for (const member of this.#members) member.fail(error)
    }
    this.#end()
  }

  /** Waits for new records. Members can join only during this wait. */
  async #waitForRecords(): Promise<string> {
    this.#isIdle = true
    this.#notifyIdle()
    const wake = await this.#reader.wait()
    this.#isIdle = false
    return wake
  }

  /**
   * Offers a read result to every subscription of this feed, and yields to the event loop after each `OFFERS_PER_TICK`
   * subscriptions.
   */
  async #offer(step: ChunkReadResult): Promise<void> {
    const { memory } = this.#reader
    this.#isEndReported = step.kind === 'unit' && step.isCaughtUp
    let offers = 0
    for (const member of this.#members) {
      const hasMemory = step.kind !== 'unit' || memory.tryGrow(step.payloadBytes)
      if (!hasMemory || !member.offer(step, memory)) {
        this.#members.delete(member)
        member.continueWithOwnReader(this.#reader.fork())
      }
      if (++offers % OFFERS_PER_TICK === 0) await this.#yieldToEventLoop()
    }
    this.#reader.releaseChunk()
    if (this.#members.size === 0) this.#end()
    // Yield so that other connections are served. Records that arrive in the meantime are batched into the next chunk.
    // A private feed that has caught up is about to wait anyway.
    if (offers > 1 || !this.#reader.isCaughtUp) await this.#yieldToEventLoop()
  }

  async #reportEnd(): Promise<void> {
    this.#isEndReported = true
    const { cursor } = this.#reader
    let offers = 0
    for (const member of this.#members) {
      member.reportEnd(cursor)
      if (++offers % OFFERS_PER_TICK === 0) await this.#yieldToEventLoop()
    }
  }

  #end(): void {
    if (this.#hasEnded) return
    this.#hasEnded = true
    this.#isIdle = false
    this.#reader.close()
    this.#onEnd(this)
    this.#notifyIdle()
  }

  #notifyIdle(): void {
    this.#idleSignal?.resolve()
    this.#idleSignal = null
  }
}
