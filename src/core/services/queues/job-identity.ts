// Determines the id under which a job is found and its result is stored.

import { isValidJobId, JOB_ID_HEADER, type JobPosition, type TopicId } from '../../foundation/base/index.ts'
import type { Codec } from '../../foundation/ports/index.ts'
import { readRecordHeader, type RecordFieldSpans } from '../../storage/record/index.ts'
import { isSqsMessage, sqsMessageIdOf } from './sqs-message-id.ts'

/** Returns the id of a job, or its position if it has no valid id. */
export function identifyJob(
  codec: Codec,
  topicId: TopicId,
  partition: number,
  record: RecordFieldSpans,
  appendedAt: number,
): string | JobPosition {
  // The sender of an SQS message can set no header and learns no position.
  const id =
    readRecordHeader(record, JOB_ID_HEADER) ??
    (isSqsMessage(record) ? sqsMessageIdOf(codec, topicId, partition, record, appendedAt) : '')
  return isValidJobId(id) ? id : { partition, offset: record.offset, appendedAt }
}
