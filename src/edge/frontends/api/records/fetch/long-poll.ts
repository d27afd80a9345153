// Implements long polling for a fetch. Waits for enough data, and stops early if the client disconnects or its
// permit ends.

import type { FetchSession } from '../../../../../core/data/fetch/index.ts'
import {
  type HttpRequestContext,
  type DataPathDeps,
  disableIdleTimeout,
  restoreIdleTimeout,
} from '../../../../http/index.ts'
import type { ParsedFetchRequest } from './fetch-call.ts'

export class LongPoll {
  /** True once the wait has timed out, the client has disconnected or the broker is shutting down. */
  hasEnded: boolean
  readonly deadlineMs: number
  readonly #path: Pick<DataPathDeps, 'broker'>
  readonly #session: FetchSession
  readonly #bytesMin: number
  readonly #call: HttpRequestContext
  readonly #hasStatusChange: () => boolean
  #hasWaited = false
  #release: (() => void) | null = null

  /**
   * `hasStatusChange` returns true if the response has something to report other than records, which also ends the
   * wait.
   */
  constructor(
    path: Pick<DataPathDeps, 'broker'>,
    session: FetchSession,
    fetchCall: ParsedFetchRequest,
    call: HttpRequestContext,
    hasStatusChange: () => boolean = () => false,
  ) {
    this.#path = path
    this.#session = session
    this.#bytesMin = fetchCall.bytesMin
    this.hasEnded = fetchCall.waitMs === 0
    this.deadlineMs = this.hasEnded ? 0 : path.broker.monotonicMs() + fetchCall.waitMs
    this.#call = call
    this.#hasStatusChange = hasStatusChange
  }

  /** Waits until at least `bytesMin` bytes are available or the wait ends for another reason. */
  async wait(): Promise<void> {
    const session = this.#session
    const warming = this.#hasWaited ? null : session.waitForFirstPartition()
    this.#hasWaited = true
    if (warming !== null) await warming
    while (!this.hasEnded && !session.isComplete && session.availableBytes() < this.#bytesMin) {
      if (this.#hasStatusChange()) return
      this.#release ??= this.#hold()
      if (this.hasEnded) return
      const wake = await session.wait(this.deadlineMs)
      this.hasEnded ||= wake !== 'advanced' || this.#path.broker.monotonicMs() >= this.deadlineMs
    }
  }

  end(): void {
    if (this.#release === null) return
    this.#release()
    restoreIdleTimeout(this.#call)
  }

  #hold(): () => void {
    const { permit, request } = this.#call
    const end = (): void => {
      this.hasEnded = true
      this.#session.cancelWait()
    }
    disableIdleTimeout(this.#call)
    return permit.hold(end, { signal: request.signal })
  }
}
