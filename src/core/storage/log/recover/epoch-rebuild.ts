// Rebuilds the leader epoch cache from the batches below the recovery checkpoint. Epochs never decrease, so a segment
// needs no scan if it starts with the same epoch as the next segment.

import type { Codec } from '../../../foundation/ports/index.ts'
import { baseOffsetOf, BATCH_HEADER_BYTES, isLeaderHeaderIntact, leaderEpochOf } from '../../record/index.ts'
import type { RecoveryCheckpointFields } from '../recovery-checkpoint.ts'
import type { LeaderEpochCache } from '../epochs.ts'
import type { SegmentSet } from '../segment-set.ts'
import type { Segment } from '../segment.ts'
import { findNextValidBatch, type SegmentScanPosition, walkBatches } from '../batch-walk.ts'

export async function rebuildEpochs(
  epochs: LeaderEpochCache,
  segments: SegmentSet,
  fields: RecoveryCheckpointFields,
  codec: Codec,
): Promise<void> {
  epochs.clear()
  const list = segments.list.filter((segment) => segment.base < fields.durableEnd)
  for (let i = 0; i < list.length; i++) {
    const segment = list[i]
    const first = firstEpoch(segment)
    const next = list[i + 1]
    if (first >= epochs.latest && first >= 0) epochs.note(first, segment.base)
    if (next !== undefined && first >= 0 && firstEpoch(next) === first) continue
    await noteEpochs(epochs, segment, fields, codec)
  }
}

async function noteEpochs(
  epochs: LeaderEpochCache,
  segment: Segment,
  fields: RecoveryCheckpointFields,
  codec: Codec,
): Promise<void> {
  const end = segment.base === fields.segmentBase ? Math.min(fields.segmentBytes, segment.bytes) : segment.bytes
  let track: SegmentScanPosition = { position: 0, offset: segment.base, epoch: Math.max(epochs.latest, 0) }
  for (;;) {
    const reached = await walkBatches(segment.file(), track, end, codec, (bytes, at) =>
      epochs.note(leaderEpochOf(bytes, at), baseOffsetOf(bytes, at)),
    )
    if (reached.fault === null) return
    const next = await findNextValidBatch(segment.file(), reached, end, fields.durableEnd, codec)
    if (next === null) return
    track = next
  }
}

function firstEpoch(segment: Segment): number {
  const header = new Uint8Array(BATCH_HEADER_BYTES)
  const count = segment.file().read(header, 0)
  return count === BATCH_HEADER_BYTES && isLeaderHeaderIntact(header, 0) ? leaderEpochOf(header, 0) : -1
}
