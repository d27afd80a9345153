// An abort signal that supports any number of listeners. Node warns about a leak if an `AbortSignal` has more than ten
// listeners, and a producer registers one listener per in-flight batch.

import { isRequestScopedHost } from './host.ts'

/** The subset of `AbortSignal` that the client uses. */
export interface StopSignal {
  readonly aborted: boolean
  readonly reason: unknown
  addEventListener(type: 'abort', listener: () => void): void
  removeEventListener(type: 'abort', listener: () => void): void
}

export class StopController implements StopSignal {
  readonly #listeners = new Set<() => void>()
  aborted = false
  reason: unknown

  abort(reason: unknown): void {
    if (this.aborted) return
    this.aborted = true
    this.reason = reason
    for (const listener of this.#listeners) {
      try {
        listener()
      } catch (error) {
        // Such a host refuses to abort the work of another request.
        if (!isRequestScopedHost()) throw error
      }
    }
    this.#listeners.clear()
  }

  addEventListener(_: 'abort', listener: () => void): void {
    this.#listeners.add(listener)
  }

  removeEventListener(_: 'abort', listener: () => void): void {
    this.#listeners.delete(listener)
  }
}
