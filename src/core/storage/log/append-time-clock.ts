// The clock of one log. Append timestamps come from the wall clock and never decrease. If a fast clock has stamped the
// log, its time would freeze until the wall clock caught up. Instead, when the latest timestamp is over a minute in the
// future, the log's clock continues from it at the normal rate: it is the wall clock plus a constant, `aheadMs`.
//
//   timestamps  ── accurate ──┼── ahead (real time unknown) ──┼── wall + aheadMs ──→
//   wall clock                                              sinceMs
//
// Timestamps are converted to wall-clock time for retention, and wall-clock times to timestamps for lookups. Batches
// with future timestamps from before `sinceMs` count as appended at `sinceMs`, so they do expire, but never early. If
// the log is idle until the wall clock passes its latest timestamp, the offset is dropped.
//
// Both values are stored in the file `ahead`, little-endian: 0 u32 CRC of the remaining bytes · 4 u64 aheadMs · 12 u64
// sinceMs. The file is not synced. If it is lost, the values are detected again and records are only retained longer.
// Logs that are not ahead have no such file.

import { readU32, readU64, writeU32, writeU64 } from '../../foundation/base/index.ts'
import { type Clock, type Codec, type Disk, DiskError, type EventLogger } from '../../foundation/ports/index.ts'

/**
 * The log's clock runs ahead of the wall clock only if the latest append timestamp is at least this far in the future.
 * For a smaller difference, new batches reuse that timestamp until the wall clock catches up.
 */
const AHEAD_MS_MIN = 60_000
const NAME = 'ahead'
const FILE_BYTES = 20

interface LogClockContext {
  readonly clock: Clock
  readonly codec: Codec
  readonly disk: Disk
  readonly events: EventLogger
}

export interface LogClockShift {
  readonly aheadMs: number
  readonly sinceMs: number
}

/** Converts an append timestamp of a log with this `shift` to wall-clock time. */
export function toWallMs(appendedAt: number, shift: LogClockShift | null): number {
  return shift === null || appendedAt <= shift.sinceMs
    ? appendedAt
    : Math.max(shift.sinceMs, appendedAt - shift.aheadMs)
}

export class AppendTimeClock {
  readonly #context: LogClockContext
  readonly #folder: string
  #aheadMs = 0
  #sinceMs = 0

  constructor(context: LogClockContext, folder: string, appendedAtMax: number) {
    this.#context = context
    this.#folder = folder
    const wallMs = context.clock.now()
    if (appendedAtMax <= wallMs) return
    this.#load(appendedAtMax)
    this.#stampMs(wallMs, appendedAtMax)
  }

  /** Returns the wall-clock time. */
  nowMs(): number {
    return this.#context.clock.now()
  }

  /** Returns the timestamp for a batch appended now. It is never below `appendedAtMax`, the log's latest timestamp. */
  stampMs(appendedAtMax: number): number {
    return this.#stampMs(this.#context.clock.now(), appendedAtMax)
  }

  /** Converts an append timestamp to wall-clock time. */
  wallMsOf(appendedAt: number): number {
    return toWallMs(appendedAt, this.shift)
  }

  /** Null unless the log's clock is ahead of the wall clock. */
  get shift(): LogClockShift | null {
    return this.#aheadMs === 0 ? null : { aheadMs: this.#aheadMs, sinceMs: this.#sinceMs }
  }

  /** Converts a wall-clock time to the corresponding append timestamp. */
  stampOf(wallMs: number): number {
    return this.#aheadMs > 0 && wallMs >= this.#sinceMs ? wallMs + this.#aheadMs : wallMs
  }

  #stampMs(wallMs: number, appendedAtMax: number): number {
    if (appendedAtMax - wallMs - this.#aheadMs > AHEAD_MS_MIN) this.#noteAhead(wallMs, appendedAtMax)
    else if (this.#aheadMs > 0 && wallMs >= appendedAtMax) this.#aheadMs = 0
    return Math.max(wallMs + this.#aheadMs, appendedAtMax)
  }

  #noteAhead(wallMs: number, appendedAtMax: number): void {
    const { disk, codec, events } = this.#context
    this.#aheadMs = appendedAtMax - wallMs
    this.#sinceMs = wallMs
    events.warn('log-clock-ahead', { folder: this.#folder, aheadMs: this.#aheadMs })
    const bytes = new Uint8Array(FILE_BYTES)
    writeU64(bytes, 4, this.#aheadMs)
    writeU64(bytes, 12, this.#sinceMs)
    writeU32(bytes, 0, codec.crc32(bytes.subarray(4)))
    try {
      const file = disk.open(this.#path, 'create')
      file.write(bytes, 0)
      file.close()
    } catch (error) {
      if (!(error instanceof DiskError)) throw error
    }
  }

  /**
   * Loads the stored difference between this log's clock and the wall clock. Ignores the difference if the time at
   * which it was stored is in the future. Also ignores it if the batches that caused it no longer exist.
   */
  #load(appendedAtMax: number): void {
    const { disk, codec, clock } = this.#context
    const bytes = new Uint8Array(FILE_BYTES)
    try {
      if (!disk.exists(this.#path)) return
      const file = disk.open(this.#path, 'read')
      const count = file.read(bytes, 0)
      file.close()
      if (count < FILE_BYTES || readU32(bytes, 0) !== codec.crc32(bytes.subarray(4))) return
    } catch (error) {
      if (!(error instanceof DiskError)) throw error
      return
    }
    const aheadMs = readU64(bytes, 4)
    const sinceMs = readU64(bytes, 12)
    if (sinceMs > clock.now() || appendedAtMax < sinceMs + aheadMs) return
    this.#aheadMs = aheadMs
    this.#sinceMs = sinceMs
  }

  get #path(): string {
    return `${this.#folder}/${NAME}`
  }
}
