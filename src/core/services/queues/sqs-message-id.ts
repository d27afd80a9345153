// Determines the id that a record has in the SQS API. Some SQS clients require a UUID.

import { SQS_DEDUPLICATION_HEADER, SQS_ID_HEADER, type TopicId } from '../../foundation/base/index.ts'
import type { Codec } from '../../foundation/ports/index.ts'
import { readRecordHeader, type RecordFieldSpans } from '../../storage/record/index.ts'

const UUID = /^[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}$/
const encoder = new TextEncoder()

/** Whether the record was sent through the SQS API. A FIFO message has a deduplication id instead of an id header. */
export function isSqsMessage(record: RecordFieldSpans): boolean {
  return (readRecordHeader(record, SQS_ID_HEADER) ?? readRecordHeader(record, SQS_DEDUPLICATION_HEADER)) !== null
}

/** Returns the id in the record's header. If it has none, derives the id from the record's position. */
export function sqsMessageIdOf(
  codec: Pick<Codec, 'sha256'>,
  topicId: TopicId,
  partition: number,
  record: RecordFieldSpans,
  appendedAt: number,
): string {
  const id = readRecordHeader(record, SQS_ID_HEADER)
  return id !== null && UUID.test(id) ? id : deriveSqsMessageId(codec, topicId, partition, record.offset, appendedAt)
}

/** Includes the append time, because new records reuse offsets after a data loss or a restore. */
export function deriveSqsMessageId(
  codec: Pick<Codec, 'sha256'>,
  topicId: TopicId,
  partition: number,
  offset: number,
  appendedAt: number,
): string {
  const hex = codec.sha256(encoder.encode(`${topicId}/${partition}/${offset}/${appendedAt}`)).toHex()
  return `${hex.slice(0, 8)}-${hex.slice(8, 12)}-4${hex.slice(12, 15)}-8${hex.slice(15, 18)}-${hex.slice(18, 30)}`
}
