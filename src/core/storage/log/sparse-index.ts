// A segment's sparse index, with one entry per 32 KiB of batches. Offsets and append times both ascend, so one file
// serves lookups by either. The file `<base>.index` consists of blocks of up to 64 entries, which are written as they
// fill and never synced:
//
//   u32 CRC of the rest of the block · u32 entry count · { u64 base offset · u32 position · i64 appendedAt }…
//
// A corrupt index is rebuilt from the segment, and readers verify that the batch at a position matches its entry.
// Entries stay in memory only while in use, so a log without readers holds less than one block.

import { readI64, readU32, readU64, writeU32, writeU64 } from '../../foundation/base/index.ts'
import { type Codec, type Disk, DiskError, type DiskFile } from '../../foundation/ports/index.ts'

export const INDEX_INTERVAL_BYTES = 32 * 1024
const BLOCK_ENTRIES = 64
const BLOCK_HEADER_BYTES = 8
const ENTRY_BYTES = 20
/** Number of values per index entry: offset, file position and append time. */
const COLUMNS = 3

export class SparseIndex {
  readonly path: string
  readonly #disk: Disk
  readonly #codec: Codec
  /**
   * The index entries in memory. If `isComplete` is true, these are all entries. Otherwise they are only the entries
   * that have not been written to the file yet.
   */
  #rows = new Float64Array(0)
  #count = 0
  /** Number of in-memory index entries that are also in the index file. */
  #writtenCount = 0
  #fileBytes: number
  #lastPosition = Number.NEGATIVE_INFINITY
  isComplete: boolean
  /** True once this index must no longer access its file, because another segment may now use the same path. */
  #isDetached = false

  /** Pass `isComplete: true` for a segment that has no batches yet. */
  constructor(disk: Disk, codec: Codec, path: string, isComplete: boolean) {
    this.#disk = disk
    this.#codec = codec
    this.path = path
    this.isComplete = isComplete
    this.#fileBytes = isComplete ? 0 : -1
  }

