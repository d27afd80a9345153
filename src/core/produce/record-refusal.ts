// Why a topic does not take a record, whether it is delivered now or later. What is wrong in itself has been refused before.

import { TTL_LEVEL } from '../cluster/index.ts'
import type { RecordSpans } from '../record/index.ts'
import type { ProduceRefusal } from '../contracts/index.ts'
import type { TopicRoute } from '../replicas/index.ts'

type RecordRefusal = Extract<ProduceRefusal, { record: number }>

/** `index`: the place of the record in its request. `isCopy`: see `ProduceRequest`. Null: the topic takes it. */
export function recordRefusal(
  { topic: { name: topic }, config: { recordBytesMax: bytesMax, cleanup } }: TopicRoute,
  record: RecordSpans,
  index: number,
  featureLevel: number,
  isCopy = false,
): RecordRefusal | null {
  const bytes = record.payloadBytes
  if (bytes > bytesMax && !isCopy) return { kind: 'record-too-large', bytes, bytesMax, record: index }
  if (record.keyStart < 0 && cleanup !== 'delete') return { kind: 'key-required', topic, record: index }
  return record.ttlMs === 0 ? null : ttlRefusal(topic, cleanup, index, featureLevel)
}

/** Of a record that says how long readers get it. */
export function ttlRefusal(
  topic: string,
  cleanup: TopicRoute['config']['cleanup'],
  record: number,
  featureLevel: number,
): RecordRefusal | null {
  // Once its time is over, readers would take the record before it for the latest of its key.
  if (cleanup !== 'delete') return { kind: 'ttl-unsupported', topic, record, reason: 'compacted' }
  return featureLevel < TTL_LEVEL ? { kind: 'ttl-unsupported', topic, record, reason: 'feature-level' } : null
}
