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

import { DiskError, type DiskFile } from '../../ports/index.ts'
import { appendedAtOf, baseOffsetOf, batchBytesOf, lastOffsetOf, leaderEpochOf } from '../../record/index.ts'
import { forgetLosses, type Loss, lossesIn } from '../../volume/index.ts'
import { CompactionMark } from '../compact/compaction-mark.ts'
import { finishSwaps } from '../compact/segment-swap.ts'
import type { Damage } from '../damage.ts'
import { DurableMark, type MarkFields } from '../durable-mark.ts'
import { Epochs } from '../epochs.ts'
import { beginAnew, emptyPoint, type LogPoint, marked } from '../log-point.ts'
import type { LogContext } from '../log-context.ts'
import { SegmentSet } from '../segment-set.ts'
import { Segment, segmentBaseOf } from '../segment.ts'
import { countBatches, isHeaderBad, nextBatch, type Track, walkBatches, type WalkEnd } from '../batch-walk.ts'
import { CutNote } from './cut-note.ts'
import { finishTruncation } from './truncation.ts'
import { rebuildEpochs } from './epoch-rebuild.ts'

export interface Recovered {
  readonly folder: string
  readonly mark: DurableMark
  readonly epochs: Epochs
  readonly segments: SegmentSet
  readonly startOffset: number
  /** The end of the log. All data before it is synced. */
  readonly end: LogPoint
  readonly damages: Damage[]
  readonly cutNote: CutNote
  /** True if the segment count differs from the checkpoint, so the log must be checked for gaps. */
  readonly isCountWrong: boolean
}

const COPY_BYTES = 1024 * 1024
const PROGRESS_BYTES = 256 * 1024 * 1024
const END_OF_TIME = Number.MAX_SAFE_INTEGER

export async function recover(folder: string, context: LogContext, mustExist: boolean): Promise<Recovered> {
  return new Recovery(folder, context).run(mustExist)
}

class Recovery {
  readonly #folder: string
  readonly #context: LogContext
  readonly #mark: DurableMark
  readonly #epochs: Epochs
  readonly #damages: Damage[] = []
  readonly #cutNote: CutNote
  #segments = SegmentSet.empty
  #checkedBytes = 0

  constructor(folder: string, context: LogContext) {
    this.#folder = folder
    this.#context = context
    this.#mark = new DurableMark(context.disk, context.codec, folder)
    this.#epochs = new Epochs(context.disk, context.codec, folder)
    this.#cutNote = new CutNote(context.disk, folder)
  }

