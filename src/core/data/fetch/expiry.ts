// Hides batches whose TTL has expired. They remain in the log until retention deletes them, but readers receive empty
// batches instead. Aborted transactions are hidden in the same way. The check runs on delivery, so it also covers
// remote, buffered and archived batches.

import type { Codec } from '../../foundation/ports/index.ts'
import { maskHiddenBatches } from '../../storage/partition/index.ts'
import { appendedAtOf, hasTtl, ttlMsOf } from '../../storage/record/index.ts'
import type { PartitionReader } from '../contracts/index.ts'

/** Whether the TTL of the batch at byte position `at` has expired. */
export function isBatchExpired(
  batches: Uint8Array,
  at: number,
  reader: Pick<PartitionReader, 'wallMsOf'>,
  nowMs: number,
): boolean {
  const ttlMs = ttlMsOf(batches, at)
  return ttlMs > 0 && reader.wallMsOf(appendedAtOf(batches, at)) + ttlMs <= nowMs
}

/** Returns a copy in which expired batches are empty, or the same bytes if none has expired. */
export function hideExpiredBatches(
  batches: Uint8Array,
  reader: Pick<PartitionReader, 'wallMsOf'>,
  nowMs: number,
  codec: Codec,
): Uint8Array {
  if (!hasTtl(batches)) return batches
  const isHidden = (bytes: Uint8Array, at: number): boolean => isBatchExpired(bytes, at, reader, nowMs)
  return maskHiddenBatches(batches, isHidden, codec, (bytes) => new Uint8Array(bytes))
}
