// Converts between SQS messages and records. Native producers can write any record to the topic, so a header that does
// not have the expected form is ignored.

import { isUtf8 } from 'node:buffer'
import { limits, schema, SQS_DEDUPLICATION_HEADER, SQS_ID_HEADER } from '../../../core/foundation/base/index.ts'
import type { TopicImage } from '../../../core/cluster/metadata/index.ts'
import { type QueueDelivery, sqsMessageIdOf } from '../../../core/services/queues/index.ts'
import {
  appendedAtOf,
  batchBytesOf,
  readRecordHeader,
  RecordAttribute,
  RecordFieldSpans,
  RecordReader,
  setRecordHeaders,
} from '../../../core/storage/record/index.ts'
import type { Broker } from '../../operations/index.ts'
import { asSqsError, SqsError } from './errors.ts'
import { isSqsText, type MessageAttributes, parseMessageAttributes } from './message-attributes.ts'
import { Parameters } from './parameters.ts'

export interface Message {
  /** Null if the id is derived from the position of the record. */
  readonly id: string | null
  readonly body: string
  readonly attributes: MessageAttributes
  readonly groupId: string | undefined
  readonly deduplicationId: string | undefined
  readonly trace: string | undefined
}

export interface DeliveredRecord {
  /** Valid only until the next record is read. */
  readonly record: RecordFieldSpans
  readonly partition: number
  readonly appendedAt: number
  readonly lease: string
  readonly attempt: number
}

export const LARGE_MESSAGE_ADVICE =
  'To send more than 1 MiB, raise the topic setting recordBytesMax and use POST /v1/topics/{topic}/records.'

const TRACE_HEADER = 'sqs-trace'
const ATTRIBUTES_HEADER = 'sqs-attributes'
/** Marks a record whose value is a JSON object with the body and the attributes, which were too large for a header. */
const ENVELOPE_HEADER = 'sqs-envelope'
const ATTRIBUTES_HEADER_BYTES_MAX = 4 * 1024
const BASE64_ATTRIBUTE = ['naru-encoding', { DataType: 'String', StringValue: 'base64' }] as const

const encoder = new TextEncoder()
const decoder = new TextDecoder('utf-8', { ignoreBOM: true })

export function encodeMessage({ id, body, attributes, groupId, deduplicationId, trace }: Message): RecordFieldSpans {
  const json = attributes.length === 0 ? null : JSON.stringify(Object.fromEntries(attributes))
  const isEnvelope = json !== null && Buffer.byteLength(json) > ATTRIBUTES_HEADER_BYTES_MAX
  const record = new RecordFieldSpans()
  record.value = encoder.encode(isEnvelope ? `{"body":${JSON.stringify(body)},"attributes":${json}}` : body)
  record.valueEnd = record.value.length
  if (isEnvelope) record.attributes = RecordAttribute.json
  if (groupId !== undefined) {
    record.key = encoder.encode(groupId)
    record.keyStart = 0
    record.keyEnd = record.key.length
  }
  setRecordHeaders(record, [
    [SQS_ID_HEADER, id],
    [SQS_DEDUPLICATION_HEADER, deduplicationId ?? null],
    [TRACE_HEADER, trace ?? null],
    isEnvelope ? [ENVELOPE_HEADER, 'true'] : [ATTRIBUTES_HEADER, json],
  ])
  if (record.payloadBytes > limits.RECORD_BYTES_MAX) {
    const message =
      `With its id and attributes, the message needs ${record.payloadBytes} bytes, ` +
      `but at most ${limits.RECORD_BYTES_MAX} can be stored. ${LARGE_MESSAGE_ADVICE}`
    throw new SqsError('InvalidParameterValue', message)
  }
  return record
}

export function decodeMessage(
  { codec }: Broker,
  topic: TopicImage,
  { record, partition, appendedAt }: DeliveredRecord,
): Message {
  const key = record.keyStart < 0 ? undefined : decoder.decode(record.key.subarray(record.keyStart, record.keyEnd))
  return {
    id: sqsMessageIdOf(codec, topic.id, partition, record, appendedAt),
    ...decodeContent(record),
    groupId: key,
    deduplicationId: readRecordHeader(record, SQS_DEDUPLICATION_HEADER) ?? undefined,
    trace: readRecordHeader(record, TRACE_HEADER) ?? undefined,
  }
}

function decodeContent(record: RecordFieldSpans): Pick<Message, 'body' | 'attributes'> {
  const value = record.value.subarray(record.valueStart, record.valueEnd)
  const envelope = readRecordHeader(record, ENVELOPE_HEADER) === null ? null : schema.parseJson(value)
  if (schema.isObject(envelope) && typeof envelope['body'] === 'string' && isSqsText(envelope['body']))
    return { body: envelope['body'], attributes: decodeAttributes(envelope['attributes']) }
  const header = readRecordHeader(record, ATTRIBUTES_HEADER)
  const attributes = header === null ? [] : decodeAttributes(schema.parseJson(encoder.encode(header)))
  const body = isUtf8(value) ? decoder.decode(value) : null
  return body !== null && isSqsText(body)
    ? { body, attributes }
    : { body: value.toBase64(), attributes: [BASE64_ATTRIBUTE] }
}

function decodeAttributes(stored: unknown): MessageAttributes {
  try {
    return parseMessageAttributes(new Parameters({ stored }).map('stored'))
  } catch (error) {
    asSqsError(error)
    return []
  }
}

/** Yields the leased records of a delivery, in order. */
export function* readDelivery({ codec }: Broker, { parts }: QueueDelivery): Iterable<DeliveredRecord> {
  const reader = new RecordReader()
  for (const { partition, lease, attempts, batches } of parts) {
    for (const bytes of batches) {
      for (let at = 0; at < bytes.length && reader.open(bytes, at, codec); at += batchBytesOf(bytes, at)) {
        for (let record = reader.next(); record !== null; record = reader.next()) {
          const attempt = attempts.get(record.offset)
          if (attempt !== undefined) yield { record, partition, appendedAt: appendedAtOf(bytes, at), lease, attempt }
        }
      }
    }
  }
}

/** Returns the name of the queue from which a dead-letter copy came, or null if the record is no such copy. */
export function deadLetterSourceOf(record: RecordFieldSpans): string | null {
  return readRecordHeader(record, 'naru-dead-topic')
}

/** Returns the 20-digit sequence number of a message in a FIFO queue. */
export function formatSequenceNumber(offset: number): string {
  return `1${String(offset).padStart(19, '0')}`
}
