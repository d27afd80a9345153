// Lets concurrent calls without arguments share a request. A call never joins a request that was sent before it, so it
// sees, and affects, everything that a request of its own would.

import { sleep } from '../backoff.ts'
import type { ApiKeySource } from '../brokers.ts'
import { isRequestScopedHost } from '../host.ts'
import { StopController } from '../stop.ts'

/** Calls wait at most this long for the request before theirs, so that a hung one does not add to their timeouts. */
const WAIT_MS_MAX = 20

export class SharedCall<Result> {
  readonly #hasOneKey: boolean
  readonly #send: () => Promise<Result>
  /** Aborts when the latest request has ended. */
  #latest: StopController | null = null
  #next: Promise<Result> | null = null

  /** Calls share nothing if `key` is a function, which can return another key for each of them. */
  constructor(key: ApiKeySource | undefined, send: () => Promise<Result>) {
    this.#hasOneKey = typeof key !== 'function'
    this.#send = send
  }

  /** The callers of one request get the same value, which they must copy before they change it. */
  run(): Promise<Result> {
    // In such a host, a call must not wait for the request of another.
    if (isRequestScopedHost() || !this.#hasOneKey) return this.#send()
    if (this.#next === null && this.#latest?.aborted !== false) return this.#start()
    return (this.#next ??= sleep(WAIT_MS_MAX, this.#latest!).then(() => this.#start()))
  }

  #start(): Promise<Result> {
    const ended = (this.#latest = new StopController())
    this.#next = null
    return this.#send().finally(() => ended.abort(null))
  }
}
