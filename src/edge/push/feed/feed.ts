// A shared reader for all subscriptions that are caught up on the same partitions. One fetch session reads for all of
// them, and each chunk is encoded once and offered to every member. A member that cannot accept a chunk leaves with its
// own reader at that position, and rejoins when it has caught up. The feed yields between groups of members, so that
// ten thousand members do not block the event loop.

import type { Step, UnitReader } from './unit-reader.ts'

export interface FeedMember {
  /**
   * Delivers a step to the member. Returns false if the member cannot accept it now, in which case the member leaves
   * the feed and reads independently.
   */
  take(step: Step): boolean
  goOn(reader: UnitReader): void
  fail(error: unknown): void
}

const OFFERS_PER_TURN = 256

export class Feed {
  readonly #members = new Set<FeedMember>()
  readonly #reader: UnitReader
  readonly #turn: () => Promise<void>
  readonly #onEnd: (feed: Feed) => void
  #isResting = false
  #hasEnded = false
  #rested: { promise: Promise<void>; resolve: () => void } | null = null

  /** `reader` must be caught up. The feed takes ownership of it. */
  constructor(reader: UnitReader, turn: () => Promise<void>, onEnd: (feed: Feed) => void) {
    this.#reader = reader
    this.#turn = turn
    this.#onEnd = onEnd
  }

  get memberCount(): number {
    return this.#members.size
  }

  /** The cursor shared by all members, or null unless the feed is waiting for records. */
  get cursor(): string | null {
    return this.#isResting ? this.#reader.cursor : null
  }

  /** True if the feed is waiting for records at the end of every partition. */
  get isAtEnd(): boolean {
    return this.#isResting && this.#reader.isCaughtUp
  }

  /**
   * Returns true if the feed is waiting at the same positions as `reader`, so that the reader's subscription can join.
   */
  isAt(reader: UnitReader): boolean {
    return this.#isResting && this.#reader.isAt(reader)
  }

  /** Adds a member, which must be at the feed's position. */
  add(member: FeedMember): void {
    this.#members.add(member)
  }

  /** Removes a member, and ends the feed if it was the last one. */
  leave(member: FeedMember): void {
    this.#members.delete(member)
    if (this.#members.size > 0) return
    this.#end()
    this.#reader.cancelWait()
  }

  /** Resolves when the feed next waits for records, or has ended. */
  rested(): Promise<void> {
    if (this.#hasEnded) return Promise.resolve()
    this.#rested ??= Promise.withResolvers<void>()
    return this.#rested.promise
  }

  /** Reads until the last member has left, or the broker stops. */
  async run(): Promise<void> {
    try {
      while (!this.#hasEnded) {
        const next = this.#reader.next()
        const step = next instanceof Promise ? await next : next
        if (step !== null) await this.#offer(step)
        else if ((await this.#rest()) !== 'advanced') break
      }
    } catch (error) {
      for (const member of this.#members) member.fail(error)
    }
    this.#end()
  }

  /** Waits for new records. Members can join only during this wait. */
  async #rest(): Promise<string> {
    this.#isResting = true
    this.#tellRested()
    const wake = await this.#reader.wait()
    this.#isResting = false
    return wake
  }

  /** Offers a step to every member, yielding to the event loop after each `OFFERS_PER_TICK` members. */
  async #offer(step: Step): Promise<void> {
    let offers = 0
    for (const member of this.#members) {
      if (!member.take(step)) {
        this.#members.delete(member)
        member.goOn(this.#reader.fork())
      }
      if (++offers % OFFERS_PER_TURN === 0) await this.#turn()
    }
    if (this.#members.size === 0) this.#end()
    // Yield so that other connections are served. Records that arrive in the meantime are batched into the next chunk.
    await this.#turn()
  }

  #end(): void {
    if (this.#hasEnded) return
    this.#hasEnded = true
    this.#isResting = false
    this.#reader.close()
    this.#onEnd(this)
    this.#tellRested()
  }

  #tellRested(): void {
    this.#rested?.resolve()
    this.#rested = null
  }
}
