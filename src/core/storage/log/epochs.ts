// The leader epoch cache maps each leader epoch to its first offset, both ascending. It is used to find where a
// follower's log diverges. The file `epochs` is a sequence of 16-byte entries:
//
//   u32 epoch · u64 first offset · u32 CRC of the preceding 12 bytes, seeded with the previous entry's CRC
//
// The chained checksum detects lost, duplicated and reordered entries as well as modified ones. A corrupt file is
// rebuilt from the batches. The file is synced in the same round as the first batch of an epoch, before the recovery
// checkpoint passes that batch. So if a valid checkpoint's latest epoch differs from the last entry, the file is
// corrupt.

import { assert, readU32, readU64, writeU32, writeU64 } from '../../foundation/base/index.ts'
import { type Codec, type Disk, DiskError, type DiskFile } from '../../foundation/ports/index.ts'

const ENTRY_BYTES = 16
const FILE_NAME = 'epochs'

export class LeaderEpochCache {
  readonly #disk: Disk
  readonly #codec: Codec
  readonly #path: string
  #file: DiskFile | null = null
  readonly #epochs: number[] = []
  readonly #starts: number[] = []
  /** The checksum of each entry. It is the seed for the checksum of the next entry. */
  readonly #sums: number[] = []
  /** Number of leading entries that have been written to the file. */
  #writtenCount = 0

  constructor(disk: Disk, codec: Codec, folder: string) {
    this.#disk = disk
    this.#codec = codec
    this.#path = `${folder}/${FILE_NAME}`
  }

  get latest(): number {
    return this.#epochs.at(-1) ?? -1
  }

  get count(): number {
    return this.#epochs.length
  }

  /** True if some entries have not been written to the file. */
  get isDirty(): boolean {
    return this.#writtenCount < this.#epochs.length
  }

  /** Loads the file. Returns false if it is unreadable or has a corrupt entry; the file is truncated at that entry. */
  load(): boolean {
    if (!this.#disk.exists(this.#path)) return true
    const bytes = this.#readFile()
    if (bytes === null) return false
    const file = this.file()
    const count = bytes.length
    while ((this.#writtenCount + 1) * ENTRY_BYTES <= count && this.#loadEntry(bytes, this.#writtenCount * ENTRY_BYTES))
      this.#writtenCount++
    const isIntact = this.#writtenCount * ENTRY_BYTES === count
    if (!isIntact) file.truncate(this.#writtenCount * ENTRY_BYTES)
    return isIntact
  }

  /** Reads the file. If it is unreadable, deletes it so that it can be rebuilt from the segments, and returns null. */
  #readFile(): Uint8Array | null {
    try {
      const bytes = new Uint8Array(this.file().size())
      return bytes.subarray(0, this.file().read(bytes, 0))
    } catch (error) {
      if (!(error instanceof DiskError)) throw error
      this.closeFile()
      this.#disk.remove(this.#path)
      return null
    }
  }

  /** Records that `epoch` starts at `offset`. Does nothing if it is already the latest epoch. */
  note(epoch: number, offset: number): void {
    if (epoch === this.latest) return
    assert(epoch > this.latest, 'an epoch below the latest')
    const entry = new Uint8Array(12)
    writeU32(entry, 0, epoch)
    writeU64(entry, 4, offset)
    this.#push(epoch, offset, this.#codec.crc32(entry, this.#sums.at(-1) ?? 0))
  }

  /** Removes the epochs that start at or above `offset`. */
  truncateFrom(offset: number): void {
    let count = this.#epochs.length
    while (count > 0 && this.#starts[count - 1] >= offset) count--
    this.#epochs.length = count
    this.#starts.length = count
    this.#sums.length = count
    if (this.#writtenCount <= count) return
    this.#writtenCount = count
    this.file().truncate(count * ENTRY_BYTES)
  }

  clear(): void {
    this.#epochs.length = 0
    this.#starts.length = 0
    this.#sums.length = 0
    this.#writtenCount = 0
    this.file().truncate(0)
  }

  /** Appends the unwritten entries and returns the file for the caller to sync. */
  write(): DiskFile {
    const file = this.file()
    const fresh = this.#epochs.length - this.#writtenCount
    if (fresh <= 0) return file
    const bytes = new Uint8Array(fresh * ENTRY_BYTES)
    for (let i = 0; i < fresh; i++) {
      const from = this.#writtenCount + i
      writeU32(bytes, i * ENTRY_BYTES, this.#epochs[from])
      writeU64(bytes, i * ENTRY_BYTES + 4, this.#starts[from])
      writeU32(bytes, i * ENTRY_BYTES + 12, this.#sums[from])
    }
    file.write(bytes, this.#writtenCount * ENTRY_BYTES)
    this.#writtenCount = this.#epochs.length
    return file
  }

  /** Like `write`, but ignores a full disk. The missing entries are rebuilt at the next startup. */
  writeUnlessDiskFull(): DiskFile {
    try {
      return this.write()
    } catch (error) {
      if (error instanceof DiskError && error.code === 'no-space') return this.file()
      throw error
    }
  }

  /** Returns the leader epoch of `offset`, or -1 if it precedes the first epoch. */
  at(offset: number): number {
    return this.#epochs[this.#floorStart(offset)] ?? -1
  }

  /**
   * Returns the largest known leader epoch that is at most `epoch`, with its end offset. If `epoch` is lower than all
   * known epochs, returns `epoch` itself with the start offset of the first known epoch. Returns null if `epoch` is
   * higher than all known epochs.
   */
  endOf(epoch: number, logEnd: number): { epoch: number; endOffset: number } | null {
    if (epoch > this.latest) return null
    let next = 0
    while (next < this.#epochs.length && this.#epochs[next] <= epoch) next++
    const endOffset = this.#starts[next] ?? logEnd
    return next === 0 ? { epoch, endOffset } : { epoch: this.#epochs[next - 1], endOffset }
  }

  entries(): { epoch: number; startOffset: number }[] {
    return this.#epochs.map((epoch, i) => ({ epoch, startOffset: this.#starts[i] }))
  }

  closeFile(): void {
    this.#file?.close()
    this.#file = null
  }

  file(): DiskFile {
    this.#file ??= this.#disk.open(this.#path, 'create')
    return this.#file
  }

  #loadEntry(bytes: Uint8Array, at: number): boolean {
    const sum = this.#codec.crc32(bytes.subarray(at, at + 12), this.#sums.at(-1) ?? 0)
    if (sum !== readU32(bytes, at + 12)) return false
    const epoch = readU32(bytes, at)
    const start = readU64(bytes, at + 4)
    if (epoch <= this.latest || start < (this.#starts.at(-1) ?? 0)) return false
    this.#push(epoch, start, sum)
    return true
  }

  #push(epoch: number, start: number, sum: number): void {
    this.#epochs.push(epoch)
    this.#starts.push(start)
    this.#sums.push(sum)
  }

  #floorStart(offset: number): number {
    let low = 0
    let high = this.#starts.length
    while (low < high) {
      const middle = (low + high) >>> 1
      if (this.#starts[middle] <= offset) low = middle + 1
      else high = middle
    }
    return low - 1
  }
}
