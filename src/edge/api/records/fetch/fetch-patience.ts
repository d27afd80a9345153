// Implements long polling for a fetch. Waits for enough data, and stops early if the client disconnects or loses its
// read permission.

import type { FetchSession } from '../../../../core/fetch/index.ts'
import type { Problem } from '../../../wire/index.ts'
import { type Call, type DataPath, liftIdleLimit, setIdleLimit } from '../../../http/index.ts'
import type { FetchCall } from './fetch-call.ts'

export class Patience {
  /** True once the wait has timed out, the client has disconnected or the broker is shutting down. */
  isOver: boolean
  readonly #path: Pick<DataPath, 'broker' | 'gate'>
  readonly #session: FetchSession
  readonly #bytesMin: number
  readonly #deadlineMs: number
  readonly #call: Call
  readonly #hasNews: () => boolean
  #onAbort: (() => void) | null = null
  #unwatch: (() => void) | null = null

  /**
   * `hasStatusChange` returns true if the response has something to report other than records, which also ends the
   * wait.
   */
  constructor(
    path: Pick<DataPath, 'broker' | 'gate'>,
    session: FetchSession,
    asked: FetchCall,
    call: Call,
    hasNews: () => boolean = () => false,
  ) {
    this.#path = path
    this.#session = session
    this.#bytesMin = asked.bytesMin
    this.isOver = asked.waitMs === 0
    this.#deadlineMs = this.isOver ? 0 : path.broker.monotonicMs() + asked.waitMs
    this.#call = call
    this.#hasNews = hasNews
  }

  /** Waits until at least `bytesMin` bytes are available or the wait ends for another reason. */
  async wait(): Promise<void> {
    const session = this.#session
    while (!this.isOver && !session.isComplete && session.availableBytes() < this.#bytesMin) {
      if (this.#hasNews()) return
      this.#watch()
      const wake = await session.wait(this.#deadlineMs)
      this.isOver = wake !== 'advanced' || this.#path.broker.monotonicMs() >= this.#deadlineMs
    }
  }

  /** The authorization error, if the caller lost its read permission while waiting. Otherwise null. */
  get denied(): Problem | null {
    return this.#onAbort === null ? null : readsRefusal(this.#call, this.#session)
  }

  end(): void {
    if (this.#onAbort === null) return
    this.#unwatch?.()
    this.#call.request.signal.removeEventListener('abort', this.#onAbort)
    setIdleLimit(this.#call)
  }

  #watch(): void {
    if (this.#onAbort !== null) return
    const { request } = this.#call
    liftIdleLimit(this.#call)
    this.#onAbort = () => this.#session.cancelWait()
    request.signal.addEventListener('abort', this.#onAbort)
    this.#unwatch = this.#path.gate.watch(this.#call.caller, () => {
      if (this.denied !== null) this.#session.cancelWait()
    })
    if (request.signal.aborted) this.isOver = true
  }
}

/** Returns an error unless the caller currently has permission to read every topic in the session. */
export function readsRefusal({ caller }: Call, { positions }: FetchSession): Problem | null {
  if (caller.standing.isFree) return null
  return caller.topicsRefusal(
    'read',
    positions.map(({ topic }) => topic.name),
  )
}
