// Counts and logs failed incoming handshakes by reason. Unauthenticated clients can cause them at any rate, so each
// reason is logged at most once every ten seconds, with the number of failures since its last log line.

import type { Clock, Meter, Events } from '../../core/ports/index.ts'
import { reasonNameOf, type Refused } from './refused.ts'

const TOLD_EVERY_MS = 10_000

export class Refusals {
  readonly #clock: Clock
  readonly #events: Events
  readonly #meter: Meter
  readonly #told = new Map<string, { atMs: number; untold: number }>()

  constructor(clock: Clock, events: Events, meter: Meter) {
    this.#clock = clock
    this.#events = events
    this.#meter = meter
  }

  add(from: string, refused: Refused): void {
    const reason = reasonNameOf(refused)
    this.#meter.counter('naru_peer_refused_total', { reason }).add(1)
    const nowMs = this.#clock.monotonic()
    const told = this.#told.get(reason)
    if (told !== undefined && nowMs - told.atMs < TOLD_EVERY_MS) {
      told.untold++
      return
    }
    this.#told.set(reason, { atMs: nowMs, untold: 0 })
    const count = 1 + (told?.untold ?? 0)
    this.#events.warn('peer-handshake-refused', { from, reason, why: refused.reason, count })
  }
}
