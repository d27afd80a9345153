// The shared timer for subscription connections. Each subscription sends a heartbeat every `heartbeatMs`, and the subscriptions
// are spread over buckets so that each tick handles only one bucket. Each tick also checks the slow readers.

import type { Clock } from '../../../core/foundation/ports/index.ts'
import type { SlowConsumerTracker } from './slow-consumer-tracker.ts'

/** A subscription whose `beat` method is called once per heartbeat interval. */
export interface HeartbeatTarget {
  beat(): void
}

const TICK_MS = 1_000
const HEARTBEATS_PER_SLICE = 512

export class SubscriptionHeartbeatTimer {
  readonly #clock: Clock
  readonly #slow: SlowConsumerTracker
  readonly #buckets: readonly Set<HeartbeatTarget>[]
  #next = 0
  #cancel: (() => void) | null = null

  constructor(clock: Clock, heartbeatMs: number, slow: SlowConsumerTracker) {
    this.#clock = clock
    this.#slow = slow
    this.#buckets = Array.from(
      { length: Math.max(1, Math.round(heartbeatMs / TICK_MS)) },
      () => new Set<HeartbeatTarget>(),
    )
  }

  /** Adds a subscription to the smallest bucket, so that all ticks do about the same amount of work. */
  add(target: HeartbeatTarget): void {
    let smallest = this.#buckets[0]
    for (const bucket of this.#buckets) if (bucket.size < smallest.size) smallest = bucket
    smallest.add(target)
  }

  delete(target: HeartbeatTarget): void {
    for (const bucket of this.#buckets) if (bucket.delete(target)) break
  }

  /** Starts the timer if it is not running. The timer runs only while connections are open. */
  start(): void {
    this.#cancel ??= this.#clock.wakeAt(this.#clock.monotonic() + TICK_MS, () => this.#tick())
  }

  stop(): void {
    this.#cancel?.()
    this.#cancel = null
  }

  #tick(): void {
    this.#cancel = null
    this.start()
    this.#next = (this.#next + 1) % this.#buckets.length
    this.#sendHeartbeats([...this.#buckets[this.#next]], 0)
    this.#slow.checkTimeouts(this.#clock.monotonic())
  }

  /** Sends the heartbeats of one bucket, yielding to the event loop after each `HEARTBEATS_PER_SLICE`. */
  #sendHeartbeats(bucket: readonly HeartbeatTarget[], from: number): void {
    for (const target of bucket.slice(from, from + HEARTBEATS_PER_SLICE)) target.beat()
    const next = from + HEARTBEATS_PER_SLICE
    if (next < bucket.length) this.#clock.yieldToEventLoop(() => this.#sendHeartbeats(bucket, next))
  }
}
