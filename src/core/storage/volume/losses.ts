// Records durable writes to a log that the write-ahead journal has lost. The record is stored in the log's folder
// before the journal is reset, because the broker may stop again before it has opened every log.
//
//   lost    one line of JSON, [{"path":"…","end":…},…], followed by a line with its CRC-32 in hex
//
// The log deletes this file once its recovery checkpoint reflects the loss.

import type { Codec, Disk } from '../../foundation/ports/index.ts'
import type { GroupCommit } from './group-commit.ts'
import { folderOf } from './path-map.ts'

export interface JournalDataLoss {
  readonly path: string
  /** The file's size before the loss. Null if it is unknown, in which case the newest bytes may be lost. */
  readonly end: number | null
}

export const JOURNAL_LOSSES_FILE = 'lost'
const encoder = new TextEncoder()
const decoder = new TextDecoder()

/** Adds each loss to the `lost` file in the folder of the affected log. Resolves when those files are durable. */
export async function recordJournalLosses(losses: readonly JournalDataLoss[], disk: Disk, codec: Codec): Promise<void> {
  for (const [folder, fresh] of Map.groupBy(losses, ({ path }) => folderOf(path))) {
    if (!disk.exists(folder)) continue
    const path = `${folder}/${JOURNAL_LOSSES_FILE}`
    const line = JSON.stringify([...readJournalLosses(folder, disk, codec), ...fresh])
    const file = disk.open(`${path}.new`, 'create')
    file.truncate(0)
    file.write(encoder.encode(`${line}\n${formatChecksum(line, codec)}`), 0)
    await disk.sync([file])
    file.close()
    disk.rename(`${path}.new`, path)
    await disk.syncFolder(folder)
  }
}

export function readJournalLosses(folder: string, disk: Disk, codec: Codec): readonly JournalDataLoss[] {
  const path = `${folder}/${JOURNAL_LOSSES_FILE}`
  if (!disk.exists(path)) return []
  const file = disk.open(path, 'read')
  const bytes = new Uint8Array(file.size())
  file.read(bytes, 0)
  file.close()
  const [line, sum] = decoder.decode(bytes).split('\n')
  return sum === formatChecksum(line, codec) ? (JSON.parse(line) as JournalDataLoss[]) : [{ path: folder, end: null }]
}

/**
 * Deletes the folder's `lost` file, which lists the writes that the journal lost. Resolves when the deletion is
 * durable.
 */
export async function clearJournalLosses(folder: string, disk: Disk, commits: GroupCommit): Promise<void> {
  if (!disk.exists(`${folder}/${JOURNAL_LOSSES_FILE}`)) return
  disk.remove(`${folder}/${JOURNAL_LOSSES_FILE}`)
  await commits.syncNow([], [folder])
}

function formatChecksum(line: string, codec: Codec): string {
  return codec.crc32(encoder.encode(line)).toString(16)
}
