// Rebuilds the sparse index of a segment from its batches, skipping corrupt ones.

import type { Codec } from '../../../foundation/ports/index.ts'
import { appendedAtOf, baseOffsetOf } from '../../record/index.ts'
import { findNextValidBatch, walkBatches } from '../batch-walk.ts'
import type { Segment } from '../segment.ts'

/** Rebuilds the index of `segment`. `offsetMax` is an exclusive upper bound on the segment's offsets. */
export async function rebuildIndex(segment: Segment, offsetMax: number, codec: Codec): Promise<void> {
  const end = segment.bytes
  const fresh = segment.index.fresh()
  let track = { position: 0, offset: segment.base, epoch: 0 }
  for (;;) {
    const reached = await walkBatches(segment, track, end, codec, (bytes, at, position) =>
      fresh.note(baseOffsetOf(bytes, at), position, appendedAtOf(bytes, at)),
    )
    if (reached.fault === null) break
    const next = await findNextValidBatch(segment, reached, end, offsetMax, codec)
    if (next === null) break
    track = next
  }
  segment.index.replaceBelow(end, fresh)
}
