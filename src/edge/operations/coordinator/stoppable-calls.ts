// The calls of HTTP requests to other brokers. They end when this broker stops, even if their coordinator is frozen.

import type { CoordinatorRefusal } from '../../../core/data/contracts/index.ts'
import type { CancelCallbackRegistrar } from './call-channel.ts'
import type { CoordinatorCall } from './call-codec.ts'
import type { CoordinatorRouter } from './coordinator-router.ts'

/** How long a stopping broker waits for the reply to a cancelled call. */
const SHUTDOWN_GRACE_MS = 1_000

export class StoppableCalls {
  readonly #router: CoordinatorRouter
  /** Each of these ends a call in flight. */
  readonly #ends = new Set<() => void>()
  #isStopping = false

  constructor(router: CoordinatorRouter) {
    this.#router = router
  }

  /** Runs a call once. A stopping broker rejects a call that may wait. */
  call<Reply extends object>(
    call: CoordinatorCall,
    onPark?: CancelCallbackRegistrar,
  ): Promise<Reply | CoordinatorRefusal> {
    if (this.#isStopping && onPark !== undefined) return Promise.resolve({ kind: 'closing' })
    let endWait = (): void => {}
    const { promise, resolve, reject } = Promise.withResolvers<Reply | CoordinatorRefusal>()
    const end = (): void => {
      endWait()
      void this.#router.pause(SHUTDOWN_GRACE_MS).then(() => resolve({ kind: 'unknown-outcome' }))
    }
    if (this.#isStopping) end()
    this.#ends.add(end)
    void this.#router
      .call<Reply>(call, onPark && ((cancel) => onPark((endWait = cancel))))
      .then(resolve, reject)
      .then(() => this.#ends.delete(end))
    return promise
  }

  stop(): void {
    this.#isStopping = true
    for (const end of this.#ends) end()
  }
}
