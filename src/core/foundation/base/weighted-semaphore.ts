// Limits the use of a finite resource, such as response bytes in flight, request bodies, file descriptors or groups. A
// budget only counts usage and queues callers. It has no timeouts: a waiting caller cancels its own wait when its
// deadline expires.

import { assert } from './assert.ts'
import { Deque } from './deque.ts'

/** A weighted semaphore. A caller must release each acquired amount exactly once. */
export class WeightedSemaphore {
  readonly name: string
  readonly limit: number
  readonly #waiting = new Deque<BudgetWaiter>()
  /**
   * The caller that is waiting to increase an amount that it already holds. At most one such caller may wait at a time.
   */
  #growing: BudgetWaiter | null = null
  #used = 0

  constructor(name: string, limit: number) {
    this.name = name
    this.limit = limit
  }

  get used(): number {
    return this.#used
  }

  get isFull(): boolean {
    return this.#used >= this.limit
  }

  get hasWaiters(): boolean {
    return this.#growing !== null || this.#waiting.count > 0
  }

  /**
   * Acquires `amount` without waiting. Returns false if it does not fit or other callers are waiting. An amount above
   * the limit is admitted if the budget is otherwise unused.
   */
  tryTake(amount: number): boolean {
    if (this.#waiting.count > 0 || !this.#fits(amount)) return false
    this.#used += amount
    return true
  }

  /**
   * Tries to acquire `amount` more without waiting. `acquired` is the amount that the caller already holds. Returns
   * false on failure. Unlike `tryTake`, it takes priority over waiting callers that hold nothing.
   */
  tryGrow(acquired: number, amount: number): boolean {
    if (this.#growing !== null || !this.#fits(amount, acquired)) return false
    this.#used += amount
    return true
  }

  /** Acquires `amount` unconditionally, to account for a resource that is already in use. This may exceed the limit. */
  take(amount: number): void {
    this.#used += amount
  }

  release(amount: number): void {
    assert(amount <= this.#used, `${this.name}: more is released than was taken`)
    this.#used -= amount
    this.#admitWaiters()
  }

  /** Waits in FIFO order until `amount` is acquired or the caller cancels. The caller enforces any deadline. */
  wait(amount: number): BudgetWaiter {
    const waiter = new BudgetWaiter(amount, () => this.#admitWaiters())
    this.#waiting.push(waiter)
    this.#admitWaiters()
    return waiter
  }

  /**
   * Waits to acquire `amount` more. `acquired` is the amount that the caller already holds. It takes priority over
   * waiting callers that hold nothing. Returns null if another caller is already waiting to increase its amount,
   * because the two could deadlock. The caller must then release the amount that it holds.
   */
  waitToGrow(acquired: number, amount: number): BudgetWaiter | null {
    if (this.#growing !== null) return null
    const waiter = new BudgetWaiter(amount, () => this.#admitWaiters(), acquired)
    this.#growing = waiter
    this.#admitWaiters()
    return waiter
  }

  #fits(amount: number, acquired = 0): boolean {
    return this.#used === acquired || this.#used + amount <= this.limit
  }

  #admitWaiters(): void {
    if (this.#growing !== null) {
      const { isSettled, amount, acquired } = this.#growing
      if (!isSettled && !this.#fits(amount, acquired)) return
      this.#admit(this.#growing)
      this.#growing = null
    }
    for (let waiter = this.#waiting.first(); waiter !== undefined; waiter = this.#waiting.first()) {
      if (!waiter.isSettled && !this.#fits(waiter.amount)) return
      this.#waiting.shift()
      this.#admit(waiter)
    }
  }

  #admit(waiter: BudgetWaiter): void {
    if (waiter.isSettled) return
    this.#used += waiter.amount
    waiter.settle(true)
  }
}

/** One caller's entry in the wait queue of a budget. */
class BudgetWaiter {
  readonly amount: number
  /** The amount that the caller already holds. */
  readonly acquired: number
  /** Resolves to true when the amount is acquired (the caller must release it), or false if the wait was cancelled. */
  readonly taken: Promise<boolean>
  readonly #onEnd: () => void
  readonly #resolve: (isTaken: boolean) => void
  #isSettled = false

  constructor(amount: number, onEnd: () => void, acquired = 0) {
    this.amount = amount
    this.acquired = acquired
    this.#onEnd = onEnd
    const { promise, resolve } = Promise.withResolvers<boolean>()
    this.taken = promise
    this.#resolve = resolve
  }

  get isSettled(): boolean {
    return this.#isSettled
  }

  /** Cancels the wait and lets the budget consider the next waiter. Does nothing if the amount is already acquired. */
  end(): void {
    if (this.#isSettled) return
    this.settle(false)
    this.#onEnd()
  }

  /** Completes the wait. For internal use by the budget. */
  settle(isTaken: boolean): void {
    this.#isSettled = true
    this.#resolve(isTaken)
  }
}
