// Checks a well-formed record against its topic's configuration, for both immediate and delayed delivery.

import { hasFeature } from '../../cluster/metadata/index.ts'
import { exceedsRecordSize, hashSlotOfKey, type RecordFieldSpans } from '../../storage/record/index.ts'
import type { ProduceRefusal } from '../contracts/index.ts'
import type { TopicRoutingTable } from '../replicas/index.ts'

type RecordRefusal = Extract<ProduceRefusal, { record: number }>

/**
 * Returns null if the topic accepts the record, and the error otherwise. `index` is the record's position in its
 * request. See `ProduceRequest` for `isCopy`.
 */
export function validateRecordForTopic(
  { topic: { name: topic }, config: { recordBytesMax: bytesMax, cleanup } }: TopicRoutingTable,
  record: RecordFieldSpans,
  index: number,
  featureLevel: number,
  isCopy = false,
): RecordRefusal | null {
  if (exceedsRecordSize(record, bytesMax) && !isCopy)
    return { kind: 'record-too-large', bytes: record.payloadBytes, bytesMax, record: index }
  if (record.keyStart < 0 && cleanup !== 'delete') return { kind: 'key-required', topic, record: index }
  return record.ttlMs === 0 ? null : validateTtlSupport(topic, cleanup, index, featureLevel)
}

/** Returns an error if the topic or the cluster does not support records with a TTL. */
export function validateTtlSupport(
  topic: string,
  cleanup: TopicRoutingTable['config']['cleanup'],
  record: number,
  featureLevel: number,
): RecordRefusal | null {
  // Compacted topics do not support TTLs. Once a record had expired, readers would mistake the previous record for the
  // key's latest value.
  if (cleanup !== 'delete') return { kind: 'ttl-unsupported', topic, record, reason: 'compacted' }
  return !hasFeature(featureLevel, 'ttl') ? { kind: 'ttl-unsupported', topic, record, reason: 'feature-level' } : null
}

/** Returns an error if the topic has a key index and the record's key does not belong to the chosen partition. */
export function validateKeyPartition(
  route: TopicRoutingTable,
  { key, keyStart, keyEnd }: RecordFieldSpans,
  partition: number | null,
): ProduceRefusal | null {
  if (partition === null || keyStart < 0 || route.config.keyIndex === 'off') return null
  const keyPartition = route.slots.partitionOf(hashSlotOfKey(key, keyStart, keyEnd))
  return keyPartition === partition ? null : { kind: 'misplaced-key', partition, keyPartition }
}
