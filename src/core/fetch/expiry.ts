// Hides batches whose TTL has expired. They remain in the log until retention deletes them, but readers receive empty
// batches instead, as for aborted transactions. The check runs on delivery, so it also covers remote, buffered and
// archived batches.

import type { Codec } from '../ports/index.ts'
import { shownBatches } from '../partition/index.ts'
import { appendedAtOf, hasTtl, ttlMsOf } from '../record/index.ts'
import type { Place } from '../contracts/index.ts'

/** Whether the TTL of the batch at byte position `at` has expired. */
export function isExpired(batches: Uint8Array, at: number, place: Pick<Place, 'wallMsOf'>, nowMs: number): boolean {
  const ttlMs = ttlMsOf(batches, at)
  return ttlMs > 0 && place.wallMsOf(appendedAtOf(batches, at)) + ttlMs <= nowMs
}

/** Returns a copy in which expired batches are empty, or the same bytes if none has expired. */
export function withoutExpired(
  batches: Uint8Array,
  place: Pick<Place, 'wallMsOf'>,
  nowMs: number,
  codec: Codec,
): Uint8Array {
  if (!hasTtl(batches)) return batches
  const isHidden = (bytes: Uint8Array, at: number): boolean => isExpired(bytes, at, place, nowMs)
  return shownBatches(batches, isHidden, codec, (bytes) => new Uint8Array(bytes))
}
