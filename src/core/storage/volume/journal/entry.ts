// The format of a write-ahead journal entry, which holds the changes to a set of files since each was last durable.
//
//   entry, block-aligned:  0 u32 magic  4 u32 CRC of 8…end  8 8 B salt  16 u64 sequence  24 u64 oldestSequence
//                         32 u32 bodyBytes  36 u32 itemCount  40 items
//   item:   u16 kind  u16 pathBytes  u32 rangeCount  u64 size  u64 truncatedTo  path  ranges
//   range:  u64 position  u32 bytes  data
//
// Sequence numbers are consecutive. Replay starts at `oldestSequence`, because older changes are durable in the files
// themselves. The salt is secret and regenerated at each startup, so neither entries from an earlier run nor client
// data can be mistaken for a current entry.

import {
  assert,
  equalBytes,
  readU16,
  readU32,
  readU64,
  writeU16,
  writeU32,
  writeU64,
} from '../../../foundation/base/index.ts'
import type { Codec } from '../../../foundation/ports/index.ts'

/**
 * The unit that a device writes atomically. Entries never share a block, so a torn write of one entry cannot corrupt an
 * older entry.
 */
export const JOURNAL_BLOCK_BYTES = 4096
export const JOURNAL_SALT_BYTES = 8

export const JOURNAL_ENTRY_MAGIC = 0x314c4a4e
export const JOURNAL_ENTRY_HEADER_BYTES = 40
export const JOURNAL_ITEM_HEADER_BYTES = 24
export const JOURNAL_RANGE_HEADER_BYTES = 12
const PATH_BYTES_MAX = 0xffff
/** Maximum number of UTF-8 bytes per UTF-16 code unit. */
const UTF8_BYTES_MAX = 3
const encoder = new TextEncoder()
const KIND_WRITTEN = 1
const KIND_FORGOTTEN = 2

export interface FileByteRange {
  position: number
  end: number
}

/**
 * Changes to one file. Replay truncates it to `truncatedTo` if it is longer, writes the ranges, and extends it to
 * `size`.
 */
export interface JournalWriteItem {
  kind: 'written'
  path: string
  truncatedTo: number
  size: number
  ranges: readonly FileByteRange[]
}

/** Records that a file was deleted, so earlier entries do not apply to a new file at the same path. */
export interface JournalDeleteItem {
  kind: 'forgotten'
  path: string
}

export type JournalItem = JournalWriteItem | JournalDeleteItem

export interface JournalEntry {
  sequence: number
  oldestSequence: number
  /** Size of the entry, including padding to the next block boundary. */
  blockBytes: number
  items: readonly (JournalItem & { data: readonly Uint8Array[] })[]
}

/** Returns an upper bound on the size of an entry with these items. */
export function maxJournalEntryBytes(items: readonly JournalItem[]): number {
  let bytes = JOURNAL_ENTRY_HEADER_BYTES
  for (const item of items) {
    bytes += JOURNAL_ITEM_HEADER_BYTES + item.path.length * UTF8_BYTES_MAX
    if (item.kind === 'written')
      for (const { position, end } of item.ranges) bytes += JOURNAL_RANGE_HEADER_BYTES + end - position
  }
  return roundUpToBlocks(bytes)
}

export function roundUpToBlocks(bytes: number): number {
  return Math.ceil(bytes / JOURNAL_BLOCK_BYTES) * JOURNAL_BLOCK_BYTES
}

/**
 * Encodes an entry at the start of `into`, which must hold `maxJournalEntryBytes(items)`. Returns the size, padded to
 * full blocks. `fill` supplies the data of each range.
 */
export function encodeJournalEntry(
  into: Uint8Array,
  items: readonly JournalItem[],
  stamp: { sequence: number; oldestSequence: number; salt: Uint8Array },
  codec: Codec,
  fill: (path: string, position: number, data: Uint8Array) => void,
): number {
  let at = JOURNAL_ENTRY_HEADER_BYTES
  for (const item of items) at = encodeItem(into, at, item, fill)
  writeU32(into, 0, JOURNAL_ENTRY_MAGIC)
  into.set(stamp.salt, 8)
  writeU64(into, 16, stamp.sequence)
  writeU64(into, 24, stamp.oldestSequence)
  writeU32(into, 32, at - JOURNAL_ENTRY_HEADER_BYTES)
  writeU32(into, 36, items.length)
  writeU32(into, 4, codec.crc32(into.subarray(8, at)))
  const bytes = roundUpToBlocks(at)
  into.fill(0, at, bytes)
  return bytes
}

