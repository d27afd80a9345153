// What the journal of the disk has lost of a log: bytes that had been durable, and that it cannot give back. That is noted in the folder
// of the log before the journal begins anew, for a start that finds it may end before it has opened all logs.
//
//   lost    a line of JSON, [{"path":"…","end":…},…], and on the next its CRC-32 in hex
//
// The log removes the note once its own mark says what is missing.

import type { Codec, Disk } from '../ports/index.ts'
import type { GroupCommit } from './group-commit.ts'
import { folderOf } from './path-map.ts'

export interface Loss {
  readonly path: string
  /** The file had bytes up to here. Null: that is not known, and it may have lost its newest ones. */
  readonly end: number | null
}

const NAME = 'lost'
const encoder = new TextEncoder()
const decoder = new TextDecoder()

/** Durable when this resolves. */
export async function noteLosses(losses: readonly Loss[], disk: Disk, codec: Codec): Promise<void> {
  for (const [folder, fresh] of Map.groupBy(losses, ({ path }) => folderOf(path))) {
    if (!disk.exists(folder)) continue
    const path = `${folder}/${NAME}`
    const line = JSON.stringify([...lossesIn(folder, disk, codec), ...fresh])
    const file = disk.open(`${path}.new`, 'create')
    file.truncate(0)
    file.write(encoder.encode(`${line}\n${sumOf(line, codec)}`), 0)
    await disk.sync([file])
    file.close()
    disk.rename(`${path}.new`, path)
    await disk.syncFolder(folder)
  }
}

export function lossesIn(folder: string, disk: Disk, codec: Codec): readonly Loss[] {
  const path = `${folder}/${NAME}`
  if (!disk.exists(path)) return []
  const file = disk.open(path, 'read')
  const bytes = new Uint8Array(file.size())
  file.read(bytes, 0)
  file.close()
  const [line, sum] = decoder.decode(bytes).split('\n')
  return sum === sumOf(line, codec) ? (JSON.parse(line) as Loss[]) : [{ path: folder, end: null }]
}

/** Durable when this resolves. */
export async function forgetLosses(folder: string, disk: Disk, commits: GroupCommit): Promise<void> {
  if (!disk.exists(`${folder}/${NAME}`)) return
  disk.remove(`${folder}/${NAME}`)
  await commits.syncNow([], [folder])
}

function sumOf(line: string, codec: Codec): string {
  return codec.crc32(encoder.encode(line)).toString(16)
}
