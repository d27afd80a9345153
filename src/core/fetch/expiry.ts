// Batches whose time is over. They stay in the log until retention takes them, and reach no reader: empty batches stand for them, as for
// what a transaction has aborted. It is looked at where records are handed out, so it holds through any broker, for what has waited here,
// and for what lies in the archive.

import type { Codec } from '../ports/index.ts'
import { shownBatches } from '../partition/index.ts'
import { appendedAtOf, hasTtl, ttlMsOf } from '../record/index.ts'
import type { Place } from '../contracts/index.ts'

/** Whether readers do not get the batch at `at` any more. */
export function isExpired(batches: Uint8Array, at: number, place: Pick<Place, 'wallMsOf'>, nowMs: number): boolean {
  const ttlMs = ttlMsOf(batches, at)
  return ttlMs > 0 && place.wallMsOf(appendedAtOf(batches, at)) + ttlMs <= nowMs
}

/** The same bytes where nothing has expired, else others. */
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
