// Determines which files a corrupt journal entry would have changed. A durable entry that fails its checksum is lost,
// and its data is never applied. The affected files must still be identified, or a log would silently end before
// acknowledged records.
//
// Entry and item headers have no checksum of their own, so they are trusted only if the item count and the total length
// are consistent. The headers are then searched for a single flipped bit that explains the checksum failure, so that a
// corrupt path does not implicate the wrong file.

import { equalBytes, readU16, readU32, readU64, writeU64 } from '../../../foundation/base/index.ts'
import type { Codec } from '../../../foundation/ports/index.ts'
import {
  JOURNAL_BLOCK_BYTES,
  JOURNAL_ENTRY_HEADER_BYTES,
  JOURNAL_ITEM_HEADER_BYTES,
  JOURNAL_ENTRY_MAGIC,
  JOURNAL_RANGE_HEADER_BYTES,
  JOURNAL_SALT_BYTES,
} from './entry.ts'

/** A file that has lost durable bytes. Before the loss, it was durable up to position `end`. */
export interface LostWrite {
  path: string
  end: number
}

const ITEMS_MAX = 0xffff
/**
 * Maximum number of bytes that the search for a flipped bit may checksum. The search computes the checksum of the
 * entire entry once for each header bit.
 */
const SEARCH_BYTES_MAX = 256 * 1024 * 1024

/**
 * Determines which files the `missing` entries changed. It examines `blocks`, which are the blocks that contain no
 * valid entry. Returns null if a missing entry is too corrupt to identify its files.
 */
export function findLostWrites(
  bytes: Uint8Array,
  blocks: readonly number[],
  salt: Uint8Array,
  missing: ReadonlySet<number>,
  codec: Codec,
): LostWrite[] | null {
  const left = new Set(missing)
  const lost: LostWrite[] = []
  for (const at of blocks) {
    const sequence = sequenceAt(bytes, at, salt, left)
    const found = sequence === null ? null : itemsAt(bytes, at, sequence, salt, codec)
    if (sequence === null || found === null) continue
    left.delete(sequence)
    lost.push(...found)
  }
  return left.size === 0 ? lost : null
}

/**
 * Determines which of the `missing` entries is stored at `at`, and returns its sequence number or null. The entry is
 * still recognized if either its salt or its sequence number is corrupt, but not if both are.
 */
function sequenceAt(bytes: Uint8Array, at: number, salt: Uint8Array, missing: ReadonlySet<number>): number | null {
  if (at + JOURNAL_ENTRY_HEADER_BYTES > bytes.length) return null
  const sequence = readU64(bytes, at + 16)
  const isMagic = readU32(bytes, at) === JOURNAL_ENTRY_MAGIC
  const isSalt = equalBytes(bytes.subarray(at + 8, at + 8 + JOURNAL_SALT_BYTES), salt)
  if (missing.has(sequence) && (isSalt || isMagic)) return sequence
  return isSalt && isMagic && missing.size === 1 ? [...missing][0] : null
}

function itemsAt(
  bytes: Uint8Array,
  at: number,
  sequence: number,
  salt: Uint8Array,
  codec: Codec,
): readonly LostWrite[] | null {
  const end = at + JOURNAL_ENTRY_HEADER_BYTES + readU32(bytes, at + 32)
  if (end > bytes.length) return null
  const entry = bytes.slice(at, end)
  entry.set(salt, 8)
  writeU64(entry, 16, sequence)
  const reading = readItems(entry)
  if (reading === null) return null
  correctFlippedBit(entry, reading.headers, codec)
  return readItems(entry)?.lost ?? null
}

interface ParsedItems {
  readonly lost: LostWrite[]
  /** The byte ranges of the entry that hold headers instead of data. */
  readonly headers: readonly (readonly [from: number, to: number])[]
}

/** Parses the item headers of an entry. Returns null if their lengths are inconsistent. */
function readItems(entry: Uint8Array): ParsedItems | null {
  const count = readU32(entry, 36)
  if (count > ITEMS_MAX) return null
  const lost: LostWrite[] = []
  const headers: [number, number][] = [[JOURNAL_ENTRY_HEADER_BYTES - 16, JOURNAL_ENTRY_HEADER_BYTES]]
  let at = JOURNAL_ENTRY_HEADER_BYTES
  for (let i = 0; i < count; i++) {
    if (at + JOURNAL_ITEM_HEADER_BYTES > entry.length) return null
    const pathEnd = at + JOURNAL_ITEM_HEADER_BYTES + readU16(entry, at + 2)
    if (pathEnd > entry.length) return null
    headers.push([at, pathEnd])
    const path = new TextDecoder().decode(entry.subarray(at + JOURNAL_ITEM_HEADER_BYTES, pathEnd))
    let end = readU64(entry, at + 8)
    let next = pathEnd
    for (let ranges = readU32(entry, at + 4); ranges > 0; ranges--) {
      if (next + JOURNAL_RANGE_HEADER_BYTES > entry.length) return null
      headers.push([next, next + JOURNAL_RANGE_HEADER_BYTES])
      end = Math.max(end, readU64(entry, next) + readU32(entry, next + 8))
      next += JOURNAL_RANGE_HEADER_BYTES + readU32(entry, next + 8)
    }
    lost.push({ path, end })
    at = next
  }
  return at === entry.length ? { lost, headers } : null
}

/**
 * Corrects a single flipped header bit if that makes the checksum match. Skips entries that are too large to search.
 */
function correctFlippedBit(entry: Uint8Array, headers: ParsedItems['headers'], codec: Codec): void {
  let bytes = 0
  for (const [from, to] of headers) bytes += to - from
  if (bytes * 8 * entry.length > SEARCH_BYTES_MAX) return
  const sum = readU32(entry, 4)
  if (codec.crc32(entry.subarray(8)) === sum) return
  for (const [from, to] of headers)
    for (let at = from; at < to; at++)
      for (let bit = 1; bit < 256; bit <<= 1) {
        entry[at] ^= bit
        if (codec.crc32(entry.subarray(8)) === sum) return
        entry[at] ^= bit
      }
}

/** Returns the positions of the blocks in [from, end) that no entry in `taken` occupies. */
export function findUnoccupiedBlocks(
  from: number,
  end: number,
  taken: readonly { at: number; blockBytes: number }[],
): number[] {
  const inside = new Set<number>()
  for (const { at, blockBytes } of taken)
    for (let block = at; block < at + blockBytes; block += JOURNAL_BLOCK_BYTES) inside.add(block)
  const blocks: number[] = []
  for (let at = from; at < end; at += JOURNAL_BLOCK_BYTES) if (!inside.has(at)) blocks.push(at)
  return blocks
}
