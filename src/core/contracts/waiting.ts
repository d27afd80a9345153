// Manages fetches that wait for records: long polls, streamed responses and push subscriptions. A waiter registers with
// each replica that it reads. When the high watermark of one advances, the waiter is woken once and removed from all of
// them. Wake-ups are spread over several ticks, so that thousands of polls with the same topic or deadline do not block
// the event loop.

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

/** The waiters of one replica. */
export class WaitingRoom {
  readonly waiters = new Set<Waiter>()
  /** Counts wake-ups. A reader that saw a lower count has missed one and should not wait. */
  wakeCount = 0
}

export class Waiter implements Timed {
  readonly #waiting: Waiting
  readonly #rooms: readonly WaitingRoom[]
  readonly #resolve: (wake: Wake) => void
  /** True once the waiter is queued for wake-up. It may still be on some wait lists. */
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

  /** Removes the waiter from all wait lists and cancels its timer. `settle` resolves it separately. */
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
  /** Schedules readers that have used their time slice and have more to read. */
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

  /**
   * Waits until one of the wait lists is woken. `deadlineMs` is a monotonic time, or infinity for no deadline.
   * `onRegistered` receives a function that cancels the wait.
   */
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

  /** Wakes all waiters on the list, a limited number per tick. */
  wake(room: WaitingRoom): void {
    room.wakeCount++
    if (room.waiters.size === 0) return
    // Removing a waiter from its other wait lists takes linear time, so that is deferred until the waiter runs.
    for (const waiter of room.waiters) this.#tell(waiter, 'advanced')
    room.waiters.clear()
  }

  /** Queues the wake-up of a timed-out waiter, because many deadlines can expire at once. */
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

  /** Resolves in a later tick of the event loop. */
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
