// The recovery checkpoint stores a log's start offset and the end of its synced part. It has two slots, 4 KiB apart so
// that one torn sector cannot corrupt both. The valid slot with the higher sequence number wins. Little-endian:
//
//    0 u32 'NRDM'        24 u64 durableEnd                      48 i64 appendedAtMax below durableEnd
//    4 u32 version = 1   32 u64 base offset of its segment      56 i64 latest epoch below durableEnd, or −1
//    8 u64 sequence      40 u64 byte position in that segment   64 u32 segments in [startOffset, durableEnd)
//   16 u64 startOffset                                          68 u32 state       72 u32 CRC of bytes 0–71
//   76 u32 CRC of the log's folder path   80 u32 CRC of bytes 76–79
//
// The last two fields identify the log, so that a folder moved over another log's folder is detected. They have their
// own checksum because earlier versions neither read nor write them. If that checksum is invalid, the identity check is
// skipped.
//
// After each sync, one slot is written without being synced, because a stale checkpoint only makes recovery verify and
// rewrite more data. A higher start offset or a lower end offset must not be lost. It is written to both slots and
// synced before any segment changes, so that an older slot cannot reappear. A process can be killed before that sync
// completes, leaving a checkpoint that a power loss could still undo. The state field covers this case:
//
//   0 settled     No action is needed.
//   1 unsettled   Sync the checkpoint before relying on it.
//   2 truncating  Sync it, then remove all data outside [startOffset, durableEnd). This makes truncation and
//                 reset atomic: if the checkpoint did not reach the disk, they have not started.
//   3 closed      The log was closed cleanly, so all visible data is durable.

import { readI64, readU32, readU64, writeU32, writeU64 } from '../../foundation/base/index.ts'
import { type Codec, type Disk, DiskError, type DiskFile } from '../../foundation/ports/index.ts'
import { StorageRefusal } from '../volume/index.ts'

export type RecoveryCheckpointState = 'settled' | 'unsettled' | 'truncating' | 'closed'

export interface RecoveryCheckpointFields {
  startOffset: number
  durableEnd: number
  segmentBase: number
  segmentBytes: number
  appendedAtMax: number
  latestEpoch: number
  segmentCount: number
  state: RecoveryCheckpointState
}

const STATES: readonly RecoveryCheckpointState[] = ['settled', 'unsettled', 'truncating', 'closed']
const MAGIC = 0x4d44_524e
const VERSION = 1
const SLOT_BYTES = 76
const OWNED_SLOT_BYTES = 84
const SLOT_SPACING = 4096
const FILE_BYTES = SLOT_SPACING + OWNED_SLOT_BYTES
const FILE_NAME = 'durable'
const TEMP_SUFFIX = '.new'

export class RecoveryCheckpoint {
  readonly #disk: Disk
  readonly #codec: Codec
  readonly #path: string
  #file: DiskFile | null = null
  #sequence = 0
  #hasUnreadableSlot = false
  readonly #slot = new Uint8Array(OWNED_SLOT_BYTES)
  /** CRC of the folder path, which identifies the log. */
  readonly #owner: number

  constructor(disk: Disk, codec: Codec, folder: string) {
    this.#disk = disk
    this.#codec = codec
    this.#path = `${folder}/${FILE_NAME}`
    this.#owner = codec.crc32(new TextEncoder().encode(folder))
  }

