// Writes batches to segment files in order. It coalesces small batches, rolls segments by size and age, and tracks the
// files that the next sync must cover. It owns the log's segment list; `active` is the segment being appended to.

import { assert, totalByteLength } from '../../../foundation/base/index.ts'
import type { Codec, Disk } from '../../../foundation/ports/index.ts'
import { appendedAtOf, baseOffsetOf, lastOffsetOf, leaderEpochOf } from '../../record/index.ts'
import type { DiskSpaceMonitor, GroupCommitRound } from '../../volume/index.ts'
import type { LeaderEpochCache } from '../epochs.ts'
import type { LogConfig } from '../log-config.ts'
import type { LogContext } from '../log-context.ts'
import { moveLogEndToNewSegment, copyLogEndPosition, type LogEndPosition } from '../log-point.ts'
import type { LogReader } from '../read/log-reader.ts'
import type { SegmentSet } from '../segment-set.ts'
import { Segment } from '../segment.ts'
import type { RecentWritesCache } from '../recent-writes.ts'

/** Batches of at least this size are written directly. Smaller ones are first copied into one buffer. */
const DIRECT_BYTES = 24 * 1024
/** Maximum number of buffers in one vectored write. Operating systems allow 1024. */
const PARTS_MAX = 64
/** Maximum size of a segment, because the sparse index stores 32-bit positions. */
const SEGMENT_BYTES_MAX = 0xffff_ffff

export class SegmentWriter {
  /** The log position after the last batch that was written to a file. */
  readonly written: LogEndPosition
  readonly #folder: string
  readonly #disk: Disk
  readonly #codec: Codec
  readonly #recent: RecentWritesCache | null
  readonly #directBytesMin: number
  readonly #space: DiskSpaceMonitor | null
  readonly #epochs: LeaderEpochCache
  readonly #reader: LogReader
  readonly #onRoll: () => void
  #segments: SegmentSet
  /** The active segment. If null, the next write creates one. */
  #active: Segment | null
  /** Segments that have writes not yet included in a sync round. */
  readonly #unsynced = new Set<Segment>()
  #isFolderUnsynced = false
  #isEpochsUnsynced = false
  /** Number of bytes that were added to the recent-writes cache since the last read of this log. */
  #unreadBytes = 0

  constructor(
    folder: string,
    { disk, codec, recent, space, directBytesMin = DIRECT_BYTES }: LogContext,
    { segments, epochs, end }: { segments: SegmentSet; epochs: LeaderEpochCache; end: LogEndPosition },
    reader: LogReader,
    onRoll: () => void,
  ) {
    this.#folder = folder
    this.#disk = disk
    this.#codec = codec
    this.#recent = recent ?? null
    this.#directBytesMin = directBytesMin
    this.#space = space ?? null
    this.#epochs = epochs
    this.#reader = reader
    this.#onRoll = onRoll
    this.#segments = segments
    this.#active = segments.last?.base === end.segmentBase ? segments.last : null
    this.written = { ...end }
  }

  get segments(): SegmentSet {
    return this.#segments
  }

  get active(): Segment | null {
    return this.#active
  }

  /** True if every write has been included in a sync round. */
  get isClean(): boolean {
    return this.#unsynced.size === 0 && !this.#isFolderUnsynced && !this.#isEpochsUnsynced
  }

