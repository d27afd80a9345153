// Observes the time that the brokers use, which differs from the clock of a host that the majority has overruled. The
// timing checks allow for the observed error. One wrong host clock among at least three must not become that time.

import { CLOCK_SKEW_MAX_MS } from '../../../src/core/cluster/membership/cluster-clock.ts'
import { WALL_START_MS } from '../clock.ts'
import type { ClusterSimulation } from './cluster.ts'

/** Maximum fraction by which a broker clock runs fast or slow. */
const CLOCK_DRIFT_MAX = 0.03

export class ObservedClocks {
  readonly #cluster: ClusterSimulation
  #aheadMs = 0
  #behindMs = 0
  #latestMs = 0

  constructor(cluster: ClusterSimulation) {
    this.#cluster = cluster
  }

  /** The most by which the times of two brokers, or of one broker at two moments, have disagreed. */
  get spreadMs(): number {
    this.look()
    return this.#aheadMs + this.#behindMs
  }

  /** The latest time that any broker has had. */
  get latestMs(): number {
    this.look()
    return this.#latestMs
  }

  look(): void {
    const { brokers, world, swarm } = this.#cluster
    const isOverruled = swarm.isOneClockWrong && this.#cluster.hasSeen('clock-jump')
    for (const { nodeId, life } of brokers) {
      if (!life?.broker) continue
      const nowMs = life.broker.nowMs()
      const errorMs = nowMs - WALL_START_MS - world.now
      this.#latestMs = Math.max(this.#latestMs, nowMs)
      this.#aheadMs = Math.max(this.#aheadMs, errorMs)
      this.#behindMs = Math.max(this.#behindMs, -errorMs)
      // Brokers that start without a majority take the earliest clock that does not predate their topics.
      const isTooEarly = nowMs < WALL_START_MS - 2 * CLOCK_SKEW_MAX_MS
      if (isOverruled && (isTooEarly || errorMs > CLOCK_SKEW_MAX_MS + world.now * CLOCK_DRIFT_MAX))
        this.#cluster.fail(`C1: one host clock is wrong, and the time of broker ${nodeId} is off by ${errorMs} ms`)
    }
  }
}
