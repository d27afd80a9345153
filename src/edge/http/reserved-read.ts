// Builds responses from reads whose size is known only afterwards, such as that of one key.

import { limits } from '../../core/foundation/base/index.ts'
import { waitForParseTurn } from '../wire/index.ts'
import type { HttpRequestContext, ReservedRead, ReservedReader } from './call.ts'
import { disableIdleTimeout, restoreIdleTimeout } from './idle-timeout.ts'
import type { ResponseMemoryBudget } from './response-memory-budget.ts'
import { problemResponse } from './responses.ts'

/** How long the size of a large read serves as the estimate for the other reads of its topic. */
const ESTIMATE_MS = 1_000
const LARGE_READ_BYTES = limits.FETCH_BYTES_DEFAULT / 2

export class ReservedReads implements ReservedReader {
  readonly #budget: ResponseMemoryBudget
  /** Lets a crowd of readers wait before they read, instead of each reading a large record in vain. Oldest first. */
  readonly #estimates = new Map<string, { readonly bytes: number; readonly untilMs: number }>()

  constructor(budget: ResponseMemoryBudget) {
    this.#budget = budget
  }

  /**
   * Runs `read`, and repeats it after a wait if it has lacked memory. The request holds nothing during that wait.
   * `likely` is the expected size in bytes. A long poll may wait for a change, so it starts without memory.
   */
  async respond(
    call: HttpRequestContext,
    topic: string,
    read: ReservedRead,
    likely: number | 'long-poll' = 0,
  ): Promise<Response> {
    const share = this.#budget.reserve(call, topic)
    let isAbandoned: (() => boolean) | null = null
    try {
      for (let bytes = likely === 'long-poll' ? 0 : this.#estimateFor(topic, likely); ;) {
        if (bytes > 0) {
          disableIdleTimeout(call)
          isAbandoned ??= share.waitLimit()
          const isReserved = await share.memory.wait(bytes, isAbandoned)
          // Large reads take one tick of the event loop each.
          if (isReserved) await waitForParseTurn()
          const problem = call.permit.denial ?? (isReserved ? null : share.busyProblem())
          if (problem !== null) return problemResponse(problem)
        }
        const result = await read(share)
        this.#noteSize(topic, result instanceof Response ? share.responseBytes : result)
        if (result instanceof Response) return result
        share.release()
        bytes = result
      }
    } finally {
      share.release()
      if (isAbandoned !== null) restoreIdleTimeout(call)
    }
  }

  #estimateFor(topic: string, likelyBytes: number): number {
    if (this.#estimates.size > 0) this.#dropExpiredEstimates()
    return this.#estimates.get(topic)?.bytes ?? (likelyBytes > LARGE_READ_BYTES ? likelyBytes : 0)
  }

  #dropExpiredEstimates(): void {
    for (const [oldest, { untilMs }] of this.#estimates) {
      if (untilMs > performance.now()) break
      this.#estimates.delete(oldest)
    }
  }

  #noteSize(topic: string, bytes: number): void {
    this.#estimates.delete(topic)
    if (bytes > LARGE_READ_BYTES) this.#estimates.set(topic, { bytes, untilMs: performance.now() + ESTIMATE_MS })
  }
}
