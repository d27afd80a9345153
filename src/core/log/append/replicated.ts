// Batches that a follower got from its leader, checked before they are appended as they are: both checksums, the header and meta
// section, contiguity and the order of leader epochs. The leader is a peer, so what it sends is never trusted: the first batch that
// does not fit ends the append, and the follower decides whether to fetch again, to truncate or to begin anew.

import { isPlanted } from '../../base/index.ts'
import type { Codec } from '../../ports/index.ts'
import { baseOffsetOf, batchBytesOf, lastOffsetOf, leaderEpochOf, storedFault } from '../../record/index.ts'

/**
 * `misplaced`: the batch does not begin where the log ends, as when the leader has compacted what this replica has not. `older-epoch`: its
 * leader epoch is below that of the batch before. `newer-format`: both checksums are good, and a newer version wrote it. `damaged`: the
 * bytes changed on the way, contradict themselves, or end within a batch.
 */
export type ReplicatedFault = 'misplaced' | 'older-epoch' | 'newer-format' | 'damaged'

/**
 * The log now ends at `endOffset`. `begins-within`: nothing was taken. The log is empty, and its leader's was trimmed within its first
 * batch, which is kept whole: the log has to begin at `baseOffset`. `unavailable`: nothing was taken, as the log is closed, damaged or
 * being truncated.
 */
export type ReplicatedAppend =
  | { readonly kind: 'appended'; readonly endOffset: number }
  | { readonly kind: 'begins-within'; readonly baseOffset: number }
  | { readonly kind: 'refused'; readonly endOffset: number; readonly why: ReplicatedFault; readonly detail: string }
  | { readonly kind: 'unavailable'; readonly why: 'closed' | 'damaged' | 'truncating' }

interface ReplicatedLog {
  readonly startOffset: number
  readonly endOffset: number
  readonly latestEpoch: number
}

/** Hands each batch of `bytes` that fits behind `log` to `append`. The bytes belong to the log from here on. */
export function appendReplicated(
  log: ReplicatedLog,
  bytes: Uint8Array,
  codec: Codec,
  append: (batch: Uint8Array) => void,
): ReplicatedAppend {
  for (let at = 0; at < bytes.length;) {
    const fault = storedFault(bytes, at, bytes.length, codec)
    if (fault !== null && !(NARU_PLANTS && isPlanted('append-unchecked')))
      return refused(log, fault.kind === 'version' ? 'newer-format' : 'damaged', fault.detail)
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

function refused({ endOffset }: ReplicatedLog, why: ReplicatedFault, detail: string): ReplicatedAppend {
  return { kind: 'refused', endOffset, why, detail }
}
