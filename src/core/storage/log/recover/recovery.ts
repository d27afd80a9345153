// Recovers a log at startup: finds its segments, verifies the unsynced tail and truncates torn writes.
//
//           startOffset                recovery checkpoint                        end of the files
//   ─ deleted ─┼── synced, never truncated ──┼── tail: valid batches ──┼─ truncated ──┤
//                reads report corruption       rewritten and synced      counted, logged
//
// If the files end exactly at the checkpoint, no verification is needed. This holds after every clean shutdown and most
// others. After the checkpoint, the log ends at the first invalid or non-contiguous batch. The retained tail is
// rewritten and synced before use, because after a failed sync the page cache can hold bytes that never reached the
// device.
//
// Without a readable checkpoint, the synced range is unknown. The entire log is then verified, and an invalid batch
// that is followed by any intact batch counts as corruption: a false alarm can be investigated, but a wrong truncation
// cannot be undone.

import { DiskError, type DiskFile } from '../../../foundation/ports/index.ts'
import { appendedAtOf, baseOffsetOf, batchBytesOf, lastOffsetOf, leaderEpochOf } from '../../record/index.ts'
import { clearJournalLosses, JOURNAL_LOSSES_FILE, type JournalDataLoss, readJournalLosses } from '../../volume/index.ts'
import { CleanerCheckpoint } from '../compact/cleaner-checkpoint.ts'
import { finishInterruptedSwaps } from '../compact/segment-swap.ts'
import type { LogCorruption } from '../corruption.ts'
import { RecoveryCheckpoint, type RecoveryCheckpointFields } from '../recovery-checkpoint.ts'
import { LeaderEpochCache } from '../epochs.ts'
import {
  moveLogEndToNewSegment,
  emptyLogEndPosition,
  type LogEndPosition,
  buildCheckpointFields,
} from '../log-point.ts'
import type { LogContext } from '../log-context.ts'
import { SegmentSet } from '../segment-set.ts'
import { Segment, parseSegmentBaseOffset } from '../segment.ts'
import {
  countBatches,
  isBatchHeaderCorrupt,
  findNextValidBatch,
  type SegmentScanPosition,
  walkBatches,
  type BatchWalkResult,
} from '../batch-walk.ts'
import { TruncationMarkerFile } from './truncation-marker-file.ts'
import { finishTruncation } from './truncation.ts'
import { rebuildEpochs } from './epoch-rebuild.ts'

export interface RecoveredLogState {
  readonly folder: string
  readonly checkpoint: RecoveryCheckpoint
  readonly epochs: LeaderEpochCache
  readonly segments: SegmentSet
  readonly startOffset: number
  /** The end of the log. All data before it is synced. */
  readonly end: LogEndPosition
  readonly damages: LogCorruption[]
  readonly truncationFlag: TruncationMarkerFile
  /** True if the segment count differs from the checkpoint, so the log must be checked for gaps. */
  readonly hasSegmentCountMismatch: boolean
}

const COPY_BYTES = 1024 * 1024
const PROGRESS_BYTES = 256 * 1024 * 1024
const OFFSET_MAX = Number.MAX_SAFE_INTEGER

export async function recoverLog(folder: string, context: LogContext, mustExist: boolean): Promise<RecoveredLogState> {
  return new Recovery(folder, context).run(mustExist)
}

class Recovery {
  readonly #folder: string
  readonly #context: LogContext
  readonly #checkpoint: RecoveryCheckpoint
  readonly #epochs: LeaderEpochCache
  readonly #damages: LogCorruption[] = []
  #truncationFlag!: TruncationMarkerFile
  #segments = SegmentSet.empty
  #checkedBytes = 0

  constructor(folder: string, context: LogContext) {
    this.#folder = folder
    this.#context = context
    this.#checkpoint = new RecoveryCheckpoint(context.disk, context.codec, folder)
    this.#epochs = new LeaderEpochCache(context.disk, context.codec, folder)
  }

