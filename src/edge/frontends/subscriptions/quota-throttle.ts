// Throttles a subscription connection to its principal's fetch quota. While the quota is exceeded, nothing is sent. Delivery
// resumes automatically when the quota has recovered.

import type { PrincipalQuota } from '../../auth/index.ts'
import type { SubscriptionContext } from './context.ts'

const RECHECK_MS = 1_000

export class SubscriptionQuotaThrottle {
  allowance: PrincipalQuota | null
  readonly #context: SubscriptionContext
  readonly #onResume: () => void
  #isThrottled = false

  constructor(allowance: PrincipalQuota | null, context: SubscriptionContext, onResume: () => void) {
    this.allowance = allowance
    this.#context = context
    this.#onResume = onResume
  }

  /** True while sending is paused. */
  get isThrottled(): boolean {
    return this.#isThrottled
  }

  /** Charges sent bytes to the quota, and pauses sending if it is exceeded. */
  spend(bytes: number): void {
    if (this.allowance === null) return
    this.allowance.take('fetchBytes', bytes)
    const waitMs = this.allowance.waitMs('fetchBytes')
    if (waitMs > 0 && !this.#isThrottled) void this.#pause(this.allowance, waitMs)
  }

  /** The pause ends early if the quota is raised. */
  async #pause(allowance: PrincipalQuota, waitMs: number): Promise<void> {
    this.#isThrottled = true
    for (let leftMs = waitMs; leftMs > 0; leftMs = Math.min(leftMs - RECHECK_MS, allowance.waitMs('fetchBytes')))
      await this.#context.sleep(Math.min(leftMs, RECHECK_MS))
    this.#isThrottled = false
    this.#onResume()
  }
}
