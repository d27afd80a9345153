// Counts and logs failed incoming handshakes by reason. Unauthenticated clients can cause them at any rate, so each
// reason is logged at most once every ten seconds, with the number of failures since its last log line.

import type { Clock, Meter, EventLogger } from '../../core/foundation/ports/index.ts'
import { closeCodeName, type PeerCloseReason } from './close-reason.ts'

const LOG_INTERVAL_MS = 10_000

export class HandshakeFailureReporter {
  readonly #clock: Clock
  readonly #events: EventLogger
  readonly #meter: Meter
  readonly #lastLogged = new Map<string, { atMs: number; suppressedCount: number }>()

  constructor(clock: Clock, events: EventLogger, meter: Meter) {
    this.#clock = clock
    this.#events = events
    this.#meter = meter
  }

  add(from: string, refused: PeerCloseReason): void {
    const reason = closeCodeName(refused)
    this.#meter.counter('naru_peer_refused_total', { reason }).add(1)
    const nowMs = this.#clock.monotonic()
    const lastLogged = this.#lastLogged.get(reason)
    if (lastLogged !== undefined && nowMs - lastLogged.atMs < LOG_INTERVAL_MS) {
      lastLogged.suppressedCount++
      return
    }
    this.#lastLogged.set(reason, { atMs: nowMs, suppressedCount: 0 })
    const count = 1 + (lastLogged?.suppressedCount ?? 0)
    this.#events.warn('peer-handshake-refused', { from, reason, why: refused.reason, count })
  }
}
