// Reads the entries that the previous process left in the journal. Unreadable blocks are skipped, because most blocks
// of the journal hold obsolete data.

import { UNUSABLE_FOLDER_ADVICE } from '../storage-refusal.ts'
import { type Codec, DiskError, type DiskFile } from '../../../foundation/ports/index.ts'
import { JOURNAL_BLOCK_BYTES, declaredEntryBytesAt, decodeJournalEntry, type JournalEntry } from './entry.ts'
import { findUnoccupiedBlocks, type LostWrite, findLostWrites } from './lost-entries.ts'

/** File position of the first half of the journal. It follows the two header slots. */
export const JOURNAL_DATA_START_POSITION = 2 * JOURNAL_BLOCK_BYTES

interface FoundEntry extends JournalEntry {
  /** The entry's position in the journal file. */
  at: number
}

export interface JournalContent {
  /** The entries to replay, oldest first. */
  entries: readonly FoundEntry[]
  /** Number of entries that were durable but are now unreadable. */
  missing: number
  /** The files that the missing entries changed, or null if they cannot be determined. */
  lost: readonly LostWrite[] | null
}

export const EMPTY_JOURNAL_CONTENT: JournalContent = { entries: [], missing: 0, lost: [] }

/** Reads the journal's entries. Throws `DiskError('io')` if an unreadable block may contain an entry that is needed. */
export function readJournalContent(
  file: DiskFile,
  { salt, halfBytes }: { readonly salt: Uint8Array; readonly halfBytes: number },
  codec: Codec,
): JournalContent {
  const { bytes, refused } = readSkippingBadBlocks(file, file.size())
  const content = scanEntries(bytes, salt, codec)
  if (refused.size > 0 && (content.missing > 0 || mayHideNewer(bytes, content, salt, halfBytes, refused)))
    throw journalReadError(file)
  return content
}

export function journalReadError({ path }: DiskFile): DiskError {
  const advice = `Copy the data directory to another disk or, ${UNUSABLE_FOLDER_ADVICE}`
  return new DiskError('io', `the disk returned a read error for ${path}. ${advice}`)
}

/**
 * Reads the first `size` bytes. Blocks that return an I/O error are filled with zeros and their positions are reported.
 */
export function readSkippingBadBlocks(
  file: DiskFile,
  size: number,
): { bytes: Uint8Array; refused: ReadonlySet<number> } {
  const bytes = new Uint8Array(Math.min(size, file.size()))
  const refused = new Set<number>()
  for (let at = 0; at < bytes.length;) {
    at += readableFrom(file, bytes, at)
    if (at >= bytes.length) break
    at -= at % JOURNAL_BLOCK_BYTES
    refused.add(at)
    at += JOURNAL_BLOCK_BYTES
  }
  return { bytes, refused }
}

function readableFrom(file: DiskFile, into: Uint8Array, at: number): number {
  try {
    return file.read(into.subarray(at), at)
  } catch (error) {
    if (error instanceof DiskError) return 0
    throw error
  }
}

/**
 * Returns true if an unreadable block could contain an entry that is newer than all readable entries. Such an entry
 * would be either directly after the newest readable entry or at the start of the journal's other half.
 */
function mayHideNewer(
  bytes: Uint8Array,
  { entries }: JournalContent,
  salt: Uint8Array,
  halfBytes: number,
  refused: ReadonlySet<number>,
): boolean {
  const newest = entries.at(-1)
  const other =
    newest !== undefined && newest.at < JOURNAL_DATA_START_POSITION + halfBytes
      ? JOURNAL_DATA_START_POSITION + halfBytes
      : JOURNAL_DATA_START_POSITION
  return [newest === undefined ? other : newest.at + newest.blockBytes, other].some((from) => {
    const end =
      from + Math.max(declaredEntryBytesAt(bytes, from, salt, (newest?.sequence ?? -1) + 1), JOURNAL_BLOCK_BYTES)
    for (let at = from; at < end; at += JOURNAL_BLOCK_BYTES) if (refused.has(at)) return true
    return false
  })
}

/**
 * Scans all blocks for entries. The scan continues after an invalid block, because later entries show whether that
 * block is a torn final write or a corrupt durable entry. Each entry is synced before the next is written, so a gap in
 * the sequence means corruption.
 */
function scanEntries(bytes: Uint8Array, salt: Uint8Array, codec: Codec): JournalContent {
  const found: FoundEntry[] = []
  for (let at = JOURNAL_DATA_START_POSITION; at < bytes.length;) {
    const entry = decodeJournalEntry(bytes, at, salt, codec)
    if (entry !== null) found.push({ ...entry, at })
    at += entry?.blockBytes ?? JOURNAL_BLOCK_BYTES
  }
  found.sort((a, b) => a.sequence - b.sequence)
  const newest = found.at(-1)
  if (newest === undefined) return EMPTY_JOURNAL_CONTENT
  const entries = found.filter(({ sequence }) => sequence >= newest.oldestSequence)
  const missing = new Set<number>()
  for (let next = newest.oldestSequence, i = 0; next < newest.sequence; next++) {
    if (entries[i]?.sequence === next) i++
    else missing.add(next)
  }
  if (missing.size === 0) return { entries, missing: 0, lost: [] }
  const blocks = findUnoccupiedBlocks(JOURNAL_DATA_START_POSITION, bytes.length, found)
  return { entries, missing: missing.size, lost: findLostWrites(bytes, blocks, salt, missing, codec) }
}
