// One subscription: one of several on a socket, or the only one of an event stream. It reads for itself until it has caught up, as long as
// it has credit and its connection is writable; from then on a feed reads for it and others. It receives records in order and without
// gaps, and knows its cursor at any time.

import type { FetchWay } from '../../core/replicas/index.ts'
import type { Problem } from '../wire/index.ts'
import type { PushContext } from './context.ts'
import type { Credit } from './feed/credit.ts'
import type { Feed, FeedMember } from './feed/feed.ts'
import type { Reset, Step, UnitReader } from './feed/unit-reader.ts'
import type { Unit } from './feed/unit.ts'

/** The bytes that are read and sent before other connections have their turn: about half a millisecond of work. */
const TURN_BYTES = 256 * 1024

/** What a connection knows of a subscription, which may also be a member of a group. */
export interface Pushing {
  readonly name: string
  /** Called when the connection has become writable, or credit was granted. */
  resume(): void
  /** Returns false, and changes nothing, when the subscription takes no credit or the sum would be absurdly large. */
  grant(records: number, bytes: number): boolean
  /** Called once per heartbeat: sends the position, which also shows that the connection is alive. */
  beat(): void
  /** `isLost`: the connection has ended, and not because this broker stops. */
  close(isLost: boolean): void
}

/** The connection, as its subscriptions see it. */
export interface Outlet {
  /** Whether a unit may be sent now. When it may again, `resume` of each subscription is called. Small messages are always sent. */
  readonly isWritable: boolean
  readonly way: Extract<FetchWay, 'ws' | 'sse'>
  /** Returns the bytes of the frame, or -1 when the unit fits no frame; the client has then been told. */
  sendUnit(to: Pushing, unit: Unit): number
  sendPosition(to: Pushing, cursor: string): void
  sendReset(to: Pushing, reset: Reset): void
  /** Sends the problem that ends the subscription. */
  sendEnd(to: Pushing, problem: Problem): void
  /** Reports an unexpected failure, and ends the subscription. */
  failed(to: Pushing, error: unknown): void
}

export class Subscription implements Pushing, FeedMember {
  readonly name: string
  readonly #credit: Credit | null
  readonly #outlet: Outlet
  readonly #context: PushContext
  readonly #key: string
  /** Null while a feed reads for the subscription. */
  #reader: UnitReader | null
  #feed: Feed | null = null
  #isRunning = false
  /** The bytes sent since other connections had their turn. */
  #turnBytes = 0
  /** The state is `paused` when the next record fits no frame. */
  #state: 'open' | 'paused' | 'closed' = 'open'
  #owesPosition = false

  /** Without credit the connection alone decides: a unit is sent whenever it is writable. */
  constructor(name: string, credit: Credit | null, reader: UnitReader, outlet: Outlet, context: PushContext) {
    this.name = name
    this.#credit = credit
    this.#reader = reader
    this.#key = reader.key
    this.#outlet = outlet
    this.#context = context
    context.drafts.units.join(this.#key)
  }

  /** Goes on reading, if it reads for itself and may send. */
  resume(): void {
    if (this.#reader !== null && !this.#isRunning && this.#mayTake) void this.#run()
  }

  grant(records: number, bytes: number): boolean {
    if (this.#credit === null || !this.#credit.grant(records, bytes)) return false
    this.resume()
    return true
  }

  beat(): void {
    if (this.#state === 'closed' || !this.#outlet.isWritable) return
    const cursor = this.#restingCursor
    if (cursor === null) this.#owesPosition = true
    else this.#outlet.sendPosition(this, cursor)
  }

  /** Nothing is sent any more. A read that is under way is dropped. */
  close(): void {
    if (this.#state === 'closed') return
    this.#state = 'closed'
    this.#context.drafts.units.leave(this.#key)
    this.#reader?.close()
    this.#reader = null
    this.#feed?.leave(this)
    this.#feed = null
  }

  // --- as a member of a feed -------------------------------------------------------------------------------------------

  /** Sends a step. Returns false when it cannot be taken now and has to be read again. */
  take(step: Step): boolean {
    switch (step.kind) {
      case 'unit':
        return step.recordCount === 0 ? this.#passBy(step) : this.#mayTake && this.#send(step)
      case 'reset':
        this.#outlet.sendReset(this, step)
        return true
      case 'gone':
        this.#outlet.sendEnd(this, step.problem)
        return true
    }
  }

  /** The subscription has left its feed, and reads for itself from the same position. */
  goOn(reader: UnitReader): void {
    if (this.#state === 'closed') return reader.close()
    this.#feed = null
    this.#reader = reader
    this.resume()
  }

  fail(error: unknown): void {
    this.#feed = null
    this.#outlet.failed(this, error)
  }

  // --- reading for itself ----------------------------------------------------------------------------------------------

  get #mayTake(): boolean {
    return this.#state === 'open' && this.#outlet.isWritable && (this.#credit === null || this.#credit.isLeft)
  }

  /** Null while records are being read. */
  get #restingCursor(): string | null {
    if (this.#isRunning) return null
    return this.#feed === null ? this.#reader!.cursor : this.#feed.cursor
  }

  async #run(): Promise<void> {
    this.#isRunning = true
    try {
      while (this.#mayTake && this.#reader !== null) await this.#readOn(this.#reader)
    } catch (error) {
      this.#outlet.failed(this, error)
    } finally {
      this.#isRunning = false
    }
  }

  /** Sends the next step, or joins a feed at the end of the partitions. */
  async #readOn(reader: UnitReader): Promise<void> {
    const next = reader.next()
    const step = next instanceof Promise ? await next : next
    if (this.#state === 'closed') return
    if (step === null) {
      const joined = this.#context.feeds.join(this, reader)
      if (joined instanceof Promise) return joined
      this.#feed = joined
      this.#reader = null
      return
    }
    const sentBefore = this.#turnBytes
    // The connection may have filled up while the step was read.
    if (!this.take(step)) {
      this.#reader = reader.fork()
      reader.close()
    } else if (this.#turnBytes === sentBefore || this.#turnBytes >= TURN_BYTES) {
      this.#turnBytes = 0
      await reader.nextTurn()
    }
  }

  #send(unit: Unit): boolean {
    const bytes = this.#outlet.sendUnit(this, unit)
    if (bytes < 0) {
      this.#state = 'paused'
      return false
    }
    this.#owesPosition = false
    this.#credit?.spend(unit.recordCount, bytes)
    this.#context.broker.traffic.fetched(this.#outlet.way, unit.topic, unit.recordCount, bytes)
    this.#turnBytes += bytes
    return true
  }

  /** Records were searched and none of them was wanted. A position that is owed is told now. */
  #passBy({ cursor }: Unit): true {
    if (this.#owesPosition) {
      this.#owesPosition = false
      this.#outlet.sendPosition(this, cursor)
    }
    return true
  }
}
