// The headers by which a dead letter or a retry names the records from which it descends. An erasure relies on them, so
// a copy of a copy keeps every topic that they name.

import { schema, type TopicId } from '../../foundation/base/index.ts'
import type { Codec } from '../../foundation/ports/index.ts'
import { readRecordHeader, type RecordFieldSpans, type RecordHeaderChanges } from '../../storage/record/index.ts'
import { hashJobKey, JOB_ORIGINS_HEADER, JOB_ORIGINS_MAX, KEY_HASH_HEADER, listResultLinks } from './result-origins.ts'

/** Where a record is stored. `epoch` is the leader epoch of its batch. */
export interface RecordPlace {
  readonly topicId: TopicId
  readonly partition: number
  readonly offset: number
  readonly epoch: number
}

/** What a result says about the record of its job. */
export interface ResultLineage {
  readonly headers: RecordHeaderChanges
  /** The topics that the headers name. */
  readonly sources: readonly string[]
}

export interface CopyOrigin {
  readonly topic: string
  readonly partition: number
  readonly offset: number
}

/** Lists the origins that a later death has replaced, oldest first, as `topic/partition/offset,…`. */
const EARLIER_DEATHS_HEADER = 'naru-dead-earlier'
const EARLIER_DEATHS_MAX = 16
const ORIGIN_PATTERN = /^([^/]+)\/(\d+)\/(\d+)$/
/**
 * Lists where earlier copies were stored, as `topic/id/partition/offset/epoch,…`. Each entry is the first copy that named
 * `topic` in the topic with that id. It tells an origin in a deleted topic from one in a later topic of the same name.
 */
const TRAIL_HEADER = 'naru-copy-trail'
const TRAIL_ENTRIES_MAX = 16
const TRAIL_PATTERN = /^([^/]+)\/([^/]+)\/(\d+)\/(\d+)\/(\d+)$/
/** Only a result from before feature level 14 lacks a hash. */
const KEYLESS_LINEAGE: ResultLineage = { headers: [[KEY_HASH_HEADER, 'none']], sources: [] }

export function listCopyOrigins(record: RecordFieldSpans): CopyOrigin[] {
  if (record.headerCount === 0) return []
  return [...listDeaths(record), ...parseOrigins([readOrigin(record, 'naru-retry')])]
}

/** Lists the places of the earlier copies that have named a topic. */
export function listTrail(record: RecordFieldSpans, topic: string): RecordPlace[] {
  return readTrail(record).flatMap((text) => {
    const [, named, topicId, ...numbers] = TRAIL_PATTERN.exec(text) ?? []
    const [partition, offset, epoch] = numbers.map(Number)
    return named === topic ? { topicId: topicId as TopicId, partition, offset, epoch } : []
  })
}

/** Returns the header changes of a copy, together with those that keep the origins of the record at `place`. */
export function withEarlierOrigins(
  record: RecordFieldSpans,
  changes: RecordHeaderChanges,
  place: RecordPlace,
): RecordHeaderChanges {
  const origins = [...listCopyOrigins(record), ...listResultLinks(record)]
  return origins.length === 0 ? changes : [...withEarlierDeaths(record, changes), extendTrail(record, origins, place)]
}

/** Returns the header changes by which a moved dead letter keeps its origins, although it loses its history. */
export function withMoveOrigins(
  record: RecordFieldSpans,
  from: CopyOrigin,
): { readonly headers: RecordHeaderChanges; readonly sources: readonly string[] } {
  const origins = [...listDeaths(record), from]
  return { headers: [formatEarlierDeaths(origins)], sources: origins.map(({ topic }) => topic) }
}

/** Returns the lineage of a result whose job has the record at `place`. */
export function describeLineage(codec: Codec, record: RecordFieldSpans, place: RecordPlace): ResultLineage {
  if (record.keyStart < 0) return KEYLESS_LINEAGE
  const keyHash = hashJobKey(codec, record.key.subarray(record.keyStart, record.keyEnd))
  const origins = [
    ...listCopyOrigins(record).map((origin) => ({ ...origin, keyHash })),
    ...listResultLinks(record).filter((link) => link.keyHash !== null),
  ].slice(0, JOB_ORIGINS_MAX)
  if (origins.length === 0) return { headers: [[KEY_HASH_HEADER, keyHash]], sources: [] }
  const texts = origins.map((one) => `${one.topic}/${one.partition}/${one.offset}/${one.keyHash}`)
  return {
    headers: [[KEY_HASH_HEADER, keyHash], [JOB_ORIGINS_HEADER, texts.join()], extendTrail(record, origins, place)],
    sources: origins.map(({ topic }) => topic),
  }
}

function extendTrail(
  record: RecordFieldSpans,
  origins: readonly CopyOrigin[],
  { topicId, partition, offset, epoch }: RecordPlace,
): RecordHeaderChanges[number] {
  const trail = readTrail(record)
  for (const prefix of origins.map(({ topic }) => `${topic}/${topicId}/`))
    if (!trail.some((text) => text.startsWith(prefix))) trail.push(`${prefix}${partition}/${offset}/${epoch}`)
  return [TRAIL_HEADER, trail.slice(0, TRAIL_ENTRIES_MAX).join()]
}

function readTrail(record: RecordFieldSpans): string[] {
  return readRecordHeader(record, TRAIL_HEADER)?.split(',', TRAIL_ENTRIES_MAX) ?? []
}

function withEarlierDeaths(record: RecordFieldSpans, changes: RecordHeaderChanges): RecordHeaderChanges {
  const deaths = changes.some(([name]) => name === 'naru-dead-topic') ? listDeaths(record) : []
  return deaths.length === 0 ? changes : [...changes, formatEarlierDeaths(deaths)]
}

function formatEarlierDeaths(deaths: readonly CopyOrigin[]): RecordHeaderChanges[number] {
  // An erasure that covers a later record of a topic also covers the first one, so a cycle adds nothing.
  const firsts = deaths.filter(({ topic }, at) => deaths.findIndex((other) => other.topic === topic) === at)
  const texts = firsts
    .slice(0, EARLIER_DEATHS_MAX)
    .map(({ topic, partition, offset }) => `${topic}/${partition}/${offset}`)
  return [EARLIER_DEATHS_HEADER, texts.join()]
}

function listDeaths(record: RecordFieldSpans): CopyOrigin[] {
  const earlier = readRecordHeader(record, EARLIER_DEATHS_HEADER)?.split(',', EARLIER_DEATHS_MAX) ?? []
  return parseOrigins([...earlier, readOrigin(record, 'naru-dead')])
}

function readOrigin(record: RecordFieldSpans, prefix: string): string {
  return ['topic', 'partition', 'offset'].map((field) => readRecordHeader(record, `${prefix}-${field}`)).join('/')
}

/** A client can write these headers too, so an invalid origin is ignored. */
function parseOrigins(texts: readonly string[]): CopyOrigin[] {
  return texts.flatMap((text) => {
    const [, topic, partition, offset] = ORIGIN_PATTERN.exec(text) ?? []
    return schema.isResourceName(topic) ? { topic, partition: Number(partition), offset: Number(offset) } : []
  })
}
