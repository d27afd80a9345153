// Finds the first of the last N records in a log. Compaction and transactions leave gaps in the offsets, so the records
// must be counted. The count works backwards from the log end in windows of increasing size.

import type { Log } from '../../log/index.ts'
import type { Codec } from '../../../foundation/ports/index.ts'
import { recordCountOf, RecordReader } from '../../record/index.ts'
import type { HiddenBatchPredicate } from '../transactions/visible-batches.ts'

const WINDOW_GROWTH_FACTOR = 4

export async function findOffsetOfLastRecords(
  log: Log,
  end: number,
  count: number,
  isHidden: HiddenBatchPredicate,
  codec: Codec,
): Promise<number> {
  if (count === 0) return end
  for (let span = count; ; span *= WINDOW_GROWTH_FACTOR) {
    const from = Math.max(end - span, log.startOffset)
    let found = 0
    await log.scan(from, end, (bytes, at) => {
      if (!isHidden(bytes, at)) found += recordCountOf(bytes, at)
    })
    if (found < count && from > log.startOffset) continue
    return Math.max(
      await offsetAfterSkipping(log, from, end, Math.max(found - count, 0), isHidden, codec),
      log.startOffset,
    )
  }
}

/** Skips `skipped` visible records and returns the offset of the next one. */
async function offsetAfterSkipping(
  log: Log,
  from: number,
  end: number,
  skipped: number,
  isHidden: HiddenBatchPredicate,
  codec: Codec,
): Promise<number> {
  const reader = new RecordReader()
  let found: number | null = null
  await log.scan(from, end, (bytes, at) => {
    if (found !== null || isHidden(bytes, at)) return
    const count = recordCountOf(bytes, at)
    if (count <= skipped) {
      skipped -= count
    } else if (reader.open(bytes, at, codec)) {
      while (skipped-- > 0) reader.next()
      found = reader.next()?.offset ?? null
    }
  })
  return found ?? from
}
