// Replays the journal into its files at startup, before any file is read.
//
// Entries are applied in order. A deletion item cancels all earlier items for its path. A missing file is not
// recreated, because it was either deleted or its directory entry was never durable. Replay is idempotent, so a crash
// during replay needs no special handling.

import type { Disk, DiskFile } from '../../../foundation/ports/index.ts'
import type { JournalEntry } from './entry.ts'

type Item = JournalEntry['items'][number]

export interface JournalReplayStats {
  files: number
  bytes: number
}

export async function replayJournal(disk: Disk, entries: readonly JournalEntry[]): Promise<JournalReplayStats> {
  const itemsByPath = new Map<string, Item[]>()
  for (const { items } of entries)
    for (const item of items) {
      if (item.kind === 'forgotten') itemsByPath.delete(item.path)
      else itemsByPath.getOrInsertComputed(item.path, () => []).push(item)
    }
  const files: DiskFile[] = []
  let bytes = 0
  for (const [path, items] of itemsByPath) {
    if (!disk.exists(path)) continue
    const file = disk.open(path, 'write')
    files.push(file)
    for (const item of items) bytes += applyItem(file, item)
  }
  if (files.length > 0) await disk.sync(files)
  for (const file of files) file.close()
  return { files: files.length, bytes }
}

function applyItem(file: DiskFile, item: Item): number {
  if (item.kind === 'forgotten') return 0
  if (item.truncatedTo < file.size()) file.truncate(item.truncatedTo)
  let bytes = 0
  for (const [i, { position }] of item.ranges.entries()) {
    file.write(item.data[i], position)
    bytes += item.data[i].length
  }
  if (file.size() < item.size) file.truncate(item.size)
  return bytes
}