  async run(mustExist: boolean): Promise<RecoveredLogState> {
    const fields = this.#checkpoint.read()
    const names = this.#context.disk.list(this.#folder)
    this.#truncationFlag = new TruncationMarkerFile(this.#context.disk, this.#folder, names)
    this.#segments = await this.#findSegments(names)
    if (mustExist && fields === 'absent' && this.#segments.list.length === 0)
      throw new DiskError('not-found', `${this.#folder}: the log existed previously, but its files are missing`)
    const isUninitialized = fields === 'absent' || (fields !== 'bad' && this.#checkpoint.isFresh)
    if (isUninitialized && this.#segments.list.length === 0) return this.#create(fields === 'absent')
    if (fields === 'absent' || fields === 'bad') return this.#recoverWithoutCheckpoint(fields)
    const areEpochsGood = this.#epochs.load()
    const { disk, codec, commits } = this.#context
    if (this.#checkpoint.hasUnreadableSlot) {
      await commits.syncNow([this.#checkpoint.create(fields)], [])
      this.#checkpoint.publish()
      await commits.syncNow([], [this.#folder])
    }
    if (fields.state === 'unsettled') await commits.syncNow([this.#checkpoint.writeBothSlots(fields)], [])
    if (fields.state === 'truncating') {
      this.#segments = await finishTruncation(
        this.#segments,
        this.#checkpoint,
        fields,
        this.#epochs,
        this.#folder,
        commits,
      )
    }
    const storedLosses = names.includes(JOURNAL_LOSSES_FILE) ? readJournalLosses(this.#folder, disk, codec) : []
    const losses = storedLosses.filter(({ end }) => end !== null || fields.state !== 'closed')
    const recovered = await (losses.length > 0 || this.#isCheckpointSegmentTruncated(fields)
      ? this.#recoverAfterDataLoss(fields, losses)
      : this.#recoverFromCheckpoint(fields, areEpochsGood))
    if (names.includes(JOURNAL_LOSSES_FILE)) await clearJournalLosses(this.#folder, disk, commits)
    return recovered
  }

  /**
   * Returns true if the checkpoint's segment is missing or too short while later segments exist. Those segments must
   * not be treated as an unsynced tail.
   */
  #isCheckpointSegmentTruncated({
    startOffset,
    durableEnd,
    segmentBase,
    segmentBytes,
  }: RecoveryCheckpointFields): boolean {
    const bytes = this.#segments.list.find(({ base }) => base === segmentBase)?.bytes ?? 0
    return segmentBytes > bytes && durableEnd > startOffset && this.#segments.from(durableEnd).length > 0
  }

  async #findSegments(namesAtStart: string[]): Promise<SegmentSet> {
    const { disk, codec } = this.#context
    const segments: Segment[] = []
    let names = namesAtStart
    if (await finishInterruptedSwaps(this.#folder, names, this.#context)) names = disk.list(this.#folder)
    for (const name of names) {
      const base = parseSegmentBaseOffset(name)
      if (base === null) continue
      const file = disk.open(`${this.#folder}/${name}`, 'read')
      const segment = new Segment(disk, codec, this.#folder, base, file.size())
      file.close()
      // An empty file's directory entry may not be durable. The next write recreates the file and syncs the folder.
      if (segment.bytes === 0) segment.remove()
      else segments.push(segment)
    }
    return new SegmentSet(segments.sort((a, b) => a.base - b.base))
  }

  /**
   * Creates a new log. The checkpoint and every directory entry on its path are synced before any batch is written, so
   * that a missing checkpoint later indicates data loss. If the process is killed midway, the next startup finds a
   * fresh checkpoint and repeats these steps.
   */
  async #create(isFirst: boolean): Promise<RecoveredLogState> {
    const { disk, commits } = this.#context
    disk.createFolder(this.#folder)
    const fields = buildCheckpointFields(0, emptyLogEndPosition(0), 0)
    await commits.syncNow([isFirst ? this.#checkpoint.create(fields) : this.#checkpoint.reinitialize(fields)], [])
    if (isFirst) this.#checkpoint.publish()
    const folders = [this.#folder]
    for (let path = this.#folder; path.length > 0;) {
      path = path.slice(0, Math.max(path.lastIndexOf('/'), 0))
      folders.push(path)
    }
    await commits.syncNow([], folders)
    this.#checkpoint.write(fields)
    // A crash may have interrupted an earlier attempt to create this log. Discard any epochs that it left behind.
    if (!this.#epochs.load() || this.#epochs.count > 0) this.#epochs.clear()
    return this.#recovered(0, emptyLogEndPosition(0), false)
  }

  async #recoverFromCheckpoint(fields: RecoveryCheckpointFields, areEpochsGood: boolean): Promise<RecoveredLogState> {
    this.#dropBelow(fields.startOffset)
    this.#epochs.truncateFrom(fields.durableEnd)
    // Rebuild the leader epoch cache only if it disagrees with the checkpoint. A torn entry for an epoch that starts
    // after the checkpoint needs no rebuild, because the entry is restored when the log tail is recovered.
    if (this.#epochs.latest !== fields.latestEpoch) {
      this.#context.events.warn('log-epochs-rebuilt', { folder: this.#folder, wasWhole: areEpochsGood })
      await rebuildEpochs(this.#epochs, this.#segments, fields, this.#context.codec)
      // If the log is empty, the rebuild finds no batch with the latest epoch in the checkpoint. Add that epoch
      // explicitly, because it is still the epoch of the last record before the log start offset.
      if (this.#epochs.latest < fields.latestEpoch)
        this.#epochs.note(fields.latestEpoch, Math.max(fields.durableEnd - 1, 0))
    }
    const point: LogEndPosition = {
      end: fields.durableEnd,
      segmentBase: fields.segmentBase,
      segmentBytes: fields.segmentBytes,
      appendedAtMax: fields.appendedAtMax,
      epoch: fields.latestEpoch,
    }
    const { list } = this.#segments
    const first = list[0]
    const checkpointSegment = list.find((segment) => segment.base === fields.segmentBase)
    const isEmpty = fields.durableEnd === fields.startOffset
    if (!isEmpty && (first === undefined || first.base > fields.startOffset)) {
      const next = first === undefined ? fields.durableEnd : Math.min(first.base, fields.durableEnd)
      this.#reportCorruption(fields.startOffset, next, this.#folder, 'the first segments are missing')
    }
    const isLostEnd = fields.segmentBytes > (checkpointSegment?.bytes ?? 0) && !isEmpty
    if (isLostEnd) await this.#noteLostEnd(fields, checkpointSegment)
    const isCountWrong = this.#segments.countWithin(fields.startOffset, fields.durableEnd) !== fields.segmentCount
    if (this.#damages.length === 0 && (list.length === 0 || endsAt(list.at(-1)!, point))) {
      if (fields.state !== 'closed') await this.#syncEnd(fields)
      return this.#recovered(fields.startOffset, point, isCountWrong)
    }
    const tail = list.filter((s) => s.base >= fields.durableEnd || (!isLostEnd && s === checkpointSegment))
    await this.#recoverTail(point, tail, fields.durableEnd)
    this.#checkpoint.write(
      buildCheckpointFields(fields.startOffset, point, this.#segments.countWithin(fields.startOffset, point.end)),
    )
    return this.#recovered(fields.startOffset, point, isCountWrong)
  }

  /**
   * Makes the end of the log durable. The previous process may have truncated the last segment without syncing it, so
   * the truncation is repeated and synced. The checkpoint is synced too. A later recovery then reports invalid bytes
   * before the checkpoint as corruption instead of truncating them.
   */
  async #syncEnd(fields: RecoveryCheckpointFields): Promise<void> {
    const { last } = this.#segments
    last?.file().truncate(last.bytes)
    const files = last === null ? [] : [last.file()]
    if (fields.durableEnd > fields.startOffset) files.push(this.#checkpoint.writeBothSlots(fields))
    await this.#context.commits.syncNow(files, [this.#folder])
  }

  /**
   * Deletes segments that are entirely below the start offset. They still exist because an earlier deletion was not
   * durable or never ran.
   */
  #dropBelow(startOffset: number): void {
    const removed = new Set(this.#segments.below(startOffset, OFFSET_MAX))
    for (const segment of removed) segment.remove()
    this.#segments = this.#segments.without(removed)
  }

  async #noteLostEnd(fields: RecoveryCheckpointFields, segment: Segment | undefined): Promise<void> {
    const durable = this.#segments.list.filter((s) => s.base < fields.durableEnd)
    const last = segment ?? durable.at(-1)
    let offset = fields.startOffset
    if (last !== undefined) {
      const track = { position: 0, offset: last.base, epoch: 0 }
      offset = (await walkBatches(last.file(), track, last.bytes, this.#context.codec, () => {})).offset
    }
    const path = segment?.path ?? this.#folder
    this.#reportCorruption(
      offset,
      fields.durableEnd,
      path,
      segment === undefined ? 'the segment file is missing' : 'the file is too short',
    )
  }

  /**
   * Verifies the `tail` segments from `point` and truncates after the last valid batch. Advances `point` to the new
   * end.
   */
  async #recoverTail(point: LogEndPosition, tail: readonly Segment[], durableEnd: number): Promise<void> {
    const retained: { segment: Segment; from: number }[] = []
    const removed: Segment[] = []
    let truncation: { segment: Segment; end: BatchWalkResult } | null = null
    let track: SegmentScanPosition = { position: 0, offset: point.end, epoch: Math.max(point.epoch, 0) }
    for (const segment of tail) {
      const isCheckpointSegment = segment.base === point.segmentBase && segment.base < durableEnd
      if (truncation !== null || (!isCheckpointSegment && segment.base !== track.offset)) {
        truncation ??= { segment, end: { ...track, position: 0, fault: null } }
        removed.push(segment)
        continue
      }
      const from = isCheckpointSegment ? point.segmentBytes : 0
      const end = await this.#walk(segment, { ...track, position: from }, point)
      if (end.position > from) retained.push({ segment, from })
      track = end
      if (end.fault === null) continue
      truncation = { segment, end }
      if (end.position === 0) removed.push(segment)
    }
    if (truncation !== null) await this.#truncateTail(truncation.segment, truncation.end, removed, point)
    const files = await this.#rewrite(retained)
    if (truncation !== null && !removed.includes(truncation.segment) && !files.includes(truncation.segment.file()))
      files.push(truncation.segment.file())
    files.push(this.#epochs.writeUnlessDiskFull())
    await this.#context.commits.syncNow(files, [this.#folder])
    if (retained.length === 0) return
    this.#context.events.info('log-tail-kept', {
      folder: this.#folder,
      fromOffset: durableEnd,
      endOffset: point.end,
    })
  }

  async #walk(segment: Segment, track: SegmentScanPosition, point: LogEndPosition): Promise<BatchWalkResult> {
    const { codec, events } = this.#context
    await segment.index.load(segment.bytes)
    segment.index.truncateTo(track.position)
    return walkBatches(segment.file(), track, segment.bytes, codec, (bytes, at, position) => {
      const offset = baseOffsetOf(bytes, at)
      const epoch = leaderEpochOf(bytes, at)
      const batchEnd = position + batchBytesOf(bytes, at)
      this.#epochs.note(epoch, offset)
      segment.index.note(offset, position, appendedAtOf(bytes, at))
      point.end = lastOffsetOf(bytes, at) + 1
      point.segmentBase = segment.base
      point.segmentBytes = batchEnd
      point.appendedAtMax = Math.max(point.appendedAtMax, appendedAtOf(bytes, at))
      point.epoch = epoch
      const before = Math.floor(this.#checkedBytes / PROGRESS_BYTES)
      this.#checkedBytes += batchBytesOf(bytes, at)
      if (Math.floor(this.#checkedBytes / PROGRESS_BYTES) > before) {
        events.info('log-check-progress', { folder: this.#folder, checkedBytes: this.#checkedBytes })
      }
    })
  }

  async #truncateTail(
    segment: Segment,
    end: BatchWalkResult,
    removed: readonly Segment[],
    point: LogEndPosition,
  ): Promise<void> {
    const { codec, events, commits } = this.#context
    let droppedBatches = await countBatches(segment, end, segment.bytes, codec)
    for (const other of removed) {
      if (other !== segment) droppedBatches += await countBatches(other, { ...end, position: 0 }, other.bytes, codec)
    }
    const droppedBytes = segment.bytes - end.position
    // A torn write usually leaves a batch shorter than its declared length. A full-length batch with a bad checksum may
    // instead have been synced and corrupted later.
    const hasFullLength = end.fault?.kind === 'stamp' || end.fault?.kind === 'body'
    if (
      droppedBatches > 0 ||
      hasFullLength ||
      (await isBatchHeaderCorrupt(segment.file(), end.position, segment.bytes))
    )
      await this.#truncationFlag.write(commits)
    events.warn('log-tail-cut', {
      folder: this.#folder,
      endOffset: end.offset,
      droppedBatches,
      droppedBytes,
      why: end.fault?.detail ?? 'an earlier segment is incomplete',
    })
    for (const other of removed) other.remove()
    this.#segments = this.#segments.without(new Set(removed))
    if (removed.includes(segment)) return
    segment.file().truncate(end.position)
    segment.bytes = end.position
    moveLogEndToNewSegment(point, point.end)
  }

  /** Rewrites the bytes in place, which marks their pages dirty so that the next sync writes them to the device. */
  async #rewrite(retained: readonly { segment: Segment; from: number }[]): Promise<DiskFile[]> {
    const files: DiskFile[] = []
    const bytes = new Uint8Array(
      Math.min(COPY_BYTES, Math.max(0, ...retained.map(({ segment, from }) => segment.bytes - from))),
    )
    for (const { segment, from } of retained) {
      const file = segment.file()
      files.push(file)
      for (let position = from; position < segment.bytes; position += bytes.length) {
        const count = await file.readCold(bytes.subarray(0, Math.min(bytes.length, segment.bytes - position)), position)
        file.write(bytes.subarray(0, count), position)
      }
    }
    return files
  }

  async #recoverWithoutCheckpoint(why: 'absent' | 'bad'): Promise<RecoveredLogState> {
    const { events } = this.#context
    events.error('log-mark-lost', { folder: this.#folder, why })
    await new CleanerCheckpoint(this.#context, this.#folder).forget(this.#context.commits)
    this.#epochs.load()
    const lastStart = this.#epochs.entries().at(-1)?.startOffset ?? 0
    const { list } = this.#segments
    if (list.length === 0) {
      // The log end offset is unknown, so an append could reuse an offset.
      this.#reportCorruption(lastStart, lastStart, this.#folder, 'the recovery checkpoint and all segments are missing')
      return this.#recovered(lastStart, emptyLogEndPosition(lastStart), false)
    }
    const point = emptyLogEndPosition(list[0].base)
    await this.#checkAll(point, true)
    return this.#finishFullCheck(list[0].base, point)
  }

  /**
   * Recovers a log that has lost synced bytes. Nothing is truncated: every unreadable range counts as corruption, even
   * at the end of the log. The durable end moves past that range, so that its offsets are not reused and later
   * recoveries detect the corruption too.
   */
  async #recoverAfterDataLoss(
    fields: RecoveryCheckpointFields,
    losses: readonly JournalDataLoss[],
  ): Promise<RecoveredLogState> {
    this.#dropBelow(fields.startOffset)
    const { list } = this.#segments
    const { startOffset } = fields
    const point = emptyLogEndPosition(startOffset)
    if (list.length > 0) {
      point.end = Math.max(list[0].base, 0)
      if (point.end > startOffset)
        this.#reportCorruption(startOffset, point.end, this.#folder, 'the first segments are missing')
      await this.#checkAll(point, false)
    }
    const { end } = point
    const last = this.#segments.last
    const isShort = losses.some((loss) => loss.end === null || loss.end > this.#bytesAt(loss.path))
    if (isShort || end < fields.durableEnd) {
      const path = last?.path ?? this.#folder
      point.end = Math.max(end + 1, fields.durableEnd)
      this.#reportCorruption(end, point.end, path, 'the write-ahead journal lost writes to this log')
      point.segmentBase = last?.base ?? end
      // Store a segment size in the checkpoint that is one byte larger than the file. Every later recovery then finds
      // the file too short and detects that the end of the log is missing.
      point.segmentBytes = (last?.bytes ?? 0) + 1
    }
    return this.#finishFullCheck(startOffset, point)
  }

  #bytesAt(path: string): number {
    return this.#segments.list.find((segment) => segment.path === path)?.bytes ?? 0
  }

  /**
   * Completes a full verification that ended at `point`: rewrites and syncs all segments, then writes a new checkpoint.
   */
  async #finishFullCheck(startOffset: number, point: LogEndPosition): Promise<RecoveredLogState> {
    const files = await this.#rewrite(this.#segments.list.map((segment) => ({ segment, from: 0 })))
    files.push(this.#epochs.writeUnlessDiskFull())
    await this.#context.commits.syncNow(files, [this.#folder])
    const fields = buildCheckpointFields(startOffset, point, this.#segments.countWithin(startOffset, point.end))
    await this.#context.commits.syncNow([this.#checkpoint.writeBothSlots(fields)], [this.#folder])
    return this.#recovered(startOffset, point, false)
  }

  /**
   * Verifies all segments. Invalid bytes count as corruption if an intact batch follows them. Invalid bytes at the end
   * of the log are truncated if `mayTruncate` is set.
   */
  async #checkAll(point: LogEndPosition, mayTruncate: boolean): Promise<void> {
    this.#epochs.clear()
    const { codec } = this.#context
    const { list } = this.#segments
    for (let i = 0; i < list.length; i++) {
      const segment = list[i]
      if (segment.base !== point.end)
        this.#reportCorruption(point.end, segment.base, segment.path, 'an earlier segment is missing or truncated')
      let track: SegmentScanPosition = { position: 0, offset: segment.base, epoch: Math.max(point.epoch, 0) }
      for (;;) {
        const end = await this.#walk(segment, track, point)
        if (end.fault === null) break
        const nextInFile = await findNextValidBatch(
          segment.file(),
          end,
          segment.bytes,
          list[i + 1]?.base ?? OFFSET_MAX,
          codec,
        )
        const nextReadable = nextInFile === null ? await this.#firstReadable(list, i + 1) : null
        if (nextInFile === null && nextReadable === null) {
          if (mayTruncate) return this.#truncateTail(segment, end, list.slice(end.position === 0 ? i : i + 1), point)
          point.end = end.offset + 1
          this.#reportCorruption(end.offset, point.end, segment.path, end.fault.detail)
          return moveLogEndToNewSegment(point, point.end)
        }
        const nextOffset = nextInFile?.offset ?? nextReadable!
        this.#reportCorruption(end.offset, nextOffset, segment.path, end.fault.detail)
        point.end = nextOffset
        if (nextInFile === null) break
        track = nextInFile
      }
    }
  }

  /**
   * Finds the first segment at or after `index` that contains an intact batch. Returns its base offset, or null if
   * there is none.
   */
  async #firstReadable(list: readonly Segment[], index: number): Promise<number | null> {
    for (const segment of list.slice(index)) {
      const track = { position: 0, offset: segment.base, epoch: 0 }
      const end = await walkBatches(segment.file(), track, segment.bytes, this.#context.codec, () => {})
      if (end.position > 0) return segment.base
      const next = await findNextValidBatch(segment.file(), end, segment.bytes, OFFSET_MAX, this.#context.codec)
      if (next !== null) return segment.base
    }
    return null
  }

  #reportCorruption(offset: number, nextReadableOffset: number, path: string, detail: string): void {
    this.#damages.push({ offset, nextReadableOffset, path, detail })
    this.#context.events.error('log-damaged', { path, offset, nextReadableOffset, detail })
  }

  #recovered(startOffset: number, end: LogEndPosition, isCountWrong: boolean): RecoveredLogState {
    const { list } = this.#segments
    // Close the files, because a broker may have thousands of idle logs.
    for (const segment of list) segment.closeFile()
    this.#checkpoint.closeFile()
    this.#epochs.closeFile()
    return {
      folder: this.#folder,
      checkpoint: this.#checkpoint,
      epochs: this.#epochs,
      segments: this.#segments,
      startOffset,
      end,
      damages: this.#damages,
      truncationFlag: this.#truncationFlag,
      hasSegmentCountMismatch: isCountWrong,
    }
  }
}

function endsAt(last: Segment, point: LogEndPosition): boolean {
  if (point.segmentBytes === 0) return last.base < point.end
  return last.base === point.segmentBase && last.bytes === point.segmentBytes
}
