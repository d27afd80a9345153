// Reads that wait for records: long polls, followed answers, pushes. A waiter stands at the replicas it reads; when the high
// watermark of one rises it is woken once and stands nowhere any more. Waking is spread over loop turns, so that five
// thousand parked polls on one topic, or with one deadline, do not hold the loop while they are all answered.

import type { Timed, TimerHandle, Timers } from '../timers/index.ts'
import type { Clock } from '../ports/index.ts'
import type { GroupCommit } from '../volume/index.ts'
import { BEHIND, Turns } from './turns.ts'

export type Wake = 'advanced' | 'deadline' | 'cancelled' | 'closing'

/**
 * The work that one turn of the event loop may start, in partitions: a woken read checks each of its partitions and
 * lists them in its response. The response itself costs about as much as `WAKE_COST` partitions.
 */
const COST_PER_TURN = 512
const WAKE_COST = 15

/** Where waiters stand: one at each replica. */
export class WaitingRoom {
  readonly waiters = new Set<Waiter>()
  /** How often there was something to wake for: who saw an earlier count need not wait. */
  wakeCount = 0
}

export class Waiter implements Timed {
  readonly #waiting: Waiting
  readonly #rooms: readonly WaitingRoom[]
  readonly #resolve: (wake: Wake) => void
  /** Is among those to be told; it may still stand in some rooms. */
  isWoken = false
  #timer: TimerHandle | null = null

  constructor(waiting: Waiting, rooms: readonly WaitingRoom[], resolve: (wake: Wake) => void) {
    this.#waiting = waiting
    this.#rooms = rooms
    this.#resolve = resolve
  }

  get roomCount(): number {
    return this.#rooms.length
  }

  stand(timer: TimerHandle | null): void {
    this.#timer = timer
    for (const room of this.#rooms) room.waiters.add(this)
  }

  /** Leaves every room; the answer is given by `settle`, maybe in a later turn. */
  leave(timers: Timers): void {
    for (const room of this.#rooms) room.waiters.delete(this)
    if (this.#timer !== null) timers.cancel(this.#timer)
    this.#timer = null
  }

  settle(wake: Wake): void {
    this.#resolve(wake)
  }

  expire(): void {
    this.#timer = null
    this.#waiting.expired(this)
  }
}

export class Waiting {
  /** For readers that have worked for a while, and have more to read. */
  readonly turns: Turns
  readonly #clock: Clock
  readonly #timers: Timers
  readonly #standing = new Set<Waiter>()
  readonly #woken: { waiter: Waiter; wake: Wake }[] = []
  #wakeScheduled = false
  #closing = false

  constructor(clock: Clock, timers: Timers, commits: Pick<GroupCommit, 'quietSinceMs' | 'afterRound'>) {
    this.turns = new Turns(clock, commits, BEHIND)
    this.#clock = clock
    this.#timers = timers
  }

  get count(): number {
    return this.#standing.size
  }

  /** `deadlineMs` is monotonic, infinite for none. `onStand` receives what cancels the wait. */
  wait(rooms: readonly WaitingRoom[], deadlineMs: number, onStand: (cancel: () => void) => void): Promise<Wake> {
    return new Promise((resolve) => {
      if (this.#closing) {
        resolve('closing')
        return
      }
      const waiter = new Waiter(this, rooms, resolve)
      waiter.stand(Number.isFinite(deadlineMs) ? this.#timers.at(deadlineMs, waiter) : null)
      this.#standing.add(waiter)
      onStand(() => this.release(waiter, 'cancelled'))
    })
  }

  /** Every waiter of the room is woken, a bounded number a turn. */
  wake(room: WaitingRoom): void {
    room.wakeCount++
    if (room.waiters.size === 0) return
    // Leaving the other rooms costs as much as they are: that waits for the waiter's turn.
    for (const waiter of room.waiters) this.#tell(waiter, 'advanced')
    room.waiters.clear()
  }

  /** Many a deadline may come at once. */
  expired(waiter: Waiter): void {
    this.#tell(waiter, 'deadline')
  }

  #tell(waiter: Waiter, wake: Wake): void {
    if (waiter.isWoken) return
    waiter.isWoken = true
    this.#woken.push({ waiter, wake })
    this.#scheduleWake()
  }

  release(waiter: Waiter, wake: Wake): void {
    if (!this.#standing.delete(waiter)) return
    waiter.leave(this.#timers)
    waiter.settle(wake)
  }

  close(): void {
    this.#closing = true
    for (const waiter of [...this.#standing]) this.release(waiter, 'closing')
  }

  /** Resolves when others had their turn of the loop. */
  nextTurn(): Promise<void> {
    return new Promise((resolve) => this.#clock.nextTurn(resolve))
  }

  #scheduleWake(): void {
    if (this.#wakeScheduled) return
    this.#wakeScheduled = true
    this.#clock.nextTurn(() => this.#wakeSome())
  }

  #wakeSome(): void {
    this.#wakeScheduled = false
    let count = 0
    for (let cost = 0; count < this.#woken.length; count++) {
      cost += WAKE_COST + this.#woken[count].waiter.roomCount
      if (cost > COST_PER_TURN && count > 0) break
    }
    for (const { waiter, wake } of this.#woken.splice(0, count)) this.release(waiter, wake)
    if (this.#woken.length > 0) this.#scheduleWake()
  }
}
