// Reads one page of entries. A page scans at most the streams of one owner, whose sizes are limited.

import type { AttemptsListed, ListAttemptsCommand } from './commands.ts'
import { BATCH_ENTRIES_MAX, type BatchedEntry, EntryBatchBuilder, expandEntry } from './entry-batch.ts'
import type { StoredBatch } from './records.ts'
import { poolOfStream, STREAM_POOLS } from './stream.ts'

interface FoundEntry {
  readonly entry: BatchedEntry
  readonly texts: readonly string[]
  /** Orders the entries of a stream. */
  readonly position: number
}

/** Merges the streams by time. `batchesOf` returns the batches of a stream, oldest first. */
export function listEntries(
  command: ListAttemptsCommand,
  batchesOf: (stream: string) => readonly StoredBatch[],
  now: number,
): AttemptsListed {
  const before = command.streams.map((_, i) => command.before[i] ?? Number.MAX_SAFE_INTEGER)
  const readers = command.streams.map((stream, i) => findEntries(batchesOf(stream), before[i], command, now))
  const heads = readers.map((reader) => reader.next().value)
  const page = new EntryBatchBuilder()
  for (;;) {
    const times = heads.map((head) => head?.entry.at ?? -1)
    const i = times.indexOf(Math.max(...times))
    const newest = heads[i]
    if (newest === undefined || page.isFull || page.count === command.limit)
      return { kind: 'attempts-listed', ...page.finish(), before, isMore: newest !== undefined }
    page.add(expandEntry(newest.entry, newest.texts))
    before[i] = newest.position
    heads[i] = readers[i].next().value
  }
}

function* findEntries(
  batches: readonly StoredBatch[],
  before: number,
  { partition, offset, isDelivered, subject }: ListAttemptsCommand,
  now: number,
): Generator<FoundEntry, undefined> {
  for (let b = batches.length - 1; b >= 0; b--) {
    const { id, entries, texts, stream } = batches[b]
    const { keptMs } = STREAM_POOLS[poolOfStream(stream)]
    const first = id * BATCH_ENTRIES_MAX
    for (let i = Math.min(entries.length, before - first) - 1; i >= 0; i--) {
      const entry = entries[i]
      const isWanted =
        (offset === undefined || coversOffset(entry, offset)) &&
        (subject === undefined || texts[entry.subject ?? -1] === subject) &&
        (partition === undefined || entry.partition === partition) &&
        (isDelivered === undefined || (entry.outcome === 'delivered') === isDelivered) &&
        now - entry.at < keptMs
      if (isWanted) yield { entry, texts, position: first + i }
    }
  }
}

function coversOffset({ offset = Infinity, count = 1 }: BatchedEntry, wanted: number): boolean {
  return offset <= wanted && wanted < offset + count
}
