// Determines the id under which a job is found and its result is stored, and the batch for which it waits.

import {
  isValidJobId,
  JOB_AFTER_HEADER,
  JOB_ID_HEADER,
  type JobBatch,
  type JobPosition,
  parseJobBatch,
  type TopicId,
} from '../../foundation/base/index.ts'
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

/** Returns the batch of a final job, or null for any other job. */
export function readAwaitedBatch(record: RecordFieldSpans): JobBatch | null {
  const header = record.headerCount === 0 ? null : readRecordHeader(record, JOB_AFTER_HEADER)
  return header === null ? null : parseJobBatch(header)
}
