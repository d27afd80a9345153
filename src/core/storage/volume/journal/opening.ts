// Opens the journal at startup: replays the previous process's entries, records any lost writes for the affected logs,
// and creates an empty journal. If the volume has no space for the smallest journal, every file is synced directly.

import { type Codec, type Disk, DiskError, type EventLogger, type Random } from '../../../foundation/ports/index.ts'
import { JOURNAL_BLOCK_BYTES } from './entry.ts'
import { replayJournal } from './replay.ts'
import { recordJournalLosses } from '../losses.ts'
import { JOURNAL_REGION_BYTES_MIN, WriteAheadJournal, JOURNAL_PATH } from './journal.ts'

export interface JournalDependencies {
  codec: Codec
  random: Random
  events: EventLogger
}

/** Maximum fraction of the volume that both journal halves may use together. */
const VOLUME_SHARE = 1 / 64

/** Replays the old journal and creates a new one. Returns null if there is no space for it. */
export async function openJournal(
  disk: Disk,
  { codec, random, events }: JournalDependencies,
  halfBytesMax: number,
  isJournaled: (path: string) => boolean,
): Promise<WriteAheadJournal | null> {
  const { entries, missing, lost } = WriteAheadJournal.read(disk, codec)
  if (missing > 0) {
    const files = lost === null ? 'unknown' : lost.map(({ path }) => path).join(' ')
    events.error('journal-damaged', { missingEntries: missing, readableEntries: entries.length, files })
  }
  if (entries.length > 0) events.info('journal-replayed', { ...(await replayJournal(disk, entries)) })
  const losses = lost ?? Array.from(filesBelow(disk, ''), (path) => ({ path, end: null }))
  await recordJournalLosses(
    losses.filter(({ path }) => isJournaled(path)),
    disk,
    codec,
  )
  const halfBytes = Math.min(halfBytesMax, roundDownToBlocks((disk.space().totalBytes * VOLUME_SHARE) / 2))
  let journal: WriteAheadJournal | null = null
  try {
    if (halfBytes >= JOURNAL_REGION_BYTES_MIN) journal = await WriteAheadJournal.create(disk, codec, random, halfBytes)
  } catch (error) {
    if (!(error instanceof DiskError && error.code === 'no-space')) throw error
  }
  if (journal !== null) return journal
  events.warn('journal-off', { halfBytes, freeBytes: disk.space().freeBytes })
  // Delete the old journal, so that it cannot be replayed over later writes.
  disk.remove(JOURNAL_PATH)
  await disk.syncFolder('')
  return null
}

function* filesBelow(disk: Disk, folder: string): Iterable<string> {
  for (const name of disk.list(folder)) {
    const path = folder === '' ? name : `${folder}/${name}`
    yield path
    yield* filesBelow(disk, path)
  }
}

function roundDownToBlocks(bytes: number): number {
  return Math.floor(bytes / JOURNAL_BLOCK_BYTES) * JOURNAL_BLOCK_BYTES
}
