// Counts what a backup contains.

import { isInternalName, type TopicId } from '../../../foundation/base/index.ts'
import type { Codec } from '../../../foundation/ports/index.ts'
import { baseOffsetOf, batchBytesOf, lastOffsetOf, recordCountOf, RecordReader } from '../../../storage/record/index.ts'
import type { BackupToolContext } from './context.ts'
import type { Manifest } from './manifest.ts'

export interface BackupSummary {
  readonly id: string
  readonly clusterId: string
  readonly createdAt: string
  /** The number of topics, excluding internal topics. */
  readonly topics: number
  /** The number of records in these topics. It excludes those that a data file has below the log start offset. */
  readonly records: number
  readonly files: number
  readonly bytes: number
}

export function summarizeBackup({ formatTime }: BackupToolContext, manifest: Manifest, records: number): BackupSummary {
  return {
    id: manifest.id,
    clusterId: manifest.clusterId,
    createdAt: formatTime(manifest.createdAt),
    topics: userTopicIds(manifest).size,
    records,
    files: manifest.partitions.reduce((sum, { files }) => sum + files.length, 0),
    bytes: totalFileBytes(manifest),
  }
}

export function userTopicIds({ topics }: Manifest): Set<TopicId> {
  return new Set(topics.filter(({ name }) => !isInternalName(name)).map(({ id }) => id))
}

export function totalFileBytes({ partitions }: Manifest): number {
  return partitions.flatMap(({ files }) => files).reduce((sum, { bytes }) => sum + bytes, 0)
}

/** Counts the records at or above the offset `from`, in the batches for which `includes` returns true. */
export function countRecords(
  bytes: Uint8Array,
  from: number,
  codec: Codec,
  includes: (at: number) => boolean = () => true,
): number {
  let count = 0
  for (let at = 0; at < bytes.length; at += batchBytesOf(bytes, at)) {
    if (lastOffsetOf(bytes, at) < from || recordCountOf(bytes, at) === 0 || !includes(at)) continue
    count += recordCountOf(bytes, at)
    if (baseOffsetOf(bytes, at) >= from) continue
    const reader = new RecordReader()
    if (!reader.open(bytes, at, codec)) continue
    while ((reader.next()?.offset ?? from) < from) count--
  }
  return count
}
