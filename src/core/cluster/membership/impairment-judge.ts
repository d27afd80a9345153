// Decides from periodic readings whether this broker is much less fit than its peers.
//
// Durations are counted in readings instead of milliseconds, so a paused process does not mistake its pause for a
// lasting fault. All thresholds grow with the session timeout, which states how much stalling the operator expects.

import { BROKER_SESSION_TIMEOUT_MS, type ImpairmentCause } from '../metadata/index.ts'
import type { Vitals } from './vitals.ts'

export const READING_INTERVAL_MS = 250
const SLOW_SYNC_MS = 100
const SLOW_LAG_MS = 200
/** A slow broker must be this many times slower than a majority of the brokers. */
const SLOW_RATIO = 8
/** A peer whose syncs take this long is no evidence that only the local disk hangs, until that has stalled far longer. */
const WORKING_SYNC_MS = 500
const HUNG_READINGS = 10
const LASTING_READINGS = 24
/** A disk stutters if it stalls this many times, and for this share of the time, within a window of readings. */
const STUTTER = { stallsMin: 3, shareMin: 1 / 3, readings: 48 }

export class ImpairmentJudge {
  readonly #scale: number
  #hungReadings = 0
  #stalledMs = 0
  /** For each recent reading, how long the disk had stalled, or 0 if it did not stand out from those of the peers. */
  readonly #stallsMs: number[] = []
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
    const workingMs = Math.max(WORKING_SYNC_MS * this.#scale, own.stalledMs / SLOW_RATIO)
    const working = peers.filter((peer) => worstSyncMs(peer) < workingMs)
    if (own.stalledMs < Math.max(this.#stalledMs + 1, READING_INTERVAL_MS)) this.#hungReadings = 0
    else if (2 * working.length > peers.length) this.#hungReadings++
    this.#stalledMs = own.stalledMs

    const isStalled = this.#isOutlier(own.stalledMs - 2 * own.lagMs, READING_INTERVAL_MS, peers, worstSyncMs)
    if (this.#stallsMs.push(isStalled ? own.stalledMs : 0) > STUTTER.readings * this.#scale) this.#stallsMs.shift()

    const symptom = peers.length === 0 ? null : this.#findSymptom(own, peers)
    const scoreMax = LASTING_READINGS * this.#scale
    this.#score = symptom === null ? Math.max(this.#score - 2, 0) : Math.min(this.#score + 1, scoreMax)
    if (this.#score === 0 || this.#score === scoreMax) this.#lasting = symptom
  }

  #findSymptom(own: Vitals, peers: readonly Vitals[]): ImpairmentCause | null {
    if (own.space === 'full' && isTrueOfMajority(peers, ({ space }) => space === 'ok')) return 'disk-full'
    if (this.#isOutlier(own.lagMs, SLOW_LAG_MS, peers, ({ lagMs }) => lagMs)) return 'process-slow'
    // A busy event loop delays the result of a probe by a whole turn, and a timer by half a turn on average.
    const isSlow = this.#isOutlier((own.syncMs ?? 0) - 2 * own.lagMs, SLOW_SYNC_MS, peers, worstSyncMs)
    return isSlow || this.#isStuttering ? 'disk-slow' : null
  }

  /** The probes of a disk that stalls repeatedly are mostly fast, because each stall delays only one of them. */
  get #isStuttering(): boolean {
    const stalls = this.#stallsMs.filter((ms, i) => ms > (this.#stallsMs.at(i + 1) ?? 0)).length
    const share = this.#stallsMs.filter((ms) => ms > 0).length / (STUTTER.readings * this.#scale)
    return stalls >= STUTTER.stallsMin && share >= STUTTER.shareMin
  }

  #isOutlier(ms: number, minMs: number, peers: readonly Vitals[], measure: (peer: Vitals) => number): boolean {
    return ms >= minMs * this.#scale && isTrueOfMajority(peers, (peer) => ms >= SLOW_RATIO * measure(peer))
  }
}

/** Whether the fit peers are a majority of the brokers, this one included, or are the only other broker. */
function isTrueOfMajority(peers: readonly Vitals[], isFit: (peer: Vitals) => boolean): boolean {
  const fit = peers.filter(isFit).length
  return peers.length === 1 ? fit === 1 : 2 * fit > peers.length + 1
}

function worstSyncMs({ syncMs, stalledMs }: Vitals): number {
  return Math.max(syncMs ?? Infinity, stalledMs)
}
