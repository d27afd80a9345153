// Monitors free disk space against three watermarks. Below `soft`, retention runs sooner. Below `hard`, produce
// requests are rejected, while reads and deletions continue. Below `critical`, the broker should also reject data that
// other brokers have already accepted. To prevent flapping, a level ends only when the free space exceeds its watermark
// by a margin.

import type { Disk, EventLogger } from '../../foundation/ports/index.ts'

export interface DiskWatermarkSetting {
  readonly bytes: number
  /** The watermark as a percentage of the volume. The smaller of `bytes` and `percent` applies. */
  readonly percent: number
}

export interface DiskSpaceSettings {
  readonly soft: DiskWatermarkSetting
  readonly hard: DiskWatermarkSetting
  readonly critical: DiskWatermarkSetting
  /**
   * Minimum value in bytes of every free-space watermark. It does not apply to a small volume. Set it to the size of
   * two segments, because segment rolling and compaction need that much space.
   */
  readonly floorBytes: number
}

export type DiskPressureLevel = 'ok' | 'soft' | 'hard' | 'critical'

const MIB = 1024 * 1024
export const DISK_SPACE_DEFAULTS: DiskSpaceSettings = {
  soft: { bytes: 2048 * MIB, percent: 10 },
  hard: { bytes: 1024 * MIB, percent: 5 },
  critical: { bytes: 256 * MIB, percent: 2 },
  floorBytes: 0,
}

const LEVELS = ['critical', 'hard', 'soft'] as const
const HYSTERESIS_PERCENT = 2
const FLOOR_PERCENT_MAX = 5
/** Inodes are scarce below the smaller of these two. */
const INODES_LOW = { count: 10_000, percent: 10 }
/** After a write has failed for lack of inodes, writes resume once this many are free. */
const INODES_MIN = 16

export class DiskSpaceMonitor {
  readonly #disk: Disk
  readonly #events: EventLogger
  #settings: DiskSpaceSettings
  #freeBytes = Number.POSITIVE_INFINITY
  #totalBytes = 0
  #level: DiskPressureLevel = 'ok'
  #inodes: { readonly free: number; readonly total: number } | undefined
  #isOutOfInodes = false

  constructor(disk: Disk, events: EventLogger, settings: DiskSpaceSettings = DISK_SPACE_DEFAULTS) {
    this.#disk = disk
    this.#events = events
    this.#settings = settings
  }

  get level(): DiskPressureLevel {
    return this.#level
  }

  /** True if free space is so low that produce requests are rejected. */
  get isLow(): boolean {
    return this.#level === 'hard' || this.#level === 'critical'
  }

  get isSoftLow(): boolean {
    return this.#level !== 'ok'
  }

  get freeBytes(): number {
    return this.#freeBytes
  }

  get totalBytes(): number {
    return this.#totalBytes
  }

  /** The volume's inodes if few are free, and otherwise null. */
  get scarceInodes(): { readonly free: number; readonly total: number } | null {
    const inodes = this.#inodes
    if (inodes === undefined) return null
    const isScarce = inodes.free < Math.min(INODES_LOW.count, (inodes.total * INODES_LOW.percent) / 100)
    return isScarce || this.#isOutOfInodes ? inodes : null
  }

  /** Whether a lack of inodes has stopped writes. Some file systems report wrong counts, so a write must have failed. */
  get isOutOfInodes(): boolean {
    return this.#isOutOfInodes
  }

  /** The space that optional work, such as moving a replica, may use before the disk counts as low. */
  get spareBytes(): number {
    return this.isLow ? 0 : Math.max(this.#freeBytes - this.#watermark('soft'), 0)
  }

  /** The free space below which produce requests are rejected. */
  get freeBytesMin(): number {
    return this.#watermark('hard')
  }

  /** The amount of free space, in bytes, at which the broker starts to accept produce requests again. */
  get resumeAtFreeBytes(): number {
    return this.#exitWatermark('hard')
  }

  configure(settings: DiskSpaceSettings): void {
    this.#settings = settings
    this.refresh()
  }

  refresh(): void {
    const { freeBytes, totalBytes, inodes } = this.#disk.space()
    this.#inodes = inodes
    this.#isOutOfInodes &&= this.#lacksInodes
    this.#freeBytes = freeBytes
    this.#totalBytes = totalBytes
    this.#enter(this.#computeLevel())
  }

  /**
   * Subtracts written bytes from the free space estimate. Queries the volume immediately if the estimate falls below
   * the `hard` watermark, because a small volume could fill up before the next refresh.
   */
  noteWritten(bytes: number): void {
    this.#freeBytes = Math.max(0, this.#freeBytes - bytes)
    if (this.#freeBytes < this.freeBytesMin && !this.isLow) this.refresh()
  }

  /**
   * Records an out-of-space error. Space counts as low until the next refresh, even if the volume reports free bytes.
   */
  noteNoSpace(): void {
    this.refresh()
    this.#isOutOfInodes = this.#lacksInodes
    if (!this.isLow) this.#enter('hard')
  }

  get #lacksInodes(): boolean {
    return (this.#inodes?.free ?? Infinity) < INODES_MIN
  }

  #computeLevel(): DiskPressureLevel {
    for (const level of LEVELS) {
      if (level === 'hard' && this.#isOutOfInodes) return level
      const isInside = LEVELS.indexOf(level) >= (this.#level === 'ok' ? LEVELS.length : LEVELS.indexOf(this.#level))
      if (this.#freeBytes < (isInside ? this.#exitWatermark(level) : this.#watermark(level))) return level
    }
    return 'ok'
  }

  #exitWatermark(level: Exclude<DiskPressureLevel, 'ok'>): number {
    const mark = this.#watermark(level)
    return mark + Math.min(mark, (this.#totalBytes * HYSTERESIS_PERCENT) / 100)
  }

  #watermark(level: Exclude<DiskPressureLevel, 'ok'>): number {
    const { bytes, percent } = this.#settings[level]
    const floor = Math.min(this.#settings.floorBytes, (this.#totalBytes * FLOOR_PERCENT_MAX) / 100)
    return Math.ceil(Math.max(Math.min(bytes, (this.#totalBytes * percent) / 100), floor))
  }

  #enter(level: DiskPressureLevel): void {
    if (level === this.#level) return
    const fields = { from: this.#level, to: level, freeBytes: this.#freeBytes, totalBytes: this.#totalBytes }
    this.#level = level
    if (level === 'ok') this.#events.info('disk-space-back', fields)
    else this.#events.warn('disk-space', fields)
  }
}
