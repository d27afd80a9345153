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
import { SCHEDULED_AT_HEADER } from '../schedules/index.ts'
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

/** What identifies a delayed job wherever it arrives. A restore gives it a new position, and other jobs may have its id. */
export interface DelayedOrigin {
  /** The time at which the job was sent. */
  readonly scheduledAt: number
  /** That time, and a hash of its key and its value. The hash is short, because readers of results see it. */
  readonly fingerprint: string
}

/** Returns undefined if the job was not delayed. */
export function readDelayedOrigin(codec: Codec, record: RecordFieldSpans): DelayedOrigin | undefined {
  const scheduledAt = Number(readRecordHeader(record, SCHEDULED_AT_HEADER))
  if (!scheduledAt) return undefined
  const { key, keyStart, keyEnd, value, valueStart, valueEnd } = record
  const keyHash = keyStart < 0 ? 0n : codec.xxHash64(key.subarray(keyStart, keyEnd), 0n)
  const hash = codec.xxHash64(value.subarray(valueStart, valueEnd), keyHash)
  return { scheduledAt, fingerprint: `${scheduledAt}-${BigInt.asUintN(16, hash)}` }
}

/** Returns the batch of a final job, or null for any other job. */
export function readAwaitedBatch(record: RecordFieldSpans): JobBatch | null {
  const header = record.headerCount === 0 ? null : readRecordHeader(record, JOB_AFTER_HEADER)
  return header === null ? null : parseJobBatch(header)
}
