// Keeps the marks by which a queue recognizes the retry of a purge or of a bulk operation.

import type { QueueState } from '../state/queue.ts'
import type { RequestMark } from '../stored/records.ts'

/** The number of purges, and of bulk operations, whose retries a queue recognizes. */
const REQUEST_MARKS_MAX = 16

export function findRequestMark({ record }: QueueState, mark: string | undefined): RequestMark | undefined {
  return record!.requestMarks?.find((stored) => stored.mark === mark)
}

/** Returns the marks of a queue with `added` as the newest. Bulk operations never evict the mark of a purge. */
export function addRequestMark({ record }: QueueState, added: RequestMark): RequestMark[] {
  const marks = [...(record!.requestMarks ?? []).filter(({ mark }) => mark !== added.mark), added]
  return [
    ...marks.filter(({ operation }) => operation === undefined).slice(-REQUEST_MARKS_MAX),
    ...marks.filter(({ operation }) => operation !== undefined).slice(-REQUEST_MARKS_MAX),
  ]
}
