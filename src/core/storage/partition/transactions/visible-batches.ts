// Prepares stored batches for readers. Each hidden batch is replaced by an empty batch with the same offsets, as
// compaction would leave it. Local and remote readers then skip it without any knowledge of transactions.

import type { Codec } from '../../../foundation/ports/index.ts'
import {
  appendedAtOf,
  baseOffsetOf,
  BATCH_HEADER_BYTES,
  batchBytesOf,
  createEmptyBatch,
  lastOffsetOf,
  leaderEpochOf,
} from '../../record/index.ts'

/** Returns whether the batch at `at` is hidden from readers. */
export type HiddenBatchPredicate = (bytes: Uint8Array, at: number) => boolean

/** The largest offset delta of a batch, which is stored in 16 bits. */
const DELTA_MAX = 0xffff

/** Consecutive hidden batches with the same leader epoch. */
interface HiddenRun {
  readonly baseOffset: number
  lastOffset: number
  readonly appendedAt: number
  readonly leaderEpoch: number
}

/**
 * Replaces hidden batches with empty ones. Returns `bytes` unchanged if no batch is hidden. Otherwise writes the result
 * to a buffer from `allocate`. The result is never longer than `bytes`.
 */
export function maskHiddenBatches(
  bytes: Uint8Array,
  isHidden: HiddenBatchPredicate,
  codec: Codec,
  allocate: (bytes: number) => Uint8Array,
): Uint8Array {
  let into: Uint8Array | null = null
  let length = 0
  const put = (from: Uint8Array, start: number, end: number): void => {
    into ??= allocate(bytes.length)
    codec.copy(into, length, from, start, end)
    length += end - start
  }
  const putEmpty = (one: HiddenRun): void => put(emptyOf(one, codec), 0, BATCH_HEADER_BYTES)
  let run: HiddenRun | null = null
  let visibleAt = 0
  for (let at = 0; at < bytes.length; at += batchBytesOf(bytes, at)) {
    if (!isHidden(bytes, at)) {
      if (run === null) continue
      putEmpty(run)
      run = null
      visibleAt = at
    } else if (run === null) {
      put(bytes, visibleAt, at)
      run = runAt(bytes, at)
    } else if (!tryExtendRun(run, bytes, at)) {
      putEmpty(run)
      run = runAt(bytes, at)
    }
  }
  if (run !== null) putEmpty(run)
  else if (into === null) return bytes
  else put(bytes, visibleAt, bytes.length)
  return into!.subarray(0, length)
}

function runAt(bytes: Uint8Array, at: number): HiddenRun {
  return {
    baseOffset: baseOffsetOf(bytes, at),
    lastOffset: lastOffsetOf(bytes, at),
    appendedAt: appendedAtOf(bytes, at),
    leaderEpoch: leaderEpochOf(bytes, at),
  }
}

/** Adds the batch to the run of hidden batches if it fits. Returns true if the batch was added. */
function tryExtendRun(run: HiddenRun, bytes: Uint8Array, at: number): boolean {
  const lastOffset = lastOffsetOf(bytes, at)
  if (leaderEpochOf(bytes, at) !== run.leaderEpoch || lastOffset - run.baseOffset > DELTA_MAX) return false
  run.lastOffset = lastOffset
  return true
}

function emptyOf({ baseOffset, lastOffset, appendedAt, leaderEpoch }: HiddenRun, codec: Codec): Uint8Array {
  return createEmptyBatch(baseOffset, lastOffset - baseOffset, appendedAt, leaderEpoch, codec, true)
}
