// Tracks callers that wait for a log to be synced, either completely or up to an offset.

interface Waiter {
  readonly end: number
  readonly resolve: () => void
  readonly reject: (error: unknown) => void
}

export class SyncWaiters {
  #list: Waiter[] = []

  get isEmpty(): boolean {
    return this.#list.length === 0
  }

  /** Resolves when the log is synced up to `end`. Pass infinity to wait until it is completely synced. */
  wait(end: number): Promise<void> {
    return new Promise((resolve, reject) => this.#list.push({ end, resolve, reject }))
  }

  settle(syncedEnd: number): void {
    for (const waiter of this.#list.splice(0)) {
      if (waiter.end <= syncedEnd) waiter.resolve()
      else this.#list.push(waiter)
    }
  }

  /** Rejects all waiters, because no further sync will happen. */
  abandon(error: unknown): void {
    for (const waiter of this.#list.splice(0)) waiter.reject(error)
  }
}
