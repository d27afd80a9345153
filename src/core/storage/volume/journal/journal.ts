// The write-ahead journal file. Entries are appended to two alternating halves. After the first pass all blocks are
// allocated, so making an entry durable takes one sync and no file metadata update.
//
//   0 header slot   4096 header slot   8192 half 0   8192 + halfBytes: half 1
//   slot: 0 8 B "naru.jnl"  8 u32 CRC of 12…44  12 u32 version  16 u64 count  24 8 B salt  32 u64 halfBytes
//         40 u32 1 if no entry needs to be replayed
//
// The slot with the higher count wins. Each entry is synced before the next is written. A half is reused only after a
// durable entry has declared it obsolete (`oldestSequence`), and the last block of each half is reserved for that
// entry. The caller decides which entries are obsolete; this class only enforces the order.

import { assert, equalBytes, readU32, readU64, writeU32, writeU64 } from '../../../foundation/base/index.ts'
import { type Codec, type Disk, DiskError, type DiskFile, type Random } from '../../../foundation/ports/index.ts'
import {
  readJournalContent,
  JOURNAL_DATA_START_POSITION,
  type JournalContent,
  EMPTY_JOURNAL_CONTENT,
  readSkippingBadBlocks,
  journalReadError,
} from './content.ts'
import {
  JOURNAL_BLOCK_BYTES,
  encodeJournalEntry,
  maxJournalEntryBytes,
  roundUpToBlocks,
  type JournalItem,
  JOURNAL_SALT_BYTES,
} from './entry.ts'
import { StorageRefusal } from '../storage-refusal.ts'

export const JOURNAL_PATH = 'journal'

const MAGIC = new TextEncoder().encode('naru.jnl')
const VERSION = 1
const SLOT_BYTES = 44
/** A half is preallocated with zeros in steps of this size, so that most entries overwrite allocated blocks. */
const GROWTH_BYTES = 1024 * 1024
/** Small, because the syncs of clients wait for a step. */
const ERASED_BYTES_PER_STEP = 256 * 1024
export const JOURNAL_REGION_BYTES_MIN = 16 * JOURNAL_BLOCK_BYTES

export type JournalRegionIndex = 0 | 1

interface Slot {
  count: number
  salt: Uint8Array
  halfBytes: number
  /** True if the journal was closed cleanly and has nothing to replay. */
  isClean: boolean
}

export class WriteAheadJournal {
  readonly #disk: Disk
  readonly #codec: Codec
  readonly #file: DiskFile
  readonly #slot: Slot
  /** Number of allocated bytes in each half. */
  readonly #writtenBytes: [number, number] = [0, 0]
  /** In each half, no byte from this position on is from a file. */
  readonly #dataEnds: [number, number] = [0, 0]
  #active: JournalRegionIndex = 0
  #position = 0
  #sequence = 0
  /** Sequence number of the first current entry in each half. */
  readonly #firstSequence: [number, number] = [0, 0]
  #buffer = new Uint8Array(JOURNAL_REGION_BYTES_MIN)

  private constructor(disk: Disk, codec: Codec, file: DiskFile, slot: Slot) {
    this.#disk = disk
    this.#codec = codec
    this.#file = file
    this.#slot = slot
  }

  /**
   * Reads the entries that the previous process left. The result is empty if there is no journal. Throws the same
   * errors as `readJournalContent`.
   */
  static read(disk: Disk, codec: Codec): JournalContent {
    if (!disk.exists(JOURNAL_PATH)) return EMPTY_JOURNAL_CONTENT
    const file = disk.open(JOURNAL_PATH, 'read')
    try {
      const slot = readNewestSlot(file, codec)
      if (slot === null)
        return file.size() <= JOURNAL_DATA_START_POSITION
          ? EMPTY_JOURNAL_CONTENT
          : { entries: [], missing: 1, lost: null }
      if (slot.isClean) return EMPTY_JOURNAL_CONTENT
      return readJournalContent(file, slot, codec)
    } finally {
      file.close()
    }
  }