  /** Whether `addUnsynced` would add a file or folder that the disk must sync separately. */
  get needsOwnSync(): boolean {
    if (this.#isFolderUnsynced || this.#isEpochsUnsynced) return true
    for (const segment of this.#unsynced) if (segment.file().needsOwnSync === true) return true
    return false
  }

  /** Estimates, without reading the disk, whether writing `batch` would create or open a file. */
  opensFiles(batch: Uint8Array, { segmentBytes, segmentMs }: LogConfig): boolean {
    const segment = this.#active
    if (segment === null || this.#epochs.isDirty || segment.bytes + batch.length > segmentBytes) return true
    const startedAt = Number.isNaN(segment.firstAppendedAt) ? segment.lastAppendedAt : segment.firstAppendedAt
    return Number.isNaN(startedAt) || (segmentMs >= 0 && appendedAtOf(batch, 0) - startedAt >= segmentMs)
  }

  get hasUnsyncedSealed(): boolean {
    for (const segment of this.#unsynced) if (segment !== this.#active) return true
    return false
  }

  /**
   * Writes `batches`. If the disk is full, throws `DiskError('no-space')` after writing some or none of them, and the
   * caller must call `truncatePartialBatch`.
   */
  write(batches: readonly Uint8Array[], gather: Uint8Array, config: LogConfig): void {
    // Write new leader epoch entries now, so that an epoch becomes durable no later than its first batch.
    if (this.#epochs.isDirty) {
      this.#epochs.write()
      this.#isEpochsUnsynced = true
    }
    // A freed buffer reads as empty.
    for (const batch of batches) assert(batch.length > 0, 'a batch was freed before it was written')
    let bufferedBytes = 0
    for (let i = 0; i < batches.length; i++) {
      const batch = batches[i]
      const isDirect = batch.length >= this.#directBytesMin
      const isFull = !this.#fits(batch, bufferedBytes, config)
      if (bufferedBytes > 0 && (isFull || isDirect || bufferedBytes + batch.length > gather.length)) {
        this.#writeParts([gather.subarray(0, bufferedBytes)], batches[i - 1], false)
        bufferedBytes = 0
      }
      if (isFull) this.#roll(baseOffsetOf(batch, 0))
      this.#indexBatch(batch, bufferedBytes)
      if (isDirect) {
        i = this.#writeDirect(batches, i, config)
      } else {
        gather.set(batch, bufferedBytes)
        bufferedBytes += batch.length
      }
    }
    if (bufferedBytes > 0) this.#writeParts([gather.subarray(0, bufferedBytes)], batches.at(-1)!, false)
  }

  /**
   * Writes `batches[first]` without copying it. That batch must already be indexed. The write also includes each
   * following batch that is large or is adjacent to its predecessor in memory. Batches are adjacent, for example, in a
   * fetch response from the leader. Returns the index of the last batch written.
   */
  #writeDirect(batches: readonly Uint8Array[], first: number, config: LogConfig): number {
    const parts = [batches[first]]
    let last = first
    let bytes = batches[first].length
    for (; last + 1 < batches.length && parts.length < PARTS_MAX; last++) {
      const next = batches[last + 1]
      const { buffer, byteOffset, length } = parts.at(-1)!
      const isAdjacent = next.buffer === buffer && next.byteOffset === byteOffset + length
      if ((!isAdjacent && next.length < this.#directBytesMin) || !this.#fits(next, bytes, config)) break
      this.#indexBatch(next, bytes)
      bytes += next.length
      if (isAdjacent) parts[parts.length - 1] = new Uint8Array(buffer, byteOffset, length + next.length)
      else parts.push(next)
    }
    this.#writeParts(parts, batches[last], true)
    return last
  }

  /** Adds `batch` to the index. `bufferedBytes` is the number of unwritten bytes that precede it. */
  #indexBatch(batch: Uint8Array, bufferedBytes: number): void {
    const segment = this.#active!
    segment.index.note(baseOffsetOf(batch, 0), segment.bytes + bufferedBytes, appendedAtOf(batch, 0))
  }

  /** Records that the log has a reader, so that subsequent writes are cached. */
  noteRead(): void {
    this.#unreadBytes = 0
  }

  /**
   * Removes a partially written batch from the active segment. The truncation becomes durable in the next sync round.
   */
  truncatePartialBatch(): void {
    const active = this.#active
    if (active === null) return
    this.#active = null
    if (active.bytes === 0) {
      this.forget([active])
      active.remove()
      this.#isFolderUnsynced = true
      return
    }
    active.file().truncate(active.bytes)
    active.index.truncateTo(active.bytes)
    active.index.persist()
    this.#unsynced.add(active)
    moveLogEndToNewSegment(this.written, this.written.end)
  }

  seal(): void {
    if (this.#active === null) return
    this.#active.index.persist()
    this.#active = null
    this.#onRoll()
  }

  /** Also seals a segment whose age is unreadable, because nothing repairs a first batch that has been deleted. */
  sealAged(now: number, config: LogConfig): void {
    const segment = this.#active
    if (segment === null || segment.bytes === 0 || config.segmentMs < 0) return
    if (Number.isNaN(this.#reader.firstAppendedAt(segment)) || this.#isAged(segment, now, config)) this.seal()
  }

  /** Adds all unsynced files and folders to `round`. */
  addUnsynced(round: GroupCommitRound): void {
    for (const segment of this.#unsynced) round.files.push(segment.file())
    if (this.#isEpochsUnsynced) round.files.push(this.#epochs.file())
    if (this.#isFolderUnsynced) round.folders.add(this.#folder)
    this.#unsynced.clear()
    this.#isEpochsUnsynced = false
    this.#isFolderUnsynced = false
  }

  /** Drops segments from the log. With `flush: 'os'` they may be unsynced, but they no longer need a sync. */
  forget(removed: readonly Segment[]): void {
    this.#segments = this.#segments.without(new Set(removed))
    for (const segment of removed) this.#unsynced.delete(segment)
  }

  /** Replaces the segments in `group` with `fresh`, which must already be synced. */
  replace(group: readonly Segment[], fresh: Segment): void {
    this.#segments = this.#segments.replaced(group, fresh)
    for (const segment of group) this.#unsynced.delete(segment)
  }

  /** Resets the writer after a truncation. The next batch starts a new segment. */
  restart(segments: SegmentSet, point: LogEndPosition): void {
    this.#segments = segments
    this.#active = null
    copyLogEndPosition(this.written, point)
  }

  /** Releases the resources of segments that have not been used recently. */
  releaseIdle(isBusy: boolean): void {
    for (const segment of this.#segments.list) segment.releaseIfIdle(isBusy || this.#unsynced.has(segment))
  }

  #fits(batch: Uint8Array, bufferedBytes: number, config: LogConfig): boolean {
    const segment = this.#active
    if (segment === null) return false
    const bytes = segment.bytes + bufferedBytes
    if (bytes === 0) return true
    if (bytes + batch.length > Math.min(config.segmentBytes, SEGMENT_BYTES_MAX)) return false
    return !this.#isAged(segment, appendedAtOf(batch, 0), config)
  }

  #isAged(segment: Segment, now: number, { segmentMs }: LogConfig): boolean {
    return segmentMs >= 0 && segment.bytes > 0 && now - this.#reader.firstAppendedAt(segment) >= segmentMs
  }

  /**
   * Writes `parts`, which contain only complete batches and end with `last`. `isOwned` means that their memory will not
   * be reused.
   */
  #writeParts(parts: readonly Uint8Array[], last: Uint8Array, isOwned: boolean): void {
    const segment = this.#active!
    const bytes = totalByteLength(parts)
    segment.file().writeParts(parts, segment.bytes)
    this.#space?.noteWritten(bytes)
    this.#cacheRecent(segment, parts, isOwned)
    this.#unsynced.add(segment)
    segment.warm(segment.bytes, segment.bytes + bytes)
    segment.bytes += bytes
    segment.lastAppendedAt = appendedAtOf(last, 0)
    if (segment.index.isBlockFull) segment.index.persist()
    const { written } = this
    written.end = lastOffsetOf(last, 0) + 1
    written.segmentBase = segment.base
    written.segmentBytes = segment.bytes
    written.appendedAtMax = Math.max(written.appendedAtMax, segment.lastAppendedAt)
    written.epoch = leaderEpochOf(last, 0)
  }

  /**
   * Adds written batches to the recent-writes cache. Caching stops if the log has written more than the cache's
   * capacity since the last read, and resumes at the next read. Caching unread data would only evict the entries of
   * other logs and make garbage collection more expensive.
   */
  #cacheRecent(segment: Segment, parts: readonly Uint8Array[], isOwned: boolean): void {
    const recent = this.#recent
    if (recent === null) return
    if (this.#unreadBytes > recent.limitBytes) return segment.clearCache()
    let position = segment.bytes
    for (const part of parts) {
      segment.cacheWrite(recent, part, position, isOwned)
      position += part.length
    }
    this.#unreadBytes += position - segment.bytes
  }

  #roll(base: number): void {
    this.seal()
    const segment = new Segment(this.#disk, this.#codec, this.#folder, base, 0)
    segment.create()
    // The directory entry must be durable before any batch in the segment is acknowledged.
    this.#isFolderUnsynced = true
    this.#segments = this.#segments.with(segment)
    this.#active = segment
  }
}
