// Throttles a push connection to its principal's fetch quota. While the quota is exceeded, nothing is sent. Delivery
// resumes automatically when the quota has recovered.

import type { Allowance } from '../auth/index.ts'
import type { PushContext } from './context.ts'

export class Pace {
  readonly #allowance: Allowance | null
  readonly #context: PushContext
  readonly #goOn: () => void
  #isHeld = false

  constructor(allowance: Allowance | null, context: PushContext, goOn: () => void) {
    this.#allowance = allowance
    this.#context = context
    this.#goOn = goOn
  }

  /** True while sending is paused. */
  get isHeld(): boolean {
    return this.#isHeld
  }

  /** Charges sent bytes to the quota, and pauses sending if it is exceeded. */
  spend(bytes: number): void {
    if (this.#allowance === null) return
    this.#allowance.take('fetchBytes', bytes)
    const waitMs = this.#allowance.waitMs('fetchBytes')
    if (waitMs === 0 || this.#isHeld) return
    this.#isHeld = true
    void this.#context.sleep(waitMs).then(() => {
      this.#isHeld = false
      this.#goOn()
    })
  }
}
