// Finds offsets that are missing between adjacent segments. This runs if the number of segments differs from the count
// in the recovery checkpoint.

import type { LogCorruption } from '../corruption.ts'
import type { SegmentSet } from '../segment-set.ts'
import type { LogReader } from './log-reader.ts'

export async function findSegmentGaps(
  { list }: SegmentSet,
  reader: LogReader,
  note: (gap: LogCorruption) => void,
): Promise<void> {
  for (let i = 0; i + 1 < list.length; i++) {
    const next = list[i + 1]
    const end = await reader.walkEnd(list[i])
    if (end.offset >= next.base) continue
    const detail = 'offsets are missing between two segments'
    note({ offset: end.offset, nextReadableOffset: next.base, path: next.path, detail })
  }
  for (const segment of list) segment.closeFile()
}
