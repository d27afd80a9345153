// The index lists each data file of a location once, with the first and the last point that use it. Points have
// consecutive sequence numbers, so the index gives the files of every point, and the files that no point needs.

import type { TopicPartitionId } from '../../../cluster/metadata/index.ts'
import {
  type DataFile,
  dataFileName,
  type FileIndex,
  type IndexedFile,
  type PartitionBackupManifest,
  type Point,
  topicPartitionMapKey,
} from './manifest.ts'

/** Adds the point `sequence`, which must directly follow the newest point of the index. */
export function addPoint(index: FileIndex, sequence: number, copies: readonly PartitionBackupManifest[]): FileIndex {
  const [before, after] = [byPartition(index), byPartition(copies)]
  return Array.from(byPartition([...index, ...copies]), ([key, { topicId, partition }]) => {
    const added = new Map(after.get(key)?.files.map((file) => [file.id, file]))
    const entries: IndexedFile[] = []
    for (const entry of before.get(key)?.entries ?? []) {
      const staysInUse = entry.last === undefined && isSameDescription(entry.file, added.get(entry.file.id))
      if (staysInUse) added.delete(entry.file.id)
      entries.push(staysInUse ? entry : { ...entry, last: entry.last ?? sequence - 1 })
    }
    for (const file of added.values()) entries.push({ first: sequence, file })
    return { topicId, partition, entries: entries.sort((a, b) => a.file.offset - b.file.offset) }
  })
}

/** Returns the sequence number of each point. `points` are newest first, and the first has the number `newest`. */
export function sequencesOf(points: readonly Point[], newest: number): number[] {
  let sequence = newest + 1
  return points.map(({ skipped = 0 }) => (sequence -= 1 + skipped))
}

/** Removes the files that none of the points with these sequence numbers uses. They must be in descending order. */
export function retainPoints(index: FileIndex, sequences: readonly number[]): FileIndex {
  const isUsed = ({ first, last = Infinity }: IndexedFile): boolean => {
    let [low, high] = [0, sequences.length]
    while (low < high) {
      const middle = (low + high) >>> 1
      if (sequences[middle] > last) low = middle + 1
      else high = middle
    }
    return sequences[low] >= first
  }
  return index
    .map((one) => ({ ...one, entries: one.entries.filter(isUsed) }))
    .filter(({ entries }) => entries.length > 0)
}

/** Gives the partitions of the point `sequence` their files. */
export function withIndexedFiles(
  index: FileIndex,
  sequence: number,
  copies: readonly PartitionBackupManifest[],
): PartitionBackupManifest[] {
  const indexed = byPartition(index)
  return copies.map((copy) => {
    const entries = indexed.get(topicPartitionMapKey(copy))?.entries ?? []
    const used = entries.filter(({ first, last = Infinity }) => first <= sequence && sequence <= last)
    return { ...copy, files: used.map(({ file }) => file) }
  })
}

export function indexedFileNames(index: FileIndex): Set<string> {
  return new Set(index.flatMap((one) => one.entries.map(({ file }) => dataFileName(one, file))))
}

/** A run that reads the same batches again keeps their file, but can describe it differently. */
function isSameDescription(a: DataFile, b: DataFile | undefined): boolean {
  return a === b || JSON.stringify(a) === JSON.stringify(b)
}

function byPartition<Item extends TopicPartitionId>(items: readonly Item[]): Map<string, Item> {
  return new Map(items.map((item) => [topicPartitionMapKey(item), item]))
}
