// The header that tells queues to skip a delayed record. It starts with the topic id, so that it has no effect on a copy
// in another topic, such as a dead letter.

import type { TopicId } from '../../foundation/base/index.ts'
import { readRecordHeader, type RecordFieldSpans, setRecordHeaders } from '../../storage/record/index.ts'

const HEADER = 'naru-cancelled-in'

export function markCancelled(record: RecordFieldSpans, topicId: TopicId, queues: readonly string[]): void {
  setRecordHeaders(record, [[HEADER, `${topicId}/${queues.join()}`]])
}

/** Returns a test for the records that a queue has cancelled before they were due. */
export function cancellationTest({
  topicId,
  queue,
}: {
  readonly topicId: TopicId
  readonly queue: string
}): (record: RecordFieldSpans) => boolean {
  return (record) => {
    const value = readRecordHeader(record, HEADER)
    return (
      value !== null &&
      value.startsWith(topicId) &&
      value
        .slice(topicId.length + 1)
        .split(',')
        .includes(queue)
    )
  }
}
