// Encodes a Raft entry as one `core/storage/record` batch, identically on disk and on the wire. The index is the base offset
// and the term is the leader epoch. Raft's own entries are control batches with one JSON record:
//
//   {"kind":"noop"}        {"kind":"voters","voters":["1.…","2.…"]}
//
// Control batches have no timestamp, so every replica encodes an entry to the same bytes.

import { assert } from '../../../foundation/base/index.ts'
import type { Codec } from '../../../foundation/ports/index.ts'
import {
  baseOffsetOf,
  BatchAttribute,
  BatchBuilder,
  batchBytesOf,
  isControlBatch,
  lastOffsetDeltaOf,
  leaderEpochOf,
  RecordReader,
  RecordFieldSpans,
  writeLeaderAssignedFields,
  validateStoredBatch,
} from '../../../storage/record/index.ts'
import { isReplicaId, type ReplicaId } from '../replica-id.ts'
import type { RaftEntry, RaftEntryBody } from './entry.ts'

export const TERM_MAX = 0xffff_ffff

const encoder = new TextEncoder()
const decoder = new TextDecoder()

export function encodeRaftEntry(entry: RaftEntry, codec: Codec): Uint8Array {
  const { body } = entry
  if (body.kind === 'records') return body.bytes
  return encodeControlBatch(body, entry.index, entry.term, codec)
}

export function encodeControlBatch(value: object, index: number, term: number, codec: Codec): Uint8Array {
  const spans = new RecordFieldSpans()
  spans.value = encoder.encode(JSON.stringify(value))
  spans.valueEnd = spans.value.length
  const builder = new BatchBuilder(codec)
  assert(builder.add(spans, 0), 'a control record fits a batch')
  const batch = builder.finish({ attributes: BatchAttribute.control })
  writeLeaderAssignedFields(batch, 0, index, 0, term)
  return batch
}

/** Parses the JSON value of the control batch at `at`. Returns null if it is not a readable control batch. */
export function parseControlBatch(bytes: Uint8Array, at: number, codec: Codec): Record<string, unknown> | null {
  const reader = new RecordReader()
  if (!isControlBatch(bytes, at) || !reader.open(bytes, at, codec)) return null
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
export function decodeRaftEntry(bytes: Uint8Array, at: number, codec: Codec): RaftEntry | null {
  const index = baseOffsetOf(bytes, at)
  const count = lastOffsetDeltaOf(bytes, at) + 1
  if (!Number.isSafeInteger(index + count)) return null
  const body = bodyOf(bytes, at, codec)
  if (body === null || (body.kind !== 'records' && count !== 1)) return null
  return { index, count, term: leaderEpochOf(bytes, at), body }
}

function bodyOf(bytes: Uint8Array, at: number, codec: Codec): RaftEntryBody | null {
  if (!isControlBatch(bytes, at)) return { kind: 'records', bytes: bytes.slice(at, at + batchBytesOf(bytes, at)) }
  const value = parseControlBatch(bytes, at, codec)
  if (value === null) return null
  if (value['kind'] === 'noop') return { kind: 'noop' }
  const voters = value['kind'] === 'voters' ? parseVoters(value['voters']) : null
  return voters === null ? null : { kind: 'voters', voters }
}

export function parseVoters(value: unknown): readonly ReplicaId[] | null {
  if (!Array.isArray(value)) return null
  const voters = value.filter((it): it is string => typeof it === 'string').filter(isReplicaId)
  return voters.length === value.length ? voters : null
}

/** Validates and decodes consecutive entries from untrusted bytes. Returns null if any is invalid. */
export function decodeRaftEntries(bytes: Uint8Array, from: number, codec: Codec): RaftEntry[] | null {
  const entries: RaftEntry[] = []
  for (let at = from; at < bytes.length; at += batchBytesOf(bytes, at)) {
    if (validateStoredBatch(bytes, at, bytes.length, codec) !== null) return null
    const entry = decodeRaftEntry(bytes, at, codec)
    if (entry === null) return null
    entries.push(entry)
  }
  return entries
}
