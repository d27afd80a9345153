// Validates the batches that a follower received from its leader and appends them unchanged. It checks both checksums,
// the header and meta section, offset contiguity and leader epoch order. Data from a peer is never trusted: the append
// stops at the first invalid batch, and the follower then decides whether to refetch, truncate or reset its log.

import { isBugInjected } from '../../../foundation/base/index.ts'
import type { Codec } from '../../../foundation/ports/index.ts'
import { baseOffsetOf, batchBytesOf, lastOffsetOf, leaderEpochOf, validateStoredBatch } from '../../record/index.ts'

/**
 * The reason why a replicated batch was rejected:
 * - `misplaced`: it does not start at the log end offset, for example because only the leader has compacted the range.
 * - `older-epoch`: its leader epoch is lower than that of the previous batch.
 * - `newer-format`: both checksums are valid, but a newer version wrote it.
 * - `damaged`: it was corrupted in transit, is inconsistent or is incomplete.
 */
export type ReplicatedBatchError = 'misplaced' | 'older-epoch' | 'newer-format' | 'damaged'

/**
 * The result of appending replicated batches. `endOffset` is the new log end offset. Two results append nothing:
 * - `begins-within`: the log is empty and starts inside the leader's first batch. It must be reset to `baseOffset`,
 *   because batches are not split.
 * - `unavailable`: the log is closed, corrupt or being truncated.
 */
export type ReplicatedAppendResult =
  | { readonly kind: 'appended'; readonly endOffset: number }
  | { readonly kind: 'begins-within'; readonly baseOffset: number }
  | {
      readonly kind: 'refused'
      readonly endOffset: number
      readonly why: ReplicatedBatchError
      readonly detail: string
    }
  | { readonly kind: 'unavailable'; readonly why: 'closed' | 'damaged' | 'truncating' }

interface ReplicatedLog {
  readonly startOffset: number
  readonly endOffset: number
  readonly latestEpoch: number
}

/** Calls `append` for each valid batch in `bytes` that continues `log`. The log takes ownership of the buffer. */
export function appendReplicatedBatches(
  log: ReplicatedLog,
  bytes: Uint8Array,
  codec: Codec,
  append: (batch: Uint8Array) => void,
): ReplicatedAppendResult {
  for (let at = 0; at < bytes.length;) {
    const error = validateStoredBatch(bytes, at, bytes.length, codec)
    if (error !== null && !(NARU_INJECT_BUGS && isBugInjected('append-unchecked')))
      return refused(log, error.kind === 'version' ? 'newer-format' : 'damaged', error.detail)
    const base = baseOffsetOf(bytes, at)
    const isWithin = base < log.endOffset && log.endOffset <= lastOffsetOf(bytes, at)
    if (isWithin && log.startOffset === log.endOffset) return { kind: 'begins-within', baseOffset: base }
    if (base !== log.endOffset) return refused(log, 'misplaced', `expected offset ${log.endOffset}, found ${base}`)
    if (lastOffsetOf(bytes, at) >= Number.MAX_SAFE_INTEGER) return refused(log, 'damaged', 'offsets exceed 2^53')
    const epoch = leaderEpochOf(bytes, at)
    if (epoch < log.latestEpoch)
      return refused(
        log,
        'older-epoch',
        `leader epoch ${epoch} is older than the latest epoch in the log (${log.latestEpoch})`,
      )
    const next = at + batchBytesOf(bytes, at)
    append(bytes.subarray(at, next))
    at = next
  }
  return { kind: 'appended', endOffset: log.endOffset }
}

function refused({ endOffset }: ReplicatedLog, why: ReplicatedBatchError, detail: string): ReplicatedAppendResult {
  return { kind: 'refused', endOffset, why, detail }
}
