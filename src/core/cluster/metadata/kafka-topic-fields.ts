// The fields with which a topic adapts to its Kafka clients. They are not part of `config`, because
// older versions of `naru apply` reset the settings that they do not know, which would move keys.

import { isPartitioner, limits, type Partitioner, schema } from '../../foundation/base/index.ts'

const { isCount, isObject, listOf, objectWith, optional, stringUpTo } = schema

export const DIRTY_RATIO_SETTING = 'min.cleanable.dirty.ratio'
export const TIMESTAMP_TYPE_SETTING = 'message.timestamp.type'
export const TIMESTAMP_TYPE_CHANGES_MAX = 64
export const KAFKA_SETTING_CHARS_MAX = 256
export const PARTITIONER_CHANGES_MAX = 16
export const KAFKA_SETTINGS_MAX = 64
const KAFKA_BATCH_HEADER_BYTES = 61

export interface KafkaTopicFields {
  /** Absent if it is `naru`. */
  readonly partitioner?: Partitioner | undefined
  /** The latest changes of the partitioner, oldest first. The retry of an earlier write is routed like its first attempt. */
  readonly partitionerChanges?: readonly { readonly from: Partitioner; readonly changedAt: number }[] | undefined
  /** The Kafka settings that `config` cannot express, as a client has spelled them. Never empty. */
  readonly kafkaSettings?: Readonly<Record<string, string>> | undefined
  /** The times at which the topic has switched between the two timestamp types, oldest first. */
  readonly timestampTypeChanges?: readonly number[] | undefined
}

const isSettingText = stringUpTo(KAFKA_SETTING_CHARS_MAX)

/** Null removes a setting. */
export function isKafkaSettingsPatch(value: unknown): value is Readonly<Record<string, string | null>> {
  if (!isObject(value)) return false
  const entries = Object.entries(value)
  return (
    entries.length <= KAFKA_SETTINGS_MAX &&
    entries.every(([name, text]) => isSettingText(name) && isSettingText(text ?? ''))
  )
}

export const KAFKA_TOPIC_SCHEMA = {
  partitioner: optional(isPartitioner),
  partitionerChanges: optional(
    listOf(objectWith({ from: isPartitioner, changedAt: isCount }), PARTITIONER_CHANGES_MAX),
  ),
  timestampTypeChanges: optional(listOf(isCount, TIMESTAMP_TYPE_CHANGES_MAX)),
  kafkaSettings: optional(
    (value): value is Readonly<Record<string, string>> =>
      isKafkaSettingsPatch(value) && Object.values(value).every(isSettingText),
  ),
}

/** Returns only the fields that differ from their defaults. */
export function kafkaFieldsOf({
  partitioner = 'naru',
  partitionerChanges,
  kafkaSettings = {},
  timestampTypeChanges,
}: KafkaTopicFields): KafkaTopicFields {
  return {
    ...(partitioner !== 'naru' && { partitioner }),
    ...(partitionerChanges && { partitionerChanges }),
    ...(Object.keys(kafkaSettings).length > 0 && { kafkaSettings }),
    ...(timestampTypeChanges && { timestampTypeChanges }),
  }
}

/** Whether Kafka clients get `appendedAt` as the timestamp of a record. Without it, returns the current setting. */
export function usesAppendTime(topic: KafkaTopicFields | null, appendedAt = Infinity): boolean {
  let isAppendTime = topic?.kafkaSettings?.[TIMESTAMP_TYPE_SETTING] === 'LogAppendTime'
  if (topic?.timestampTypeChanges === undefined) return isAppendTime
  // Undo each change that came after the append.
  for (const changedAt of topic.timestampTypeChanges) if (appendedAt <= changedAt) isAppendTime = !isAppendTime
  return isAppendTime
}

/**
 * Returns the record size that a value of `max.message.bytes` asks for. Kafka includes the batch header, so a value that
 * exceeds Naru's default or maximum by no more than a header, such as Kafka's default of 1048588, means that limit.
 */
export function kafkaRecordBytes(messageBytes: number): number {
  const isMeant = (limit: number): boolean => messageBytes > limit && messageBytes <= limit + KAFKA_BATCH_HEADER_BYTES
  return [limits.RECORD_BYTES_MAX, limits.LARGE_RECORD_BYTES_MAX].find(isMeant) ?? messageBytes
}
