// Measures how well this broker's disk and process work, in a way that can be compared between brokers.
//
// Ordinary syncs differ too much in size to be compared, and an idle broker has none. They only raise a suspicion. The
// latency that counts is that of a probe, which is the same small write on every broker.

import { type Infer, schema } from '../../foundation/base/index.ts'
import { type Clock, type Disk, DiskError, type DiskFile } from '../../foundation/ports/index.ts'
import type { DiskSpaceMonitor, GroupCommit } from '../../storage/volume/index.ts'

const { isCount, nullable, oneOf } = schema

export const VITALS_SCHEMA = {
  /** The median latency of the recent probes, or null if there is none. */
  syncMs: nullable(isCount),
  /** How long syncs have been pending without any of them completing. */
  stalledMs: isCount,
  /** The mean delay of the recent timers, without the longest ones. */
  lagMs: isCount,
  space: oneOf('ok', 'low', 'full'),
}
export type Vitals = Infer<typeof VITALS_SCHEMA>

const PROBE_FILE = 'disk-probe'
const PROBE_INTERVAL_MS = 400
const PROBE_SAMPLES = 5
/** Earlier samples are discarded when probing resumes after a pause of this length. */
const PROBE_EXPIRY_MS = 5_000
const LAG_SAMPLES = 16
/** This many of the longest delays are ignored, so that isolated stalls do not count. */
const LAG_OUTLIERS = 2

export class VitalsMeter {
  /** The disk that the broker must use, so that its syncs are observed. */
  readonly disk: Disk
  readonly #clock: Clock
  readonly #space: Pick<DiskSpaceMonitor, 'isLow' | 'isSoftLow'>
  readonly #syncNow: GroupCommit['syncNow']
  #pendingSyncs = 0
  #progressAtMs = 0
  #longestSyncMs = 0
  #probesMs: number[] = []
  /** The time at which the last probe ended, or infinity while one runs. */
  #probedAtMs = -Infinity
  readonly #lagsMs = Array.from({ length: LAG_SAMPLES }, () => 0)

  constructor(
    disk: Disk,
    clock: Clock,
    space: Pick<DiskSpaceMonitor, 'isLow' | 'isSoftLow'>,
    syncNow: GroupCommit['syncNow'],
  ) {
    this.#clock = clock
    this.#space = space
    this.#syncNow = syncNow
    this.disk = {
      list: (...given) => disk.list(...given),
      exists: (...given) => disk.exists(...given),
      fileId: (path) => disk.fileId?.(path) ?? null,
      createFolder: (...given) => disk.createFolder(...given),
      open: (...given) => disk.open(...given),
      rename: (...given) => disk.rename(...given),
      remove: (...given) => disk.remove(...given),
      space: () => disk.space(),
      sync: (...given) => this.#observe(disk.sync(...given)),
      syncFolder: (...given) => this.#observe(disk.syncFolder(...given)),
    } satisfies Required<Disk>
  }

  read(): Vitals {
    const median = this.#probesMs.toSorted((a, b) => a - b).at((this.#probesMs.length - 1) >> 1)
    const lags = this.#lagsMs.toSorted((a, b) => b - a).slice(LAG_OUTLIERS)
    return {
      syncMs: median === undefined ? null : Math.round(median),
      stalledMs: this.#pendingSyncs === 0 ? 0 : Math.round(this.#clock.monotonic() - this.#progressAtMs),
      lagMs: Math.round(lags.reduce((sum, ms) => sum + ms) / lags.length),
      space: this.#space.isLow ? 'full' : this.#space.isSoftLow ? 'low' : 'ok',
    }
  }

  /** Returns the duration of the longest sync that has completed since the previous call. */
  takeLongestSyncMs(): number {
    const ms = this.#longestSyncMs
    this.#longestSyncMs = 0
    return ms
  }

  recordLag(ms: number): void {
    this.#lagsMs.shift()
    this.#lagsMs.push(Math.max(ms, 0))
  }

  /** Runs a probe, unless one is running or has just ended. */
  async probe(): Promise<void> {
    const startedMs = this.#clock.monotonic()
    if (startedMs - this.#probedAtMs > PROBE_EXPIRY_MS) this.#probesMs = []
    if (startedMs - this.#probedAtMs < PROBE_INTERVAL_MS || this.#space.isLow) return
    this.#probedAtMs = Infinity
    try {
      await this.#syncAndRemove(this.disk.open(PROBE_FILE, 'create'))
      this.#probesMs = [...this.#probesMs, this.#clock.monotonic() - startedMs].slice(-PROBE_SAMPLES)
    } catch (error) {
      // A failed sync has already halted the broker. Any other disk error only costs a sample.
      if (!(error instanceof DiskError)) throw error
    }
    this.#probedAtMs = this.#clock.monotonic()
  }

  async #syncAndRemove(file: DiskFile): Promise<void> {
    try {
      file.write(Uint8Array.of(1), 0)
      await this.#syncNow([file], [])
    } finally {
      file.close()
      this.disk.remove(PROBE_FILE)
    }
  }

  #observe(syncing: Promise<void>): Promise<void> {
    const startedMs = this.#clock.monotonic()
    if (this.#pendingSyncs++ === 0) this.#progressAtMs = startedMs
    const onEnd = (): void => {
      this.#pendingSyncs--
      this.#progressAtMs = this.#clock.monotonic()
      this.#longestSyncMs = Math.max(this.#longestSyncMs, this.#progressAtMs - startedMs)
    }
    syncing.then(onEnd, onEnd)
    return syncing
  }
}
