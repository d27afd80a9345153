// Computes the state of a log after a truncation.

import type { LeaderEpochCache } from '../epochs.ts'
import type { LogEndPosition } from '../log-point.ts'
import type { ReadableLogState } from './log-read.ts'
import type { LogReader } from './log-reader.ts'

/**
 * Returns the state that the log had when its end offset was `offset`. If `offset` lies inside a batch, the base offset
 * of that batch is used instead. Returns null if corruption prevents locating the batch.
 */
export async function findTruncationPoint(
  offset: number,
  log: ReadableLogState & { readonly appendedAtMax: number },
  reader: LogReader,
  epochs: LeaderEpochCache,
): Promise<LogEndPosition | null> {
  const { list } = log.segments
  const i = log.segments.indexOf(offset)
  const segment = list[i]
  let end = offset
  if (segment !== undefined && segment.base < offset) {
    const location = await reader.locateBatch(segment, offset)
    if (location === null) return null
    end = location.offset
    if (location.position > 0 && end > log.startOffset) {
      return {
        end,
        segmentBase: segment.base,
        segmentBytes: location.position,
        appendedAtMax: Number.isNaN(location.appendedAtBefore) ? log.appendedAtMax : location.appendedAtBefore,
        epoch: epochs.at(end - 1),
      }
    }
  }
  if (end <= log.startOffset) {
    const start = log.startOffset
    const epoch = epochs.at(start - 1)
    return { end: start, segmentBase: start, segmentBytes: 0, appendedAtMax: log.appendedAtMax, epoch }
  }
  const before = list[i - 1]
  const appendedAt = await reader.lastAppendedAt(before)
  return {
    end,
    segmentBase: before.base,
    segmentBytes: before.bytes,
    appendedAtMax: Number.isNaN(appendedAt) ? log.appendedAtMax : appendedAt,
    epoch: epochs.at(end - 1),
  }
}