  /**
   * Reads the newest valid slot. Returns `bad` if the file exists but neither slot is intact. Throws `DiskError('io')`
   * if the checkpoint belongs to another log.
   */
  read(): RecoveryCheckpointFields | 'absent' | 'bad' {
    if (!this.#disk.exists(this.#path)) return 'absent'
    const bytes = new Uint8Array(FILE_BYTES)
    const count = this.#readSlots(bytes)
    let newest: RecoveryCheckpointFields | null = null
    for (const at of [0, SLOT_SPACING]) {
      if (at + SLOT_BYTES > count || !this.#isSlotValid(bytes, at)) continue
      const version = readU32(bytes, at + 4)
      if (version !== VERSION)
        throw new StorageRefusal(
          'newer-format',
          `${this.#path} has format version ${version}, but this version of Naru supports only ${VERSION}`,
        )
      if (this.#belongsToOtherLog(bytes, at, count)) throw new DiskError('io', `${this.#path} belongs to another log`)
      const sequence = readU64(bytes, at + 8)
      if (sequence <= this.#sequence) continue
      this.#sequence = sequence
      newest = decodeSlot(bytes, at)
    }
    return newest ?? 'bad'
  }

  /** True if the device failed to read one slot. Writes to it may fail too, so the file should be recreated. */
  get hasUnreadableSlot(): boolean {
    return this.#hasUnreadableSlot
  }

  /** Reads both slots and returns the end position of the data read. Throws if neither slot is readable. */
  #readSlots(into: Uint8Array): number {
    const file = this.#open()
    let end = 0
    try {
      end = file.read(into, 0)
    } catch (error) {
      if (!(error instanceof DiskError)) throw error
      end = SLOT_SPACING + file.read(into.subarray(SLOT_SPACING), SLOT_SPACING)
      this.#hasUnreadableSlot = true
    }
    this.#hasUnreadableSlot ||= end < Math.min(into.length, file.size())
    return end
  }

  /**
   * Creates the checkpoint under a temporary name. The caller syncs it and then calls `publish`, so that a visible
   * checkpoint was always written completely.
   */
  create(fields: RecoveryCheckpointFields): DiskFile {
    this.closeFile()
    this.#file = this.#disk.open(this.#path + TEMP_SUFFIX, 'create')
    return this.writeBothSlots(fields)
  }

  /**
   * Reinitializes a newly created, readable checkpoint. It overwrites the existing file, because a full disk would have
   * no space for a second one.
   */
  reinitialize(fields: RecoveryCheckpointFields): DiskFile {
    this.#sequence = 0
    return this.writeBothSlots(fields)
  }

  /**
   * True if the checkpoint has not been updated since `create`. In that case, the directory entries of the file and its
   * parent folders may not be durable yet.
   */
  get isFresh(): boolean {
    return this.#sequence <= 2
  }

  publish(): void {
    this.closeFile()
    this.#disk.rename(this.#path + TEMP_SUFFIX, this.#path)
  }

  /** Writes the older slot without syncing. */
  write(fields: RecoveryCheckpointFields): void {
    this.#sequence++
    this.#fill(fields)
    this.#open().write(this.#slot, (this.#sequence % 2) * SLOT_SPACING)
  }

  /** Writes both slots. The caller must sync the returned file before relying on the checkpoint. */
  writeBothSlots(fields: RecoveryCheckpointFields): DiskFile {
    this.write(fields)
    this.write(fields)
    return this.#open()
  }

  /** Returns the checkpoint file. Syncing it makes all earlier writes durable. */
  file(): DiskFile {
    return this.#open()
  }

  closeFile(): void {
    this.#file?.close()
    this.#file = null
  }

  #open(): DiskFile {
    this.#file ??= this.#disk.open(this.#path, 'create')
    return this.#file
  }

  #isSlotValid(bytes: Uint8Array, at: number): boolean {
    return readU32(bytes, at) === MAGIC && readU32(bytes, at + 72) === this.#codec.crc32(bytes.subarray(at, at + 72))
  }

  #belongsToOtherLog(bytes: Uint8Array, at: number, end: number): boolean {
    if (at + OWNED_SLOT_BYTES > end) return false
    const isIntact = readU32(bytes, at + 80) === this.#codec.crc32(bytes.subarray(at + 76, at + 80))
    return isIntact && readU32(bytes, at + 76) !== this.#owner
  }

  #fill(fields: RecoveryCheckpointFields): void {
    const slot = this.#slot
    writeU32(slot, 0, MAGIC)
    writeU32(slot, 4, VERSION)
    writeU64(slot, 8, this.#sequence)
    writeU64(slot, 16, fields.startOffset)
    writeU64(slot, 24, fields.durableEnd)
    writeU64(slot, 32, fields.segmentBase)
    writeU64(slot, 40, fields.segmentBytes)
    writeU64(slot, 48, fields.appendedAtMax)
    writeU64(slot, 56, fields.latestEpoch)
    writeU32(slot, 64, fields.segmentCount)
    writeU32(slot, 68, STATES.indexOf(fields.state))
    writeU32(slot, 72, this.#codec.crc32(slot.subarray(0, 72)))
    writeU32(slot, 76, this.#owner)
    writeU32(slot, 80, this.#codec.crc32(slot.subarray(76, 80)))
  }
}

function decodeSlot(bytes: Uint8Array, at: number): RecoveryCheckpointFields {
  return {
    startOffset: readU64(bytes, at + 16),
    durableEnd: readU64(bytes, at + 24),
    segmentBase: readU64(bytes, at + 32),
    segmentBytes: readU64(bytes, at + 40),
    appendedAtMax: readI64(bytes, at + 48),
    latestEpoch: readI64(bytes, at + 56),
    segmentCount: readU32(bytes, at + 64),
    state: STATES[readU32(bytes, at + 68)],
  }
}
