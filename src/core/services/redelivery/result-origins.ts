// The headers by which a job's result or progress names the records from which it descends. An erasure relies on them,
// so it needs neither those records nor their queues.

import { schema } from '../../foundation/base/index.ts'
import type { Codec } from '../../foundation/ports/index.ts'
import { readRecordHeader, type RecordFieldSpans } from '../../storage/record/index.ts'

interface ResultLink {
  readonly topic: string
  readonly partition: number
  readonly offset: number
  /** See `hashJobKey`. Null if the result is from before feature level 14. */
  readonly keyHash: string | null
}

/** What links a result to the record of its job. */
export interface ResultOrigin extends ResultLink {
  /** The job's id, as `formatJobId` returns it. */
  readonly job: string
  /** The origins of that record, if it is a dead letter, a retry or a result itself. */
  readonly earlier: readonly ResultLink[]
}

export const JOB_POSITION_HEADER = 'job-position'
export const JOB_POSITION_PATTERN = /^(\d{1,5})-(\d{1,15})$/
export const KEY_HASH_HEADER = 'job-key-hash'
/** Lists `ResultOrigin.earlier` as `topic/partition/offset/hash,…`. */
export const JOB_ORIGINS_HEADER = 'job-origins'
export const JOB_ORIGINS_MAX = 32
const KEY_HASH_BYTES = 16
const LINK_PATTERN = /^([^/]+)\/(\d+)\/(\d+)\/([\w-]+)$/
const decoder = new TextDecoder()

/** Returns the hash by which a result names the key of its job. */
export function hashJobKey(codec: Codec, key: Uint8Array): string {
  return codec.sha256(key).subarray(0, KEY_HASH_BYTES).toBase64({ alphabet: 'base64url', omitPadding: true })
}

/** Returns null for a record that names no job, such as a tombstone. */
export function readResultOrigin(record: RecordFieldSpans): ResultOrigin | null {
  const position = JOB_POSITION_PATTERN.exec(readRecordHeader(record, JOB_POSITION_HEADER) ?? '')
  if (position === null || record.keyStart < 0) return null
  const [topic, , ...job] = decoder.decode(record.key.subarray(record.keyStart, record.keyEnd)).split(':')
  return {
    topic,
    job: job.join(':'),
    partition: Number(position[1]),
    offset: Number(position[2]),
    keyHash: readRecordHeader(record, KEY_HASH_HEADER),
    earlier: readRecordHeader(record, JOB_ORIGINS_HEADER)?.split(',', JOB_ORIGINS_MAX).flatMap(parseLink) ?? [],
  }
}

function parseLink(text: string): ResultLink | [] {
  const match = LINK_PATTERN.exec(text)
  if (match === null) return []
  return { topic: match[1], partition: Number(match[2]), offset: Number(match[3]), keyHash: match[4] }
}

/** Lists the records from which a record descends as a result. A client can write these headers too. */
export function listResultLinks(record: RecordFieldSpans): ResultLink[] {
  const origin = readResultOrigin(record)
  return origin === null ? [] : [...origin.earlier, origin].filter(({ topic }) => schema.isResourceName(topic))
}
