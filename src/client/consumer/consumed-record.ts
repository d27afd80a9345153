// The record type that applications receive. JSON values are parsed, and binary keys and values are decoded to bytes.

import type { Record as WireRecord } from '../../../openapi/client/index.ts'
import { decodeBase64 } from '../base64.ts'
import { takeBytesMark } from '../bytes-mark.ts'
import { CONSUMED_FIELDS } from '../consumed-fields.ts'

/** A record delivered to a consumer. `T` is the type of its value. */
export interface ConsumedRecord<T = unknown> {
  /** The topic that contains the record. */
  readonly topic: string
  /** The partition that contains the record. */
  readonly partition: number
  /** The position of the record in its partition. */
  readonly offset: number
  /** The timestamp set by the producer, in milliseconds since the Unix epoch. */
  readonly timestamp: number
  /** When the broker appended the record, in milliseconds since the Unix epoch. */
  readonly appendedAt: number
  /** The key: a string if it is valid UTF-8, otherwise bytes. Absent if the record has no key. */
  readonly key?: string | Uint8Array
  /**
   * The value: parsed JSON, a string or a `Uint8Array`. Undefined for a tombstone. JSON integers above 2^53 lose
   * precision unless you set the `parse` option.
   */
  readonly value: T
  /** True if the record is a tombstone, which marks its key as deleted. */
  readonly tombstone?: true
  /** The record headers. Absent if there are none. */
  readonly headers?: Readonly<Record<string, string>>
  /** The record tags. Absent if there are none. */
  readonly tags?: readonly string[]
}

/**
 * Converts a wire record to a `ConsumedRecord` in place, to avoid allocating a second object per record. It drops the
 * fields that a later broker has added, for which a producer would refuse the record.
 */
export function toConsumedRecord(wire: WireRecord, topic: string): ConsumedRecord {
  const record = wire as { topic?: string; key?: unknown; value?: unknown }
  record.topic = topic
  if (wire.keyBase64 !== undefined) {
    record.key = decodeBase64(wire.keyBase64)
    delete wire.keyBase64
  }
  if (wire.valueBase64 !== undefined) {
    record.value = decodeBase64(wire.valueBase64)
    delete wire.valueBase64
  }
  for (const field in wire) if (!CONSUMED_FIELDS.has(field)) delete wire[field as 'topic']
  const { value } = record
  const isBytes = typeof value === 'string' || value instanceof Uint8Array
  if (isBytes && takeBytesMark(wire) && typeof value === 'string') record.value = new TextEncoder().encode(value)
  return record as ConsumedRecord
}
