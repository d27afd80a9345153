// Bounds how much of request bodies is in memory at once, from when a body begins to be read until its request is answered. Beyond the
// bound nothing more is read, and a request that waits for too long is refused with nothing done. That costs its producer a repeat;
// running out of memory would cost every client the broker.
//
// Small bodies have a part of the bound to themselves. A few large bodies that stall would otherwise hold all of it until their deadlines,
// and the many small requests, which are done in a moment, would be refused behind them.

import { Budget, limits } from '../../../core/base/index.ts'
import { Problem } from '../../wire/index.ts'
import { Deadline, type Deadlines } from './deadlines.ts'

/** How long a body may wait for room. */
const WAIT_MS = 2_000
/** A body up to this size, however it arrives, is a small one; there is room for many of them at least. */
const SMALL_BODY_BYTES = 64 * 1024
const SMALL_BODIES_MIN = 8
/** Of the whole bound, what only small bodies may take. */
const SMALL_SHARE = 1 / 8

export class BodyRoom {
  readonly bytesMax: number
  readonly smallBytesMax: number
  /** For small bodies, then for all others. */
  readonly budgets: readonly [small: Budget, large: Budget]
  readonly #deadlines: Deadlines

  constructor(deadlines: Deadlines, bytesMax: number = limits.PRODUCE_BYTES_MAX) {
    this.#deadlines = deadlines
    this.bytesMax = bytesMax
    const smallBytes = Math.floor(bytesMax * SMALL_SHARE)
    this.smallBytesMax = Math.min(SMALL_BODY_BYTES, smallBytes / SMALL_BODIES_MIN)
    this.budgets = [new Budget('small bodies', smallBytes), new Budget('bodies', bytesMax - smallBytes)]
  }

  get usedBytes(): number {
    const [small, large] = this.budgets
    return small.used + large.used
  }

  /** Whether a body that grows should wait for what it has to be stored. */
  get isFull(): boolean {
    return this.budgets[1].isFull
  }

  /** For one request; `end` gives back all that it took. */
  share(): RoomShare {
    return new RoomShare(this)
  }

  /**
   * Takes in the order of arrival, a body that holds a part already before those that hold nothing. False: there was no room for too long,
   * or another body holds a part and waits; then the share has to be given up. A body larger than all of it is let in alone.
   */
  enter(budget: Budget, held: number, bytes: number): boolean | Promise<boolean> {
    if (held > 0 ? budget.tryGrow(held, bytes) : budget.tryTake(bytes)) return true
    const turn = held > 0 ? budget.waitToGrow(held, bytes) : budget.wait(bytes)
    if (turn === null) return false
    const deadline = new TurnDeadline(turn)
    this.#deadlines.add(deadline)
    void turn.taken.then(() => this.#deadlines.delete(deadline))
    return turn.taken
  }

  refusal(): Problem {
    const { bytesMax } = this
    return new Problem(
      'busy',
      `The broker has reached its limit of ${bytesMax} bytes of request bodies in flight. The request had no ` +
        'effect. Retry shortly.',
      {
        bytesMax,
      },
    )
  }
}

/** What one request has taken of the room. */
export class RoomShare {
  readonly room: BodyRoom
  #budget: Budget
  #bytes = 0

  constructor(room: BodyRoom) {
    this.room = room
    this.#budget = room.budgets[0]
  }

  /** A share that outgrows a small body moves to the room of the others, where it may have to wait. */
  enter(bytes: number): boolean | Promise<boolean> {
    const total = this.#bytes + bytes
    const [small, large] = this.room.budgets
    if (this.#budget === small && total > this.room.smallBytesMax) {
      small.release(this.#bytes)
      this.#bytes = 0
      this.#budget = large
      bytes = total
    }
    const entered = this.room.enter(this.#budget, this.#bytes, bytes)
    if (typeof entered !== 'boolean') return this.#entered(bytes, entered)
    if (entered) this.#bytes += bytes
    return entered
  }

  /** For an upload that grows: sets what it holds now. It is in memory already, so it is counted whether there is room or not. */
  set(bytes: number): void {
    const large = this.room.budgets[1]
    if (this.#budget !== large) {
      this.#budget.release(this.#bytes)
      this.#bytes = 0
      this.#budget = large
    }
    if (bytes > this.#bytes) large.take(bytes - this.#bytes)
    else if (bytes < this.#bytes) large.release(this.#bytes - bytes)
    this.#bytes = bytes
  }

  end(): void {
    if (this.#bytes > 0) this.#budget.release(this.#bytes)
    this.#bytes = 0
  }

  async #entered(bytes: number, entered: Promise<boolean>): Promise<boolean> {
    if (!(await entered)) return false
    this.#bytes += bytes
    return true
  }
}

/** The end of a wait for room. */
class TurnDeadline extends Deadline {
  readonly #turn: ReturnType<Budget['wait']>

  constructor(turn: ReturnType<Budget['wait']>) {
    super(performance.now() + WAIT_MS)
    this.#turn = turn
  }

  override expire(): void {
    this.#turn.end()
  }
}
