// How long a fetch may wait for enough to read, that its client is still there, and that it may still read.

import type { FetchSession } from '../../../../core/fetch/index.ts'
import type { Problem } from '../../../wire/index.ts'
import { type Call, type DataPath, liftIdleLimit, setIdleLimit } from '../../../http/index.ts'
import type { FetchCall } from './fetch-call.ts'

export class Patience {
  /** Time is up, the client gone or the broker closing. */
  isOver: boolean
  readonly #path: Pick<DataPath, 'broker' | 'gate'>
  readonly #session: FetchSession
  readonly #bytesMin: number
  readonly #deadlineMs: number
  readonly #call: Call
  readonly #hasNews: () => boolean
  #onAbort: (() => void) | null = null
  #unwatch: (() => void) | null = null

  /** `hasNews`: there is something else to say, which also ends a wait of the session. */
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

  /** Until there is enough to be worth a look, or it is over. */
  async wait(): Promise<void> {
    const session = this.#session
    while (!this.isOver && !session.isComplete && session.availableBytes() < this.#bytesMin) {
      if (this.#hasNews()) return
      this.#watch()
      const wake = await session.wait(this.#deadlineMs)
      this.isOver = wake !== 'advanced' || this.#path.broker.monotonicMs() >= this.#deadlineMs
    }
  }

  /** Why the caller may read this no more, after it has waited; null: it may. */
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

/** Whether the caller may read, at this moment, every topic of a session. */
export function readsRefusal({ caller }: Call, { positions }: FetchSession): Problem | null {
  if (caller.standing.isFree) return null
  return caller.topicsRefusal(
    'read',
    positions.map(({ topic }) => topic.name),
  )
}