function encodeItem(
  into: Uint8Array,
  start: number,
  item: JournalItem,
  fill: (path: string, position: number, data: Uint8Array) => void,
): number {
  const path = encoder.encode(item.path)
  assert(path.length <= PATH_BYTES_MAX, 'a path too long for the journal')
  const ranges = item.kind === 'written' ? item.ranges : []
  writeU16(into, start, item.kind === 'written' ? KIND_WRITTEN : KIND_FORGOTTEN)
  writeU16(into, start + 2, path.length)
  writeU32(into, start + 4, ranges.length)
  writeU64(into, start + 8, item.kind === 'written' ? item.size : 0)
  writeU64(into, start + 16, item.kind === 'written' ? item.truncatedTo : 0)
  into.set(path, start + JOURNAL_ITEM_HEADER_BYTES)
  let at = start + JOURNAL_ITEM_HEADER_BYTES + path.length
  for (const { position, end } of ranges) {
    writeU64(into, at, position)
    writeU32(into, at + 8, end - position)
    at += JOURNAL_RANGE_HEADER_BYTES
    fill(item.path, position, into.subarray(at, at + end - position))
    at += end - position
  }
  return at
}

/**
 * Returns the declared size of the entry at `at`, even if it is corrupt. Returns 0 if its salt or sequence number does
 * not match.
 */
export function declaredEntryBytesAt(bytes: Uint8Array, at: number, salt: Uint8Array, sequence: number): number {
  const hasSequence = at + JOURNAL_ENTRY_HEADER_BYTES <= bytes.length && readU64(bytes, at + 16) === sequence
  if (!hasSequence || !equalBytes(bytes.subarray(at + 8, at + 8 + JOURNAL_SALT_BYTES), salt)) return 0
  return roundUpToBlocks(JOURNAL_ENTRY_HEADER_BYTES + readU32(bytes, at + 32))
}

/** Decodes the entry at `at`. Returns null if there is no intact entry with this salt. */
export function decodeJournalEntry(bytes: Uint8Array, at: number, salt: Uint8Array, codec: Codec): JournalEntry | null {
  if (at + JOURNAL_ENTRY_HEADER_BYTES > bytes.length || readU32(bytes, at) !== JOURNAL_ENTRY_MAGIC) return null
  if (!equalBytes(bytes.subarray(at + 8, at + 8 + JOURNAL_SALT_BYTES), salt)) return null
  const end = at + JOURNAL_ENTRY_HEADER_BYTES + readU32(bytes, at + 32)
  if (end > bytes.length || codec.crc32(bytes.subarray(at + 8, end)) !== readU32(bytes, at + 4)) return null
  const items: JournalEntry['items'][number][] = []
  let next = at + JOURNAL_ENTRY_HEADER_BYTES
  for (let i = readU32(bytes, at + 36); i > 0; i--) {
    const ranges: FileByteRange[] = []
    const data: Uint8Array[] = []
    const pathEnd = next + JOURNAL_ITEM_HEADER_BYTES + readU16(bytes, next + 2)
    const path = new TextDecoder().decode(bytes.subarray(next + JOURNAL_ITEM_HEADER_BYTES, pathEnd))
    let dataAt = pathEnd
    for (let left = readU32(bytes, next + 4); left > 0; left--) {
      const position = readU64(bytes, dataAt)
      const length = readU32(bytes, dataAt + 8)
      dataAt += JOURNAL_RANGE_HEADER_BYTES
      ranges.push({ position, end: position + length })
      data.push(bytes.subarray(dataAt, dataAt + length))
      dataAt += length
    }
    if (readU16(bytes, next) === KIND_FORGOTTEN) items.push({ kind: 'forgotten', path, data })
    else
      items.push({
        kind: 'written',
        path,
        size: readU64(bytes, next + 8),
        truncatedTo: readU64(bytes, next + 16),
        ranges,
        data,
      })
    next = dataAt
  }
  return {
    sequence: readU64(bytes, at + 16),
    oldestSequence: readU64(bytes, at + 24),
    blockBytes: roundUpToBlocks(end - at),
    items,
  }
}