  async run(mustExist: boolean): Promise<Recovered> {
    const fields = this.#mark.read()
    this.#segments = await this.#findSegments()
    if (mustExist && fields === 'absent' && this.#segments.list.length === 0)
      throw new DiskError('not-found', `${this.#folder}: the log existed previously, but its files are missing`)
    const isUnborn = fields === 'absent' || (fields !== 'bad' && this.#mark.isFresh)
    if (isUnborn && this.#segments.list.length === 0) return this.#create(fields === 'absent')
    if (fields === 'absent' || fields === 'bad') return this.#recoverUnmarked(fields)
    const areEpochsGood = this.#epochs.load()
    const { disk, codec, commits } = this.#context
    if (this.#mark.isRefused) {
      await commits.syncNow([this.#mark.create(fields)], [])
      this.#mark.name()
      await commits.syncNow([], [this.#folder])
    }
    if (fields.state === 'unsettled') await commits.syncNow([this.#mark.writeTwice(fields)], [])
    if (fields.state === 'truncating') {
      this.#segments = await finishTruncation(this.#segments, this.#mark, fields, this.#epochs, this.#folder, commits)
    }
    const losses = lossesIn(this.#folder, disk, codec).filter(({ end }) => end !== null || fields.state !== 'closed')
    const recovered = await (losses.length > 0 || this.#isHollow(fields)
      ? this.#recoverLossy(fields, losses)
      : this.#recoverMarked(fields, areEpochsGood))
    await forgetLosses(this.#folder, disk, commits)
    return recovered
  }

  /**
   * Returns true if the checkpoint's segment is missing or too short while later segments exist. Those segments must
   * not be treated as an unsynced tail.
   */
  #isHollow({ startOffset, durableEnd, segmentBase, segmentBytes }: MarkFields): boolean {
    const bytes = this.#segments.list.find(({ base }) => base === segmentBase)?.bytes ?? 0
    return segmentBytes > bytes && durableEnd > startOffset && this.#segments.from(durableEnd).length > 0
  }

  async #findSegments(): Promise<SegmentSet> {
    const { disk, codec } = this.#context
    const segments: Segment[] = []
    let names = disk.list(this.#folder)
    if (await finishSwaps(this.#folder, names, this.#context)) names = disk.list(this.#folder)
    for (const name of names) {
      const base = segmentBaseOf(name)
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
  async #create(isFirst: boolean): Promise<Recovered> {
    const { disk, commits } = this.#context
    disk.createFolder(this.#folder)
    const fields = marked(0, emptyPoint(0), 0)
    await commits.syncNow([isFirst ? this.#mark.create(fields) : this.#mark.createAgain(fields)], [])
    if (isFirst) this.#mark.name()
    const folders = [this.#folder]
    for (let path = this.#folder; path.length > 0;) {
      path = path.slice(0, Math.max(path.lastIndexOf('/'), 0))
      folders.push(path)
    }
    await commits.syncNow([], folders)
    this.#mark.write(fields)
    // Discard epochs from a log whose creation a crash partly undid.
    if (!this.#epochs.load() || this.#epochs.count > 0) this.#epochs.clear()
    return this.#recovered(0, emptyPoint(0), false)
  }

  async #recoverMarked(fields: MarkFields, areEpochsGood: boolean): Promise<Recovered> {
    this.#dropBelow(fields.startOffset)
    this.#epochs.truncateFrom(fields.durableEnd)
    // A crash can tear the entry of an epoch after the checkpoint. Recovering the tail restores that entry.
    if (this.#epochs.latest !== fields.latestEpoch) {
      this.#context.events.warn('log-epochs-rebuilt', { folder: this.#folder, wasWhole: areEpochsGood })
      await rebuildEpochs(this.#epochs, this.#segments, fields, this.#context.codec)
      // An empty log has no batches of its latest epoch, but the data that replaces them is still identified by that
      // epoch.
      if (this.#epochs.latest < fields.latestEpoch)
        this.#epochs.note(fields.latestEpoch, Math.max(fields.durableEnd - 1, 0))
    }
    const point: LogPoint = {
      end: fields.durableEnd,
      segmentBase: fields.segmentBase,
      segmentBytes: fields.segmentBytes,
      appendedAtMax: fields.appendedAtMax,
      epoch: fields.latestEpoch,
    }
    const { list } = this.#segments
    const first = list[0]
    const marksSegment = list.find((segment) => segment.base === fields.segmentBase)
    const isEmpty = fields.durableEnd === fields.startOffset
    if (!isEmpty && (first === undefined || first.base > fields.startOffset)) {
      const next = first === undefined ? fields.durableEnd : Math.min(first.base, fields.durableEnd)
      this.#damage(fields.startOffset, next, this.#folder, 'the first segments are missing')
    }
    const isLostEnd = fields.segmentBytes > (marksSegment?.bytes ?? 0) && !isEmpty
    if (isLostEnd) await this.#noteLostEnd(fields, marksSegment)
    const isCountWrong = this.#segments.countWithin(fields.startOffset, fields.durableEnd) !== fields.segmentCount
    if (this.#damages.length === 0 && (list.length === 0 || endsAt(list.at(-1)!, point))) {
      if (fields.state !== 'closed') await this.#syncEnd(fields)
      return this.#recovered(fields.startOffset, point, isCountWrong)
    }
    const tail = list.filter((s) => s.base >= fields.durableEnd || (!isLostEnd && s === marksSegment))
    await this.#recoverTail(point, tail, fields.durableEnd)
    this.#mark.write(marked(fields.startOffset, point, this.#segments.countWithin(fields.startOffset, point.end)))
    return this.#recovered(fields.startOffset, point, isCountWrong)
  }

  /**
   * Makes the end of the log durable. After a crash, the files may end at the checkpoint only in the page cache, so the
   * truncation is repeated and synced. The checkpoint is synced too, so that a later recovery treats invalid bytes
   * before it as corruption instead of truncating them.
   */
  async #syncEnd(fields: MarkFields): Promise<void> {
    const { last } = this.#segments
    last?.file().truncate(last.bytes)
    const files = last === null ? [] : [last.file()]
    if (fields.durableEnd > fields.startOffset) files.push(this.#mark.writeTwice(fields))
    await this.#context.commits.syncNow(files, [this.#folder])
  }

  /**
   * Deletes segments that are entirely below the start offset. Their earlier deletion was not durable or never
   * happened.
   */
  #dropBelow(startOffset: number): void {
    const gone = new Set(this.#segments.below(startOffset, END_OF_TIME))
    for (const segment of gone) segment.remove()
    this.#segments = this.#segments.without(gone)
  }

  async #noteLostEnd(fields: MarkFields, segment: Segment | undefined): Promise<void> {
    const durable = this.#segments.list.filter((s) => s.base < fields.durableEnd)
    const last = segment ?? durable.at(-1)
    let offset = fields.startOffset
    if (last !== undefined) {
      const track = { position: 0, offset: last.base, epoch: 0 }
      offset = (await walkBatches(last.file(), track, last.bytes, this.#context.codec, () => {})).offset
    }
    const path = segment?.path ?? this.#folder
    this.#damage(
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
  async #recoverTail(point: LogPoint, tail: readonly Segment[], durableEnd: number): Promise<void> {
    const kept: { segment: Segment; from: number }[] = []
    const gone: Segment[] = []
    let cut: { segment: Segment; end: WalkEnd } | null = null
    let track: Track = { position: 0, offset: point.end, epoch: Math.max(point.epoch, 0) }
    for (const segment of tail) {
      const isMarks = segment.base === point.segmentBase && segment.base < durableEnd
      if (cut !== null || (!isMarks && segment.base !== track.offset)) {
        cut ??= { segment, end: { ...track, position: 0, fault: null } }
        gone.push(segment)
        continue
      }
      const from = isMarks ? point.segmentBytes : 0
      const end = await this.#walk(segment, { ...track, position: from }, point)
      if (end.position > from) kept.push({ segment, from })
      track = end
      if (end.fault === null) continue
      cut = { segment, end }
      if (end.position === 0) gone.push(segment)
    }
    if (cut !== null) await this.#truncateTail(cut.segment, cut.end, gone, point)
    const files = await this.#rewrite(kept)
    if (cut !== null && !gone.includes(cut.segment) && !files.includes(cut.segment.file()))
      files.push(cut.segment.file())
    files.push(this.#epochs.writeIfRoom())
    await this.#context.commits.syncNow(files, [this.#folder])
    if (kept.length === 0) return
    this.#context.events.info('log-tail-kept', {
      folder: this.#folder,
      fromOffset: durableEnd,
      endOffset: point.end,
    })
  }

  async #walk(segment: Segment, track: Track, point: LogPoint): Promise<WalkEnd> {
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

  async #truncateTail(segment: Segment, end: WalkEnd, gone: readonly Segment[], point: LogPoint): Promise<void> {
    const { codec, events, commits } = this.#context
    let droppedBatches = await countBatches(segment, end, segment.bytes, codec)
    for (const other of gone) {
      if (other !== segment) droppedBatches += await countBatches(other, { ...end, position: 0 }, other.bytes, codec)
    }
    const droppedBytes = segment.bytes - end.position
    // A torn write rarely has its full length. A full-length batch with a bad checksum may have been synced.
    const isWholeLong = end.fault?.kind === 'stamp' || end.fault?.kind === 'body'
    if (droppedBatches > 0 || isWholeLong || (await isHeaderBad(segment.file(), end.position, segment.bytes)))
      await this.#cutNote.write(commits)
    events.warn('log-tail-cut', {
      folder: this.#folder,
      endOffset: end.offset,
      droppedBatches,
      droppedBytes,
      why: end.fault?.detail ?? 'an earlier segment is incomplete',
    })
    for (const other of gone) other.remove()
    this.#segments = this.#segments.without(new Set(gone))
    if (gone.includes(segment)) return
    segment.file().truncate(end.position)
    segment.bytes = end.position
    beginAnew(point, point.end)
  }

  /** Rewrites the bytes in place, which marks their pages dirty so that the next sync writes them to the device. */
  async #rewrite(kept: readonly { segment: Segment; from: number }[]): Promise<DiskFile[]> {
    const files: DiskFile[] = []
    const bytes = new Uint8Array(
      Math.min(COPY_BYTES, Math.max(0, ...kept.map(({ segment, from }) => segment.bytes - from))),
    )
    for (const { segment, from } of kept) {
      const file = segment.file()
      files.push(file)
      for (let position = from; position < segment.bytes; position += bytes.length) {
        const count = await file.readCold(bytes.subarray(0, Math.min(bytes.length, segment.bytes - position)), position)
        file.write(bytes.subarray(0, count), position)
      }
    }
    return files
  }

  async #recoverUnmarked(why: 'absent' | 'bad'): Promise<Recovered> {
    const { events } = this.#context
    events.error('log-mark-lost', { folder: this.#folder, why })
    await new CompactionMark(this.#context, this.#folder).forget(this.#context.commits)
    this.#epochs.load()
    const lastStart = this.#epochs.entries().at(-1)?.startOffset ?? 0
    const { list } = this.#segments
    if (list.length === 0) {
      // The log end offset is unknown, so an append could reuse an offset.
      this.#damage(lastStart, lastStart, this.#folder, 'the recovery checkpoint and all segments are missing')
      return this.#recovered(lastStart, emptyPoint(lastStart), false)
    }
    const point = emptyPoint(list[0].base)
    await this.#checkAll(point, true)
    return this.#checked(list[0].base, point)
  }

  /**
   * Recovers a log that has lost synced bytes. Nothing is truncated: every unreadable range counts as corruption, even
   * at the end of the log. The durable end moves past that range, so that its offsets are not reused and later
   * recoveries detect the corruption too.
   */
  async #recoverLossy(fields: MarkFields, losses: readonly Loss[]): Promise<Recovered> {
    this.#dropBelow(fields.startOffset)
    const { list } = this.#segments
    const { startOffset } = fields
    const point = emptyPoint(startOffset)
    if (list.length > 0) {
      point.end = Math.max(list[0].base, 0)
      if (point.end > startOffset) this.#damage(startOffset, point.end, this.#folder, 'the first segments are missing')
      await this.#checkAll(point, false)
    }
    const { end } = point
    const last = this.#segments.last
    const isShort = losses.some((loss) => loss.end === null || loss.end > this.#bytesAt(loss.path))
    if (isShort || end < fields.durableEnd) {
      const path = last?.path ?? this.#folder
      point.end = Math.max(end + 1, fields.durableEnd)
      this.#damage(end, point.end, path, 'the write-ahead journal lost writes to this log')
      point.segmentBase = last?.base ?? end
      // Record one byte more than the file has, so that every later recovery sees that the end of the log is missing.
      point.segmentBytes = (last?.bytes ?? 0) + 1
    }
    return this.#checked(startOffset, point)
  }

  #bytesAt(path: string): number {
    return this.#segments.list.find((segment) => segment.path === path)?.bytes ?? 0
  }

  /**
   * Completes a full verification that ended at `point`: rewrites and syncs all segments, then writes a new checkpoint.
   */
  async #checked(startOffset: number, point: LogPoint): Promise<Recovered> {
    const files = await this.#rewrite(this.#segments.list.map((segment) => ({ segment, from: 0 })))
    files.push(this.#epochs.writeIfRoom())
    await this.#context.commits.syncNow(files, [this.#folder])
    const fields = marked(startOffset, point, this.#segments.countWithin(startOffset, point.end))
    await this.#context.commits.syncNow([this.#mark.writeTwice(fields)], [this.#folder])
    return this.#recovered(startOffset, point, false)
  }

  /**
   * Verifies all segments. Invalid bytes that are followed by an intact batch are corruption. At the end of the log,
   * they are truncated if `mayTruncate` is set.
   */
  async #checkAll(point: LogPoint, mayCut: boolean): Promise<void> {
    this.#epochs.clear()
    const { codec } = this.#context
    const { list } = this.#segments
    for (let i = 0; i < list.length; i++) {
      const segment = list[i]
      if (segment.base !== point.end)
        this.#damage(point.end, segment.base, segment.path, 'an earlier segment is missing or truncated')
      let track: Track = { position: 0, offset: segment.base, epoch: Math.max(point.epoch, 0) }
      for (;;) {
        const end = await this.#walk(segment, track, point)
        if (end.fault === null) break
        const nextInFile = await nextBatch(segment.file(), end, segment.bytes, list[i + 1]?.base ?? END_OF_TIME, codec)
        const later = nextInFile === null ? await this.#firstReadable(list, i + 1) : null
        if (nextInFile === null && later === null) {
          if (mayCut) return this.#truncateTail(segment, end, list.slice(end.position === 0 ? i : i + 1), point)
          point.end = end.offset + 1
          this.#damage(end.offset, point.end, segment.path, end.fault.detail)
          return beginAnew(point, point.end)
        }
        const nextOffset = nextInFile?.offset ?? later!
        this.#damage(end.offset, nextOffset, segment.path, end.fault.detail)
        point.end = nextOffset
        if (nextInFile === null) break
        track = nextInFile
      }
    }
  }

  /** Returns the base offset of the first segment from `index` on that contains an intact batch, or null. */
  async #firstReadable(list: readonly Segment[], index: number): Promise<number | null> {
    for (const segment of list.slice(index)) {
      const track = { position: 0, offset: segment.base, epoch: 0 }
      const end = await walkBatches(segment.file(), track, segment.bytes, this.#context.codec, () => {})
      if (end.position > 0) return segment.base
      const next = await nextBatch(segment.file(), end, segment.bytes, END_OF_TIME, this.#context.codec)
      if (next !== null) return segment.base
    }
    return null
  }

  #damage(offset: number, nextReadableOffset: number, path: string, detail: string): void {
    this.#damages.push({ offset, nextReadableOffset, path, detail })
    this.#context.events.error('log-damaged', { path, offset, nextReadableOffset, detail })
  }

  #recovered(startOffset: number, end: LogPoint, isCountWrong: boolean): Recovered {
    const { list } = this.#segments
    // Close the files, because a broker may have thousands of idle logs.
    for (const segment of list) segment.closeFile()
    this.#mark.closeFile()
    this.#epochs.closeFile()
    return {
      folder: this.#folder,
      mark: this.#mark,
      epochs: this.#epochs,
      segments: this.#segments,
      startOffset,
      end,
      damages: this.#damages,
      cutNote: this.#cutNote,
      isCountWrong,
    }
  }
}

function endsAt(last: Segment, point: LogPoint): boolean {
  if (point.segmentBytes === 0) return last.base < point.end
  return last.base === point.segmentBase && last.bytes === point.segmentBytes
}
