// Manages fetches that wait for records: long polls, streamed responses and push subscriptions. A waiter registers with
// each replica that it reads. When any of those replicas advances its high watermark, the waiter is woken once and
// unregistered from all of them. Wake-ups are spread over several ticks, so that thousands of polls with the same topic
// or deadline do not block the event loop.

import { yieldToEventLoop, type TopicId } from '../../foundation/base/index.ts'
import type { TimerListener, TimerHandle, Timers } from '../../foundation/timers/index.ts'
import type { Clock } from '../../foundation/ports/index.ts'
import type { GroupCommit } from '../../storage/volume/index.ts'
import { FetchPacer } from './fetch-pacer.ts'
import { CATCH_UP_READER_PACING, ReaderScheduler } from './reader-scheduler.ts'

export type WakeReason = 'advanced' | 'deadline' | 'cancelled' | 'closing'

/** Fetches of this many partitions are slow, so they take turns among themselves and delay no other fetch. */
const WIDE_FETCH_PARTITIONS_MIN = 64

/** The waiters of one replica. */
export class FetchWaitList {
  readonly waiters = new Set<FetchWaiter>()
  /**
   * Number of times that this list has been woken. If it has changed since a reader last checked for data, the reader
   * has missed a wake-up and must check again instead of waiting.
   */
  wakeCount = 0
}

interface TopicReader {
  readsTopic(id: TopicId): boolean
}

export class FetchWaiter implements TimerListener {
  readonly #waiting: FetchWaitManager
  readonly #waitLists: readonly FetchWaitList[]
  readonly #resolve: (wake: WakeReason) => void
  /** True once the waiter is queued for wake-up. It may still be on some wait lists. */
  isWoken = false
  reader: TopicReader | null = null
  #timer: TimerHandle | null = null

  constructor(waiting: FetchWaitManager, waitLists: readonly FetchWaitList[], resolve: (wake: WakeReason) => void) {
    this.#waiting = waiting
    this.#waitLists = waitLists
    this.#resolve = resolve
  }

  get waitListCount(): number {
    return this.#waitLists.length
  }

  register(timer: TimerHandle | null): void {
    this.#timer = timer
    for (const waitList of this.#waitLists) waitList.waiters.add(this)
  }

  /**
   * Removes the waiter from all wait lists and cancels its timer. Does not resolve the waiter's promise; call `settle`
   * for that.
   */
  leave(timers: Timers): void {
    for (const waitList of this.#waitLists) waitList.waiters.delete(this)
    if (this.#timer !== null) timers.cancel(this.#timer)
    this.#timer = null
  }

  settle(wake: WakeReason): void {
    this.#resolve(wake)
  }

  expire(): void {
    this.#timer = null
    this.#waiting.expired(this)
  }
}

export class FetchWaitManager {
  /** Schedules readers that have used their time slice and have more to read. */
  readonly readerScheduler: ReaderScheduler
  /** Number of calls to `wakeTopic`. See `FetchWaitList.wakeCount`. */
  topicWakeCount = 0
  readonly #clock: Clock
  readonly #timers: Timers
  readonly #waiters = new Set<FetchWaiter>()
  readonly #wakes: FetchPacer
  readonly #wideWakes: FetchPacer
  readonly #wideStarts: FetchPacer
  #closing = false

  constructor(clock: Clock, timers: Timers, commits: Pick<GroupCommit, 'quietSinceMs' | 'afterRound'>) {
    this.readerScheduler = new ReaderScheduler(clock, commits, CATCH_UP_READER_PACING)
    this.#clock = clock
    this.#timers = timers
    this.#wakes = new FetchPacer(clock)
    this.#wideWakes = new FetchPacer(clock)
    this.#wideStarts = new FetchPacer(clock)
  }

  get count(): number {
    return this.#waiters.size
  }

  /** True once the broker is stopping. Every wait then ends at once, so a loop of waits would block the event loop. */
  get isClosing(): boolean {
    return this.#closing
  }

  /**
   * Waits until one of the wait lists is woken. `deadlineMs` is a monotonic time, or infinity for no deadline.
   * `onRegistered` receives a function that cancels the wait.
   */
  wait(
    waitLists: readonly FetchWaitList[],
    deadlineMs: number,
    onRegistered: (cancel: () => void) => void,
    reader: TopicReader | null = null,
  ): Promise<WakeReason> {
    return new Promise((resolve) => {
      if (this.#closing) {
        resolve('closing')
        return
      }
      const waiter = new FetchWaiter(this, waitLists, resolve)
      waiter.reader = reader
      waiter.register(Number.isFinite(deadlineMs) ? this.#timers.at(deadlineMs, waiter) : null)
      this.#waiters.add(waiter)
      onRegistered(() => this.release(waiter, 'cancelled'))
    })
  }

  /** Calls `end` when the broker begins to stop, unless the result is disposed first. It is for a wait on another broker. */
  onClose(end: () => void): Disposable {
    let leave = (): void => {}
    let isDisposed = false
    const watch = async (): Promise<void> => {
      // `expireAll` also wakes this waiter.
      while (!isDisposed && !this.#closing) await this.wait([], Infinity, (cancel) => (leave = cancel))
      if (!isDisposed) end()
    }
    void watch()
    return {
      [Symbol.dispose]() {
        isDisposed = true
        leave()
      },
    }
  }

  /**
   * Resolves when a fetch of this many partitions may start, or returns null if it may start now. The clients that one
   * record has woken send their next fetches at the same time.
   */
  whenMayStart(partitions: number): Promise<void> | null {
    if (partitions < WIDE_FETCH_PARTITIONS_MIN) return null
    return new Promise((resolve) => this.#wideStarts.add(partitions, resolve))
  }

  /** Wakes all waiters on the list, a limited number per tick. */
  wake(waitList: FetchWaitList): void {
    waitList.wakeCount++
    if (waitList.waiters.size === 0) return
    // Removing a waiter from its other wait lists takes linear time, so postpone the removal until the waiter runs.
    for (const waiter of waitList.waiters) this.#queueWake(waiter, 'advanced')
    waitList.waiters.clear()
  }

  /** Wakes the waiting readers of a topic. It visits all waiters, so it is meant for rare events. */
  wakeTopic(id: TopicId): void {
    this.topicWakeCount++
    for (const waiter of this.#waiters) if (waiter.reader?.readsTopic(id) === true) this.#queueWake(waiter, 'advanced')
  }

  /** Queues the wake-up of a timed-out waiter, because many deadlines can expire at once. */
  expired(waiter: FetchWaiter): void {
    this.#queueWake(waiter, 'deadline')
  }

  /** Ends all current waits as if their deadlines had passed. */
  expireAll(): void {
    for (const waiter of this.#waiters) this.expired(waiter)
  }

  #queueWake(waiter: FetchWaiter, wake: WakeReason): void {
    if (waiter.isWoken) return
    waiter.isWoken = true
    const pacer = waiter.waitListCount < WIDE_FETCH_PARTITIONS_MIN ? this.#wakes : this.#wideWakes
    pacer.add(waiter.waitListCount, () => this.release(waiter, wake))
  }

  release(waiter: FetchWaiter, wake: WakeReason): void {
    if (!this.#waiters.delete(waiter)) return
    waiter.leave(this.#timers)
    waiter.settle(wake)
  }

  close(): void {
    this.#closing = true
    for (const waiter of [...this.#waiters]) this.release(waiter, 'closing')
  }

  /** Resolves in a later tick of the event loop. */
  yieldToEventLoop(): Promise<void> {
    return yieldToEventLoop(this.#clock)
  }
}
