// Saves and loads the file `keys.snapshot` of a partition. The file is only a cache: it is never synced, and the index
// is rebuilt from the log if the file is missing or invalid. All numbers are little-endian.
//
//   header  0 u32 CRC of the rest of the header · 4 u32 version · 8 u64 fromOffset · 16 u64 endOffset
//           24 u64 startOffset · 32 u64 misplacedRecords · 40 u32 leader epoch · 44 u32 placement · 48 secret (16)
//   shard   0 u32 CRC of the rest of the shard, seeded with the CRC of the previous shard · 4 u32 depth
//           8 u32 slot count · 12 u32 key count · 16 the slots
//
// The table keeps changing while it is saved, so each shard shows the log at some offset between `fromOffset` and
// `endOffset`. Applying the records from `fromOffset` again makes all shards current.

import { readU32, readU64, writeU32, writeU64, yieldToEventLoop } from '../../../foundation/base/index.ts'
import type { LogContext } from '../../log/index.ts'
import { DiskError, type DiskFile } from '../../../foundation/ports/index.ts'
import { KeyHasher } from './key-hasher.ts'
import { KeyShard, SHARD_SLOTS_MAX, SHARD_SLOTS_MIN, WORDS_PER_SLOT } from './key-shard.ts'
import { KeyTable } from './key-table.ts'

const VERSION = 1
const HEADER_BYTES = 64
const SECRET_AT = 48
const SHARD_HEADER_BYTES = 16
const SHARD_DEPTH_MAX = 20

export interface KeySnapshotHeader {
  /** The log end offsets at which the save began and ended. */
  readonly fromOffset: number
  readonly endOffset: number
  /** The leader epoch of the record before `endOffset`. */
  readonly epoch: number
  /** The log start offset. Keys below it may have been removed. */
  readonly startOffset: number
  readonly misplacedRecords: number
  /** A checksum of the topic's partition numbers, which determine the keys that belong to the partition. */
  readonly placement: number
}

export class KeySnapshotFile {
  readonly #context: LogContext
  readonly #path: string
  readonly #unfinishedPath: string

  constructor(context: LogContext, folder: string) {
    this.#context = context
    this.#path = `${folder}/keys.snapshot`
    this.#unfinishedPath = `${this.#path}.new`
  }

