// Decides from periodic readings whether this broker is much less fit than its peers.
//
// Durations are counted in readings instead of milliseconds, so a paused process does not mistake its pause for a
// lasting fault. All thresholds grow with the session timeout, which states how much stalling the operator expects.

import { BROKER_SESSION_TIMEOUT_MS, type ImpairmentCause } from '../metadata/index.ts'
import type { Vitals } from './vitals.ts'

export const READING_INTERVAL_MS = 250
const SLOW_SYNC_MS = 100
const SLOW_LAG_MS = 200
/** A slow broker must be this many times slower than each of its peers. */
const SLOW_RATIO = 8
/** A peer whose syncs take this long is no evidence that only the local disk hangs. */
const WORKING_SYNC_MS = 500
const HUNG_READINGS = 10
const LASTING_READINGS = 24

export class ImpairmentJudge {
  readonly #scale: number
  #hungReadings = 0
  #stalledMs = 0
  /** Rises with each reading that has a symptom, and falls twice as fast without one. */
  #score = 0
  #lasting: ImpairmentCause | null = null

  constructor(sessionTimeoutMs: number) {
    this.#scale = sessionTimeoutMs / BROKER_SESSION_TIMEOUT_MS
  }

  get cause(): ImpairmentCause | null {
    return this.#hungReadings >= HUNG_READINGS * this.#scale ? 'disk-hung' : this.#lasting
  }

  /** Whether a reading is bad enough to be compared with those of the peers. */
  isSuspicious({ stalledMs, lagMs, space }: Vitals, longestSyncMs: number): boolean {
    const isDiskSlow = Math.max(stalledMs, longestSyncMs) >= SLOW_SYNC_MS * this.#scale
    return isDiskSlow || lagMs >= SLOW_LAG_MS * this.#scale || space === 'full'
  }

  /** Takes one reading. `peers` holds the current readings of the healthy peers. */
  observe(own: Vitals, peers: readonly Vitals[]): void {
    const working = peers.filter((peer) => worstSyncMs(peer) < WORKING_SYNC_MS * this.#scale)
    if (own.stalledMs < Math.max(this.#stalledMs + 1, READING_INTERVAL_MS)) this.#hungReadings = 0
    else if (2 * working.length > peers.length) this.#hungReadings++
    this.#stalledMs = own.stalledMs

    const symptom = peers.length === 0 ? null : this.#findSymptom(own, peers)
    const scoreMax = LASTING_READINGS * this.#scale
    this.#score = symptom === null ? Math.max(this.#score - 2, 0) : Math.min(this.#score + 1, scoreMax)
    if (this.#score === 0 || this.#score === scoreMax) this.#lasting = symptom
  }

  #findSymptom(own: Vitals, peers: readonly Vitals[]): ImpairmentCause | null {
    const isOutlier = (ms: number, minMs: number, measure: (peer: Vitals) => number): boolean =>
      ms >= minMs * this.#scale && peers.every((peer) => ms >= SLOW_RATIO * measure(peer))
    if (own.space === 'full' && peers.every(({ space }) => space === 'ok')) return 'disk-full'
    if (isOutlier(own.lagMs, SLOW_LAG_MS, ({ lagMs }) => lagMs)) return 'process-slow'
    // A busy event loop delays the result of a probe by a whole turn, and a timer by half a turn on average.
    return isOutlier((own.syncMs ?? 0) - 2 * own.lagMs, SLOW_SYNC_MS, worstSyncMs) ? 'disk-slow' : null
  }
}

function worstSyncMs({ syncMs, stalledMs }: Vitals): number {
  return Math.max(syncMs ?? Infinity, stalledMs)
}
