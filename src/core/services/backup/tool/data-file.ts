// Describes the batches of a new data file for the manifest.

import {
  appendedAtOf,
  baseOffsetOf,
  batchBytesOf,
  lastOffsetOf,
  leaderEpochOf,
  recordCountOf,
} from '../../../storage/record/index.ts'
import type { BackupToolContext } from './context.ts'
import { type DataFile, randomId } from './manifest.ts'

/** A copied file is written once it has reached this size, and a merged file does not exceed it. */
export const FILE_BYTES = 8 * 1024 * 1024

/** `bytes` has at least one batch. */
export function describeDataFile(
  { codec, random }: BackupToolContext,
  bytes: Uint8Array,
  { isStable, compactedOffset }: Pick<DataFile, 'isStable' | 'compactedOffset'>,
): DataFile {
  let lastAt = 0
  let records = 0
  let lastRecords: DataFile['lastRecords']
  for (let at = 0; at < bytes.length; at += batchBytesOf(bytes, at)) {
    lastAt = at
    records += recordCountOf(bytes, at)
    if (recordCountOf(bytes, at) > 0)
      lastRecords = { endOffset: lastOffsetOf(bytes, at) + 1, appendedAt: appendedAtOf(bytes, at) }
  }
  return {
    id: randomId(random),
    offset: baseOffsetOf(bytes, 0),
    endOffset: lastOffsetOf(bytes, lastAt) + 1,
    bytes: bytes.length,
    crc32: codec.crc32(bytes),
    records,
    isStable,
    lastEpoch: leaderEpochOf(bytes, lastAt),
    lastAppendedAt: appendTimeOfRecords(bytes, lastAt),
    ...(recordCountOf(bytes, lastAt) === 0 && { lastRecords }),
    compactedOffset,
  }
}

/** Returns the append time of a batch, or null if it is empty. */
export function appendTimeOfRecords(bytes: Uint8Array, at: number): number | null {
  return recordCountOf(bytes, at) === 0 ? null : appendedAtOf(bytes, at)
}

export function lowestCompactedOffset(files: readonly DataFile[]): number {
  return files.reduce((lowest, { compactedOffset = 0 }) => Math.min(lowest, compactedOffset), Infinity)
}
