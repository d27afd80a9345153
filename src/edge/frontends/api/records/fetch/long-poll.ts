// Implements long polling for a fetch. Waits for enough data, and stops early if the client disconnects or loses its
// read permission.

import type { FetchSession } from '../../../../../core/data/fetch/index.ts'
import type { Problem } from '../../../../wire/index.ts'
import {
  type HttpRequestContext,
  type DataPathDeps,
  disableIdleTimeout,
  restoreIdleTimeout,
} from '../../../../http/index.ts'
import { watchClient } from '../../../../operations/index.ts'
import type { ParsedFetchRequest } from './fetch-call.ts'

export class LongPoll {
  /** True once the wait has timed out, the client has disconnected or the broker is shutting down. */
  hasEnded: boolean
  readonly #path: Pick<DataPathDeps, 'broker' | 'authenticator'>
  readonly #session: FetchSession
  readonly #bytesMin: number
  readonly #deadlineMs: number
  readonly #call: HttpRequestContext
  readonly #hasStatusChange: () => boolean
  #onAbort: (() => void) | null = null
  #unwatch: (() => void) | null = null

  /**
   * `hasStatusChange` returns true if the response has something to report other than records, which also ends the
   * wait.
   */
  constructor(
    path: Pick<DataPathDeps, 'broker' | 'authenticator'>,
    session: FetchSession,
    fetchCall: ParsedFetchRequest,
    call: HttpRequestContext,
    hasStatusChange: () => boolean = () => false,
  ) {
    this.#path = path
    this.#session = session
    this.#bytesMin = fetchCall.bytesMin
    this.hasEnded = fetchCall.waitMs === 0
    this.#deadlineMs = this.hasEnded ? 0 : path.broker.monotonicMs() + fetchCall.waitMs
    this.#call = call
    this.#hasStatusChange = hasStatusChange
  }

  /** Waits until at least `bytesMin` bytes are available or the wait ends for another reason. */
  async wait(): Promise<void> {
    const session = this.#session
    while (!this.hasEnded && !session.isComplete && session.availableBytes() < this.#bytesMin) {
      if (this.#hasStatusChange()) return
      this.#watch()
      // The caller may have lost its permission while the session was being opened or read. There was no wait to cancel
      // at that time, so check the permission now.
      if (this.denied !== null) {
        this.hasEnded = true
        return
      }
      const wake = await session.wait(this.#deadlineMs)
      this.hasEnded = wake !== 'advanced' || this.#path.broker.monotonicMs() >= this.#deadlineMs
    }
  }

  /** The authorization error, if the caller lost its read permission while waiting. Otherwise null. */
  get denied(): Problem | null {
    return this.#onAbort === null ? null : authorizeFetchSession(this.#call, this.#session)
  }

  end(): void {
    if (this.#onAbort === null) return
    this.#unwatch?.()
    restoreIdleTimeout(this.#call)
  }

  #watch(): void {
    if (this.#onAbort !== null) return
    const { request } = this.#call
    disableIdleTimeout(this.#call)
    this.#onAbort = () => this.#session.cancelWait()
    this.#unwatch = watchClient(this.#path.authenticator, this.#call, () => this.denied, this.#onAbort)
    if (request.signal.aborted) this.hasEnded = true
  }
}

/** Returns an error unless the caller currently has permission to read every topic in the session. */
export function authorizeFetchSession({ caller }: HttpRequestContext, { positions }: FetchSession): Problem | null {
  if (caller.permissions.isFree) return null
  return caller.topicsRefusal(
    'read',
    positions.map(({ topic }) => topic.name),
  )
}