  note(offset: number, position: number, appendedAt: number): void {
    if (position - this.#lastPosition < INDEX_INTERVAL_BYTES) return
    this.#lastPosition = position
    this.#push(offset, position, appendedAt)
  }

  /** True if a full block of entries is waiting to be written. */
  get isBlockFull(): boolean {
    return this.#count - this.#writtenCount >= BLOCK_ENTRIES
  }

  /**
   * Appends the unwritten entries to the file. Disk errors are ignored and the entries stay in memory, because the
   * index can be rebuilt from the segment.
   */
  persist(): void {
    if (this.#writtenCount === this.#count || this.#isDetached) return
    let file: DiskFile | null = null
    try {
      file = this.#disk.open(this.path, 'create')
      if (this.#fileBytes < 0) this.#fileBytes = file.size()
      if (this.#fileBytes === 0) file.truncate(0)
      this.#persistTo(file)
    } catch (error) {
      if (!(error instanceof DiskError)) throw error
    } finally {
      file?.close()
    }
  }

  /** Stops all further access to the index file. */
  detach(): void {
    this.#isDetached = true
  }

  /** Frees the memory of the index entries that have already been written to the index file. */
  evict(): void {
    if (this.#writtenCount === 0) return
    this.#rows = this.#rows.slice(this.#writtenCount * COLUMNS, this.#count * COLUMNS)
    this.#count -= this.#writtenCount
    this.#writtenCount = 0
    this.isComplete = false
  }

  /**
   * Loads the file off the event loop. Returns false if it is missing or corrupt, so that the index must be rebuilt.
   */
  async load(segmentBytes: number): Promise<boolean> {
    if (this.isComplete) return true
    if (this.#isDetached || !this.#disk.exists(this.path)) return false
    const bytes = await this.#readFile()
    if (bytes === null) return false
    if (this.isComplete) return true
    if (this.#isDetached) return false
    const fresh = this.#rows.slice(0, this.#count * COLUMNS)
    const freshFiled = this.#writtenCount
    this.#count = 0
    const isGood = this.#parseBlocks(bytes, segmentBytes)
    const filed = this.#count
    for (let at = freshFiled * COLUMNS; at < fresh.length; at += COLUMNS) this.#pushRow(fresh, at)
    this.#writtenCount = filed
    this.#fileBytes = bytes.length
    this.isComplete = isGood && filed > 0 && this.#isRising()
    return this.isComplete
  }

  /** Reads the file. If it is unreadable, deletes it so that it can be rebuilt, and returns null. */
  async #readFile(): Promise<Uint8Array | null> {
    try {
      const file = this.#disk.open(this.path, 'read')
      const bytes = new Uint8Array(file.size())
      const count = await file.readCold(bytes, 0).finally(() => file.close())
      return bytes.subarray(0, count)
    } catch (error) {
      if (!(error instanceof DiskError)) throw error
      if (!this.#isDetached) this.#disk.remove(this.path)
      return null
    }
  }

  /** Creates an empty index for the same file. Fill it by scanning the segment and pass it to `replaceBelow`. */
  fresh(): SparseIndex {
    return new SparseIndex(this.#disk, this.#codec, this.path, true)
  }

  /**
   * Replaces the index entries below file position `position` with the entries of `fresh`, and rewrites the index file.
   */
  replaceBelow(position: number, fresh: SparseIndex): void {
    const own = this.#rows.slice(0, this.#count * COLUMNS)
    this.#count = 0
    for (let at = 0; at < fresh.#count * COLUMNS; at += COLUMNS) this.#pushRow(fresh.#rows, at)
    for (let at = 0; at < own.length; at += COLUMNS) if (own[at + 1] >= position) this.#pushRow(own, at)
    this.#writtenCount = 0
    this.#fileBytes = 0
    this.isComplete = true
    this.persist()
  }

  /**
   * Removes the index entries at or after file position `position`. Rewrites the index file if it contains any of them.
   */
  truncateTo(position: number): void {
    let count = this.#count
    while (count > 0 && this.#rows[(count - 1) * COLUMNS + 1] >= position) count--
    this.#count = count
    this.#lastPosition = count > 0 ? this.#rows[(count - 1) * COLUMNS + 1] : Number.NEGATIVE_INFINITY
    if (count >= this.#writtenCount) return
    this.#writtenCount = 0
    this.#fileBytes = 0
    this.persist()
  }

  /** Returns the number of the last index entry at or below `offset`, or -1. The entire index must be in memory. */
  rowOfOffset(offset: number): number {
    return this.#floor(0, offset)
  }

  /** Returns the number of the last index entry whose batch was appended before `ms`, or -1 if there is none. */
  rowBefore(ms: number): number {
    return this.#floor(2, ms - 1)
  }

  position(row: number): number {
    return row < 0 ? 0 : this.#rows[row * COLUMNS + 1]
  }

  offset(row: number): number {
    return this.#rows[row * COLUMNS]
  }

  get count(): number {
    return this.#count
  }

  #persistTo(file: DiskFile): void {
    while (this.#writtenCount < this.#count) {
      const entries = Math.min(BLOCK_ENTRIES, this.#count - this.#writtenCount)
      const block = new Uint8Array(BLOCK_HEADER_BYTES + entries * ENTRY_BYTES)
      writeU32(block, 4, entries)
      for (let i = 0; i < entries; i++) {
        const row = (this.#writtenCount + i) * COLUMNS
        const at = BLOCK_HEADER_BYTES + i * ENTRY_BYTES
        writeU64(block, at, this.#rows[row])
        writeU32(block, at + 8, this.#rows[row + 1])
        writeU64(block, at + 12, this.#rows[row + 2])
      }
      writeU32(block, 0, this.#codec.crc32(block.subarray(4)))
      file.write(block, this.#fileBytes)
      this.#fileBytes += block.length
      this.#writtenCount += entries
    }
  }

  #parseBlocks(bytes: Uint8Array, segmentBytes: number): boolean {
    let at = 0
    while (at < bytes.length) {
      if (at + BLOCK_HEADER_BYTES > bytes.length) return false
      const entries = readU32(bytes, at + 4)
      const end = at + BLOCK_HEADER_BYTES + entries * ENTRY_BYTES
      if (entries === 0 || entries > BLOCK_ENTRIES || end > bytes.length) return false
      if (readU32(bytes, at) !== this.#codec.crc32(bytes.subarray(at + 4, end))) return false
      for (at += BLOCK_HEADER_BYTES; at < end; at += ENTRY_BYTES) {
        const position = readU32(bytes, at + 8)
        if (position >= segmentBytes) return false
        this.#push(readU64(bytes, at), position, readI64(bytes, at + 12))
      }
    }
    return true
  }

  #pushRow(rows: Float64Array, at: number): void {
    this.#push(rows[at], rows[at + 1], rows[at + 2])
  }

  #push(offset: number, position: number, appendedAt: number): void {
    const at = this.#count * COLUMNS
    if (at === this.#rows.length) {
      const wider = new Float64Array(Math.max(8 * COLUMNS, at * 2))
      wider.set(this.#rows)
      this.#rows = wider
    }
    this.#rows[at] = offset
    this.#rows[at + 1] = position
    this.#rows[at + 2] = appendedAt
    this.#count++
  }

  #isRising(): boolean {
    for (let at = COLUMNS; at < this.#count * COLUMNS; at += COLUMNS) {
      if (this.#rows[at] <= this.#rows[at - COLUMNS] || this.#rows[at + 1] <= this.#rows[at - COLUMNS + 1]) return false
      if (this.#rows[at + 2] < this.#rows[at - COLUMNS + 2]) return false
    }
    return true
  }

  #floor(column: number, value: number): number {
    let low = 0
    let high = this.#count
    while (low < high) {
      const middle = (low + high) >>> 1
      if (this.#rows[middle * COLUMNS + column] <= value) low = middle + 1
      else high = middle
    }
    return low - 1
  }
}