  /**
   * Creates an empty journal and erases all earlier entries. Throws `DiskError('no-space')` if the minimum size
   * does not fit.
   */
  static async create(disk: Disk, codec: Codec, random: Random, halfBytes: number): Promise<WriteAheadJournal> {
    assert(halfBytes >= JOURNAL_REGION_BYTES_MIN && halfBytes % JOURNAL_BLOCK_BYTES === 0, 'a half is whole blocks')
    const file = disk.open(JOURNAL_PATH, 'create')
    const count = (readNewestSlot(file, codec)?.count ?? 0) + 1
    const salt = new Uint8Array(JOURNAL_SALT_BYTES)
    random.fill(salt)
    const journal = new WriteAheadJournal(disk, codec, file, { count, salt, halfBytes, isClean: false })
    // Write the header first, so that recovery does not report partly overwritten old entries as lost. Write both
    // slots, so that one corrupt header cannot hide entries that are needed.
    await journal.#writeSlot(journal.#slot)
    journal.#slot.count++
    await journal.#writeSlot(journal.#slot)
    await disk.syncFolder('')
    // The old entries may hold the last copies of deleted records.
    file.truncate(JOURNAL_DATA_START_POSITION)
    journal.#grow(0, JOURNAL_REGION_BYTES_MIN)
    journal.#grow(1, JOURNAL_REGION_BYTES_MIN)
    await disk.sync([file])
    return journal
  }

  get active(): JournalRegionIndex {
    return this.#active
  }

  get nextSequence(): number {
    return this.#sequence
  }

  firstSequenceOf(half: JournalRegionIndex): number {
    return this.#firstSequence[half]
  }

