// Encodes a Raft entry as one `core/record` batch, identically on disk and on the wire. The index is the base offset
// and the term is the leader epoch. Raft's own entries are control batches with one JSON record:
//
//   {"kind":"noop"}        {"kind":"voters","voters":["1.…","2.…"]}
//
// Control batches have no timestamp, so every replica encodes an entry to the same bytes.

import { assert } from '../../base/index.ts'
import type { Codec } from '../../ports/index.ts'
import {
  baseOffsetOf,
  BatchAttribute,
  BatchBuilder,
  batchBytesOf,
  isControl,
  lastOffsetDeltaOf,
  leaderEpochOf,
  RecordReader,
  RecordSpans,
  assignLeaderHeader,
  storedFault,
} from '../../record/index.ts'
import { isReplicaId, type ReplicaId } from '../replica-id.ts'
import type { Entry, EntryBody } from './entry.ts'

export const TERM_MAX = 0xffff_ffff

const encoder = new TextEncoder()
const decoder = new TextDecoder()

export function batchOf(entry: Entry, codec: Codec): Uint8Array {
  const { body } = entry
  if (body.kind === 'records') return body.bytes
  return controlBatch(body, entry.index, entry.term, codec)
}

export function controlBatch(value: object, index: number, term: number, codec: Codec): Uint8Array {
  const spans = new RecordSpans()
  spans.value = encoder.encode(JSON.stringify(value))
  spans.valueEnd = spans.value.length
  const builder = new BatchBuilder(codec)
  assert(builder.add(spans, 0), 'a control record fits a batch')
  const batch = builder.finish({ attributes: BatchAttribute.control })
  assignLeaderHeader(batch, 0, index, 0, term)
  return batch
}

/** Parses the JSON value of the control batch at `at`. Returns null if it is not a readable control batch. */
export function controlValue(bytes: Uint8Array, at: number, codec: Codec): Record<string, unknown> | null {
  const reader = new RecordReader()
  if (!isControl(bytes, at) || !reader.open(bytes, at, codec)) return null
  const record = reader.next()
  if (record === null) return null
  try {
    const value: unknown = JSON.parse(decoder.decode(record.value.subarray(record.valueStart, record.valueEnd)))
    return typeof value === 'object' && value !== null ? { ...value } : null
  } catch {
    return null
  }
}

/**
 * Decodes the batch at `at` into an entry that owns its bytes. Returns null if the entry is invalid or unknown to this
 * version.
 */
export function entryOf(bytes: Uint8Array, at: number, codec: Codec): Entry | null {
  const index = baseOffsetOf(bytes, at)
  const count = lastOffsetDeltaOf(bytes, at) + 1
  if (!Number.isSafeInteger(index + count)) return null
  const body = bodyOf(bytes, at, codec)
  if (body === null || (body.kind !== 'records' && count !== 1)) return null
  return { index, count, term: leaderEpochOf(bytes, at), body }
}

function bodyOf(bytes: Uint8Array, at: number, codec: Codec): EntryBody | null {
  if (!isControl(bytes, at)) return { kind: 'records', bytes: bytes.slice(at, at + batchBytesOf(bytes, at)) }
  const value = controlValue(bytes, at, codec)
  if (value === null) return null
  if (value['kind'] === 'noop') return { kind: 'noop' }
  const voters = value['kind'] === 'voters' ? votersOf(value['voters']) : null
  return voters === null ? null : { kind: 'voters', voters }
}

export function votersOf(value: unknown): readonly ReplicaId[] | null {
  if (!Array.isArray(value)) return null
  const voters = value.filter((it): it is string => typeof it === 'string').filter(isReplicaId)
  return voters.length === value.length ? voters : null
}

/** Validates and decodes consecutive entries from untrusted bytes. Returns null if any is invalid. */
export function entriesOf(bytes: Uint8Array, from: number, codec: Codec): Entry[] | null {
  const entries: Entry[] = []
  for (let at = from; at < bytes.length; at += batchBytesOf(bytes, at)) {
    if (storedFault(bytes, at, bytes.length, codec) !== null) return null
    const entry = entryOf(bytes, at, codec)
    if (entry === null) return null
    entries.push(entry)
  }
  return entries
}
