// Fetches the batches for a corrupt range from another replica and proves that they are the batches that were lost.
//
// A leader writes each offset once in its epoch, so offset and leader epoch identify a batch. Compaction, however,
// rewrites batches on each replica independently. Mixing two states of compaction could resurrect a deleted key, so a
// replacement in a compacted log must have exactly the size of the range that it replaces.

import { concatBytes } from '../../../foundation/base/index.ts'
import type { Codec } from '../../../foundation/ports/index.ts'
import {
  appendedAtOf,
  baseOffsetOf,
  BATCH_HEADER_BYTES,
  batchBytesOf,
  isLeaderHeaderIntact,
  lastOffsetDeltaOf,
  lastOffsetOf,
  leaderEpochOf,
  recordCountOf,
  validateStoredBatch,
} from '../../record/index.ts'
import type { CorruptRange } from './segment-scan.ts'

/**
 * Maximum number of bytes to repair in one step. A larger corrupt range is repaired in several steps. That works only
 * if the log was never compacted.
 */
const STEP_BYTES = 8 * 1024 * 1024
/** Positions in the sparse index are 32 bits. */
const SEGMENT_BYTES_MAX = 0xffff_ffff
/** The byte range in a batch header that covers the fields from `bodyCrc` to `batchBytes`. */
const BODY_STAMP = [24, 32] as const

/** Another replica of the same log. Its responses are not trusted. */
export interface RepairSourceReplica {
  readonly nodeId: number
  /** Resolves to batches starting with the one that contains `offset`, or to null if the replica cannot supply it. */
  read(offset: number, anchorOffset: number): Promise<RepairSourceBatches | null>
}

export interface RepairSourceBatches {
  readonly bytes: Uint8Array
  /** Leader epoch of the source's batch at `anchorOffset`, or -1 if its log ends before that. */
  readonly anchorEpoch: number
}

/** The properties of the local log that are used to validate replacement batches. */
export interface LocalLogRepairConstraints {
  readonly range: CorruptRange
  readonly isCompacted: boolean
  /**
   * Whether the repair may write past the end of the file. This is needed to restore a truncated or deleted file. True
   * if the corrupt range is at the end of a sealed segment.
   */
  readonly mayExtend: boolean
  /**
   * The offset at which the leader epochs of the two replicas are compared. It is the first offset after the corrupt
   * range, or the last offset of the range if the log ends there.
   */
  readonly anchorOffset: number
  epochAt(offset: number): number
}

export interface ReplacementBatches {
  readonly bytes: Uint8Array
  /** The offset after the last batch. It is below the end of the range if more steps are needed. */
  readonly endOffset: number
}

/** Resolves to null if the source has no intact copy, or if its copy cannot be proved to be the same. */
export async function fetchReplacementBatches(
  target: LocalLogRepairConstraints,
  source: RepairSourceReplica,
  codec: Codec,
): Promise<ReplacementBatches | null> {
  const { range } = target
  const pieces: Uint8Array[] = []
  let { offset, position } = range
  const anchorEpoch = target.epochAt(target.anchorOffset)
  let isOriginal = !target.isCompacted
  while (offset < range.endOffset && position - range.position < STEP_BYTES) {
    const fetched = await source.read(offset, target.anchorOffset)
    if (fetched === null || fetched.bytes.length === 0) break
    const { bytes } = fetched
    let at = 0
    for (; at < bytes.length && offset < range.endOffset; at += batchBytesOf(bytes, at)) {
      if (validateStoredBatch(bytes, at, bytes.length, codec) !== null || baseOffsetOf(bytes, at) !== offset)
        return null
      const epoch = leaderEpochOf(bytes, at)
      if (epoch !== target.epochAt(offset)) return null
      // If the local epoch cache was rebuilt after the corruption, it can lack epochs that begin inside the corrupt
      // range. So also check the local epoch at `anchorOffset`. It must equal the epoch of this batch, or the source's
      // epoch at `anchorOffset`. Two logs with the same epoch at an offset are identical up to that offset.
      if (epoch !== anchorEpoch && fetched.anchorEpoch !== anchorEpoch) return null
      isOriginal &&= recordCountOf(bytes, at) === lastOffsetDeltaOf(bytes, at) + 1
      offset = lastOffsetOf(bytes, at) + 1
    }
    pieces.push(bytes.subarray(0, at))
    position += at
  }
  if (pieces.length === 0 || offset > range.endOffset) return null
  const isComplete = offset === range.endOffset
  const isExact = isComplete && position === range.endPosition
  const isPrefix = !isComplete && position < range.endPosition
  const isExtension = target.mayExtend && position >= range.endPosition && position <= SEGMENT_BYTES_MAX
  if (!isExact && !(isOriginal && (isPrefix || isExtension))) return null
  const bytes = concatBytes(pieces)
  return (await matchesLocalHeader(target, bytes)) ? { bytes, endOffset: offset } : null
}

/**
 * Checks the replacement against the local header of the first corrupt batch, including the checksum in that header.
 * Returns true if they match, or if the local header is corrupt too and cannot be compared.
 */
async function matchesLocalHeader(
  { range, isCompacted }: LocalLogRepairConstraints,
  bytes: Uint8Array,
): Promise<boolean> {
  const header = new Uint8Array(BATCH_HEADER_BYTES)
  const count = await range.segment.readCold(header, range.position)
  if (count < header.length || !isLeaderHeaderIntact(header, 0) || baseOffsetOf(header, 0) !== range.offset) return true
  if (appendedAtOf(header, 0) !== appendedAtOf(bytes, 0)) return false
  if (leaderEpochOf(header, 0) !== leaderEpochOf(bytes, 0)) return false
  // Each replica writes its own delete horizon into a compacted batch, so equal batches can differ in their checksum.
  if (isCompacted) return batchBytesOf(header, 0) === batchBytesOf(bytes, 0)
  return header.subarray(...BODY_STAMP).every((byte, i) => byte === bytes[BODY_STAMP[0] + i])
}