  /** The used bytes and the capacity of the active half. */
  get fill(): { readonly usedBytes: number; readonly sizeBytes: number } {
    return { usedBytes: this.#position, sizeBytes: this.#slot.halfBytes }
  }

  /** True if the active half is still empty. */
  get isFresh(): boolean {
    return this.#position === 0
  }

  /**
   * Returns true if the active half of the journal has space for an entry with `items`, in addition to its reserved
   * last block. Allocates disk space if necessary.
   */
  ensureSpace(items: readonly JournalItem[]): boolean {
    const end = this.#position + maxJournalEntryBytes(items) + JOURNAL_BLOCK_BYTES
    if (end > this.#slot.halfBytes) return false
    if (end <= this.#writtenBytes[this.#active]) return true
    try {
      this.#grow(this.#active, end)
      return true
    } catch (error) {
      if (error instanceof DiskError && error.code === 'no-space') return false
      throw error
    }
  }

  /** Switches to the start of the other half, whose entries must be obsolete. */
  switchHalf(): void {
    this.#active = this.#active === 0 ? 1 : 0
    this.#position = 0
    this.#firstSequence[this.#active] = this.#sequence
  }

  /**
   * Appends an entry and resolves when it is durable. If `items` is empty, the entry only advances `oldestSequence`.
   * Such an entry may use the reserved last block of the active half of the journal.
   */
  async append(
    items: readonly JournalItem[],
    oldestSequence: number,
    fill: (path: string, position: number, data: Uint8Array) => void,
  ): Promise<void> {
    const entryBytesMax = maxJournalEntryBytes(items)
    if (entryBytesMax > this.#buffer.length) this.#buffer = new Uint8Array(2 * entryBytesMax)
    const stamp = { sequence: this.#sequence, oldestSequence, salt: this.#slot.salt }
    const bytes = encodeJournalEntry(this.#buffer, items, stamp, this.#codec, fill)
    assert(this.#position + bytes <= this.#writtenBytes[this.#active], 'no room in the active half')
    this.#file.write(this.#buffer.subarray(0, bytes), this.#startOf(this.#active) + this.#position)
    this.#sequence++
    this.#position += bytes
    if (items.length > 0) this.#dataEnds[this.#active] = Math.max(this.#dataEnds[this.#active], this.#position)
    await this.#disk.sync([this.#file])
  }

  hasData(half: JournalRegionIndex): boolean {
    return this.#dataEnds[half] > 0
  }

  /** Overwrites the last part of the data in a half whose entries are durably obsolete. Resolves to whether more remains. */
  async eraseSome(half: JournalRegionIndex): Promise<boolean> {
    assert(half !== this.#active, 'only the inactive half is erased')
    const from = Math.max(0, this.#dataEnds[half] - ERASED_BYTES_PER_STEP)
    try {
      this.#file.write(new Uint8Array(this.#dataEnds[half] - from), this.#startOf(half) + from)
    } catch (error) {
      if (error instanceof DiskError && error.code === 'no-space') return false
      throw error
    }
    this.#dataEnds[half] = from
    await this.#disk.sync([this.#file])
    return from > 0
  }

  /** Marks the journal as clean and closes it. The caller must ensure that no entry needs to be replayed. */
  async closeClean(): Promise<void> {
    await this.#writeSlot({ ...this.#slot, count: this.#slot.count + 1, isClean: true })
    this.#file.close()
  }

  async #writeSlot(slot: Slot): Promise<void> {
    this.#file.write(encodeSlot(slot, this.#codec), (slot.count % 2) * JOURNAL_BLOCK_BYTES)
    await this.#disk.sync([this.#file])
  }

  #startOf(half: JournalRegionIndex): number {
    return JOURNAL_DATA_START_POSITION + half * this.#slot.halfBytes
  }

  #grow(half: JournalRegionIndex, toBytes: number): void {
    const written = this.#writtenBytes[half]
    const to = Math.min(Math.max(roundUpToBlocks(toBytes), written + GROWTH_BYTES), this.#slot.halfBytes)
    this.#file.write(new Uint8Array(to - written), this.#startOf(half) + written)
    this.#writtenBytes[half] = to
  }
}

function encodeSlot({ count, salt, halfBytes, isClean }: Slot, codec: Codec): Uint8Array {
  const bytes = new Uint8Array(JOURNAL_BLOCK_BYTES)
  bytes.set(MAGIC)
  writeU32(bytes, 12, VERSION)
  writeU64(bytes, 16, count)
  bytes.set(salt, 24)
  writeU64(bytes, 32, halfBytes)
  writeU32(bytes, 40, isClean ? 1 : 0)
  writeU32(bytes, 8, codec.crc32(bytes.subarray(12, SLOT_BYTES)))
  return bytes
}

function decodeSlot(bytes: Uint8Array, at: number, codec: Codec): Slot | null {
  if (bytes.length < at + SLOT_BYTES || !equalBytes(bytes.subarray(at, at + 8), MAGIC)) return null
  if (codec.crc32(bytes.subarray(at + 12, at + SLOT_BYTES)) !== readU32(bytes, at + 8)) return null
  if (readU32(bytes, at + 12) > VERSION)
    throw new StorageRefusal('newer-format', 'the journal was written by a newer version of Naru')
  return {
    count: readU64(bytes, at + 16),
    salt: bytes.slice(at + 24, at + 32),
    halfBytes: readU64(bytes, at + 32),
    isClean: readU32(bytes, at + 40) === 1,
  }
}

/** Returns the newest valid header slot, or null. */
function readNewestSlot(file: DiskFile, codec: Codec): Slot | null {
  const { bytes, refused } = readSkippingBadBlocks(file, JOURNAL_DATA_START_POSITION)
  const [a, b] = [decodeSlot(bytes, 0, codec), decodeSlot(bytes, JOURNAL_BLOCK_BYTES, codec)]
  if (a === null && b === null && refused.size > 0) throw journalReadError(file)
  if (a === null || b === null) return a ?? b
  return a.count > b.count ? a : b
}
