// A position in a log at the end of a batch. It includes the values to store in the recovery checkpoint once that batch
// is synced.

import type { RecoveryCheckpointFields } from './recovery-checkpoint.ts'

export interface LogEndPosition {
  end: number
  segmentBase: number
  segmentBytes: number
  appendedAtMax: number
  epoch: number
}

export function copyLogEndPosition(
  into: LogEndPosition,
  { end, segmentBase, segmentBytes, appendedAtMax, epoch }: LogEndPosition,
): void {
  into.end = end
  into.segmentBase = segmentBase
  into.segmentBytes = segmentBytes
  into.appendedAtMax = appendedAtMax
  into.epoch = epoch
}

/**
 * Moves `point` to a new segment, so that the next batch starts a new file, even after a restart. A truncated file is
 * never extended, because truncated blocks that reappear after a crash could be mistaken for newer batches.
 */
export function moveLogEndToNewSegment(point: { segmentBase: number; segmentBytes: number }, end: number): void {
  point.segmentBase = end
  point.segmentBytes = 0
}

/** Builds the recovery checkpoint fields for a log that is synced up to `point`. */
export function buildCheckpointFields(
  startOffset: number,
  point: LogEndPosition,
  segmentCount: number,
): RecoveryCheckpointFields {
  return {
    startOffset,
    durableEnd: point.end,
    segmentBase: point.segmentBase,
    segmentBytes: point.segmentBytes,
    appendedAtMax: point.appendedAtMax,
    latestEpoch: point.epoch,
    segmentCount,
    state: 'settled',
  }
}

export function emptyLogEndPosition(offset: number): LogEndPosition {
  return { end: offset, segmentBase: offset, segmentBytes: 0, appendedAtMax: 0, epoch: -1 }
}
