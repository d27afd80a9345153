// Record types that appear only in snapshots and never in the log. Each summarizes many scheduled records without their
// data, so that ten million load in less than a second.
//
//   w/<page>                                         a bitset of the pending and bound positions
//   d/<topic id>/<level>/<slot>/<count>/<earliest>   due times, encoded as in packed-times.ts
//   n/<topic id>                                     positions by id: { u64 position · u8 id length · id }…
//   debounced                                        pending debounced records, as JSON (feature level 7)

import { isTopicId, readU64, schema, type TopicId, writeU64 } from '../../../foundation/base/index.ts'
import { parseStoredJson, type StoredRecord, UnreadableRecordError } from '../../../foundation/machine/index.ts'
import type { DebouncedRecord } from './debounce.ts'
import type { DueTimeWheelChunk } from './due-wheel.ts'
import type { ScheduledIdEntry } from './scheduled-id-index.ts'
import type { PositionBitsetPage } from './position-set.ts'

export type ScheduleSnapshotRecord =
  | { readonly kind: 'waiting-places'; readonly page: PositionBitsetPage }
  | { readonly kind: 'due-times'; readonly topicId: TopicId; readonly piece: DueTimeWheelChunk }
  | { readonly kind: 'named-places'; readonly topicId: TopicId; readonly places: readonly ScheduledIdEntry[] }
  | { readonly kind: 'debounced'; readonly records: readonly DebouncedRecord[] }

const { isCount, isString, isTopicIdField, listOf, nullable, strictObject } = schema

const DEBOUNCED_KEY = 'debounced'
const DEBOUNCED_SCHEMA = {
  records: listOf(
    strictObject({
      place: isCount,
      topicId: isTopicIdField,
      id: nullable(isString),
      debounce: strictObject({ id: isString, deadline: isCount }),
    }),
  ),
}
const POSITION_BYTES = 8
const KEY = /^(?:w\/(\d{1,12})|d\/([a-z2-7]{20})\/(\d)\/(\d{1,16})\/(\d{1,10})\/(\d{1,16})|n\/([a-z2-7]{20}))$/
const encoder = new TextEncoder()
const decoder = new TextDecoder()

export function encodeSnapshotRecord(record: ScheduleSnapshotRecord): StoredRecord {
  switch (record.kind) {
    case 'waiting-places':
      return { key: encoder.encode(`w/${record.page.number}`), value: record.page.bits, isBinary: true }
    case 'due-times': {
      const { level, slot, count, earliestMs, bytes } = record.piece
      const key = `d/${record.topicId}/${level}/${slot}/${count}/${earliestMs}`
      return { key: encoder.encode(key), value: bytes, isBinary: true }
    }
    case 'named-places':
      return { key: encoder.encode(`n/${record.topicId}`), value: encodeNames(record.places), isBinary: true }
    case 'debounced':
      return { key: encoder.encode(DEBOUNCED_KEY), value: encoder.encode(JSON.stringify({ records: record.records })) }
  }
}

/** Decodes a snapshot record. Throws `UnreadableRecordError` if its key is unknown. */
export function decodeSnapshotRecord(key: string, value: Uint8Array): ScheduleSnapshotRecord {
  if (key === DEBOUNCED_KEY) return { kind: 'debounced', ...parseStoredJson(key, value, DEBOUNCED_SCHEMA) }
  const [, page, dueTopic, level, slot, count, earliestMs, namedTopic] = (KEY.exec(key) ?? []) as (string | undefined)[]
  if (page !== undefined) return { kind: 'waiting-places', page: { number: Number(page), bits: value } }
  const topicId = dueTopic ?? namedTopic ?? ''
  if (!isTopicId(topicId)) throw new UnreadableRecordError(`key ${JSON.stringify(key)} is not known to this version`)
  if (namedTopic !== undefined) return { kind: 'named-places', topicId, places: decodeNames(value) }
  const piece: DueTimeWheelChunk = {
    level: Number(level),
    slot: Number(slot),
    count: Number(count),
    earliestMs: Number(earliestMs),
    bytes: value,
  }
  return { kind: 'due-times', topicId, piece }
}

function encodeNames(positions: readonly ScheduledIdEntry[]): Uint8Array {
  const value = new Uint8Array(positions.reduce((sum, [id]) => sum + POSITION_BYTES + 1 + id.length, 0))
  let at = 0
  for (const [id, position] of positions) {
    writeU64(value, at, position)
    value[at + POSITION_BYTES] = id.length
    at += POSITION_BYTES + 1
    for (let i = 0; i < id.length; i++) value[at++] = id.charCodeAt(i)
  }
  return value
}

function decodeNames(value: Uint8Array): ScheduledIdEntry[] {
  const positions: ScheduledIdEntry[] = []
  for (let at = 0; at < value.length;) {
    const idAt = at + POSITION_BYTES + 1
    const end = idAt + value[at + POSITION_BYTES]
    positions.push([decoder.decode(value.subarray(idAt, end)), readU64(value, at)])
    at = end
  }
  return positions
}
