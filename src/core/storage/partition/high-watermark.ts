// The high watermark and the requests that wait for it. Records below it are durable on every required replica, so
// consumers can read them and producers receive their acknowledgements. It never decreases. With one replica it equals
// the synced end of the log. A second instance of this class tracks the synced end, for requests that wait only for the
// leader's disk.

import { assert, Deque } from '../../foundation/base/index.ts'

/**
 * The outcome of waiting for a commit.
 *
 * - `disk-full`: the batch was discarded, and the log ends before it.
 * - `lead-ended`: leadership moved, and the new leader may or may not have the batch.
 * - `too-few-in-sync`: the batch is stored, but cannot commit while the ISR is below its minimum.
 */
export type CommitOutcome = 'committed' | 'disk-full' | 'lead-ended' | 'too-few-in-sync'

export interface CommitWaiter {
  readonly lastOffset: number
  settle(outcome: CommitOutcome): void
}

export class HighWatermark {
  #value: number
  /**
   * The waiters in offset order. A retry of an earlier batch would break that order, so its waiter is stored in
   * `#outOfOrder` instead.
   */
  readonly #waiters = new Deque<CommitWaiter>()
  readonly #outOfOrder: CommitWaiter[] = []
  /** Cancelled waiters that are still queued and must not be notified. */
  readonly #cancelled = new Set<CommitWaiter>()

  constructor(value: number) {
    this.#value = value
  }

  get value(): number {
    return this.#value
  }

  get waiterCount(): number {
    return this.#waiters.count + this.#outOfOrder.length - this.#cancelled.size
  }

  /** Waits for the batch that ends at `lastOffset` to commit. Returns synchronously if it already has. */
  wait(lastOffset: number): 'committed' | Promise<CommitOutcome> {
    if (lastOffset < this.#value) return 'committed'
    return new Promise((resolve) => this.add({ lastOffset, settle: resolve }))
  }

  /**
   * Like `wait`, but uses a callback and requires an uncommitted batch. `advance` and `refuse` call `settle`
   * synchronously.
   */
  add(waiter: CommitWaiter): void {
    assert(waiter.lastOffset >= this.#value, 'who waits is not committed yet')
    if (waiter.lastOffset >= (this.#waiters.last()?.lastOffset ?? 0)) this.#waiters.push(waiter)
    else this.#outOfOrder.push(waiter)
  }

  /**
   * Cancels a pending waiter whose request has timed out. The queues are compacted once most waiters are cancelled, so
   * memory stays bounded even if nothing commits.
   */
  forget(waiter: CommitWaiter): void {
    this.#cancelled.add(waiter)
    if (this.#cancelled.size <= this.waiterCount) return
    for (let left = this.#waiters.count; left > 0; left--) {
      const one = this.#waiters.shift()!
      if (!this.#cancelled.delete(one)) this.#waiters.push(one)
    }
    for (const one of this.#outOfOrder.splice(0)) if (!this.#cancelled.delete(one)) this.#outOfOrder.push(one)
  }

  advance(end: number): void {
    assert(end >= this.#value, 'the high watermark never falls')
    this.#value = end
    for (let waiter = this.#waiters.first(); waiter !== undefined && waiter.lastOffset < end;) {
      this.#waiters.shift()
      this.#notify(waiter, 'committed')
      waiter = this.#waiters.first()
    }
    this.#settleOutOfOrder((lastOffset) => lastOffset < end, 'committed')
  }

  /** Fails the waiters at or above `from` with `disk-full`, because their batches were discarded. */
  refuse(from: number): void {
    assert(from >= this.#value, 'what is committed stays')
    const refused: CommitWaiter[] = []
    for (let waiter = this.#waiters.last(); waiter !== undefined && waiter.lastOffset >= from;) {
      this.#waiters.pop()
      refused.push(waiter)
      waiter = this.#waiters.last()
    }
    for (const waiter of refused.reverse()) this.#notify(waiter, 'disk-full')
    this.#settleOutOfOrder((lastOffset) => lastOffset >= from, 'disk-full')
  }

  /** Completes all pending waiters with the given outcome. */
  settleAll(outcome: CommitOutcome): void {
    const waiters: CommitWaiter[] = this.#outOfOrder.splice(0)
    for (let waiter = this.#waiters.shift(); waiter !== undefined; waiter = this.#waiters.shift()) waiters.push(waiter)
    for (const waiter of waiters) this.#notify(waiter, outcome)
  }

  #notify(waiter: CommitWaiter, outcome: CommitOutcome): void {
    if (this.#cancelled.size === 0 || !this.#cancelled.delete(waiter)) waiter.settle(outcome)
  }

  #settleOutOfOrder(isSettled: (lastOffset: number) => boolean, outcome: CommitOutcome): void {
    if (this.#outOfOrder.length === 0) return
    const repeats = this.#outOfOrder.splice(0)
    for (const waiter of repeats) {
      if (isSettled(waiter.lastOffset)) this.#notify(waiter, outcome)
      else this.#outOfOrder.push(waiter)
    }
  }
}