  remove(): void {
    const { disk } = this.#context
    try {
      for (const path of [this.#path, this.#unfinishedPath]) if (disk.exists(path)) disk.remove(path)
    } catch (error) {
      if (!(error instanceof DiskError)) throw error
    }
  }

  /**
   * Writes `table`, one shard per event-loop tick. `finish` is called after the last shard, and resolves to the header.
   * Resolves to false, and keeps the previous snapshot, if the disk fails or `isCurrent` returns false.
   */
  async save(table: KeyTable, finish: () => Promise<KeySnapshotHeader>, isCurrent: () => boolean): Promise<boolean> {
    const { disk, codec, clock, events } = this.#context
    let file: DiskFile | null = null
    try {
      disk.remove(this.#unfinishedPath)
      file = disk.open(this.#unfinishedPath, 'create')
      let position = HEADER_BYTES
      let crc = codec.crc32(table.hasher.secret)
      for (const [shard] of table.shards()) {
        const head = new Uint8Array(SHARD_HEADER_BYTES)
        const slots = new Uint8Array(shard.words.buffer)
        writeU32(head, 4, shard.depth)
        writeU32(head, 8, shard.slotCount)
        writeU32(head, 12, shard.count)
        crc = codec.crc32(slots, codec.crc32(head.subarray(4), crc))
        writeU32(head, 0, crc)
        file.writeParts([head, slots], position)
        position += head.length + slots.length
        await yieldToEventLoop(clock)
        if (!isCurrent()) return false
      }
      const header = await finish()
      if (!isCurrent()) return false
      file.write(this.#encodeHeader(header, table.hasher.secret), 0)
      // Replacing a file would make ext4 write out the new one and free the old one on the event loop.
      disk.remove(this.#path)
      disk.rename(this.#unfinishedPath, this.#path)
      return true
    } catch (error) {
      if (!(error instanceof DiskError)) throw error
      if (error.code !== 'no-space') events.warn('key-snapshot-unwritable', { path: this.#path, why: error.message })
      return false
    } finally {
      file?.close()
      if (disk.exists(this.#unfinishedPath)) disk.remove(this.#unfinishedPath)
    }
  }

  /** Loads the snapshot. Deletes it and resolves to null if it is corrupt or `isUsable` returns false. */
  async load(
    isUsable: (header: KeySnapshotHeader) => boolean,
  ): Promise<{ header: KeySnapshotHeader; table: KeyTable } | null> {
    const { disk, codec, events } = this.#context
    let file: DiskFile | null = null
    let isCorrupt = true
    try {
      if (!disk.exists(this.#path)) return null
      file = disk.open(this.#path, 'read')
      const bytes = new Uint8Array(HEADER_BYTES)
      await file.readCold(bytes, 0)
      if (readU32(bytes, 0) === codec.crc32(bytes.subarray(4)) && readU32(bytes, 4) === VERSION) {
        const header = decodeHeader(bytes)
        isCorrupt = isUsable(header)
        const table = isCorrupt ? await this.#readTable(file, bytes.slice(SECRET_AT)) : null
        if (table !== null) return { header, table }
      }
    } catch (error) {
      if (!(error instanceof DiskError)) throw error
    } finally {
      file?.close()
    }
    if (isCorrupt) events.warn('key-snapshot-unreadable', { path: this.#path })
    this.remove()
    return null
  }

  async #readTable(file: DiskFile, secret: Uint8Array): Promise<KeyTable | null> {
    const { codec } = this.#context
    const shards: KeyShard[] = []
    const head = new Uint8Array(SHARD_HEADER_BYTES)
    let position = HEADER_BYTES
    let crc = codec.crc32(secret)
    for (let covered = 0; covered < 1;) {
      if ((await file.readCold(head, position)) < head.length) return null
      const depth = readU32(head, 4)
      const slotCount = readU32(head, 8)
      if (depth > SHARD_DEPTH_MAX || slotCount < SHARD_SLOTS_MIN || slotCount > SHARD_SLOTS_MAX) return null
      const shard = new KeyShard(depth, new Int32Array(slotCount * WORDS_PER_SLOT))
      const slots = new Uint8Array(shard.words.buffer)
      await file.readCold(slots, position + head.length)
      crc = codec.crc32(slots, codec.crc32(head.subarray(4), crc))
      if (crc !== readU32(head, 0)) return null
      shard.count = readU32(head, 12)
      shards.push(shard)
      position += head.length + slots.length
      covered += 2 ** -depth
    }
    return new KeyTable(new KeyHasher(secret), shards)
  }

  #encodeHeader(header: KeySnapshotHeader, secret: Uint8Array): Uint8Array {
    const bytes = new Uint8Array(HEADER_BYTES)
    writeU32(bytes, 4, VERSION)
    writeU64(bytes, 8, header.fromOffset)
    writeU64(bytes, 16, header.endOffset)
    writeU64(bytes, 24, header.startOffset)
    writeU64(bytes, 32, header.misplacedRecords)
    writeU32(bytes, 40, header.epoch)
    writeU32(bytes, 44, header.placement)
    bytes.set(secret, SECRET_AT)
    writeU32(bytes, 0, this.#context.codec.crc32(bytes.subarray(4)))
    return bytes
  }
}

function decodeHeader(bytes: Uint8Array): KeySnapshotHeader {
  return {
    fromOffset: readU64(bytes, 8),
    endOffset: readU64(bytes, 16),
    startOffset: readU64(bytes, 24),
    misplacedRecords: readU64(bytes, 32),
    epoch: readU32(bytes, 40),
    placement: readU32(bytes, 44),
  }
}
