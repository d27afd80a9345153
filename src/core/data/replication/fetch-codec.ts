// Encodes and decodes replication fetches and responses, which use the `bulk` channel. Integers are little-endian.
//
//   header     u8 kind · u8 version · u32 session · u32 number, followed by the body for the kind
//   fetch      u32 unused · u64 broker epoch · u8 full fetch · entries
//              entry: partition · u8 action · u32 leader epoch · u64 offset · u32 last epoch (all ones if none) ·
//                     u64 log start offset · u32 bytes of the state transfer received so far
//              action: 0 fetch from the offset · 1 remove the partition · 2 synced up to the offset
//   answer     u32 count · entries: partition · u8 type, followed by
//              batches   u64 high watermark · u64 start offset · u64 stable end · u32 size · stored batches
//              diverged  u32 epoch (all ones if none) · u64 end offset
//              begins    u64 start offset · u32 total state size · u32 position · u32 size · part of the state.
//                        The follower resets its log, because no leader batch starts at the requested offset.
//              refused   no fields. The sender does not lead in that epoch, or cannot read the partition now.
//   unknown    no body. The leader does not know the session, so the follower starts a new one.
//   partition  20 bytes of topic id · u16 partition number
//
// The leader streams responses. Each has a running count and the number of the last fetch that the leader processed.
//
// This is the only decoder for these messages. A message that violates the layout is `malformed` and closes the
// sender's channel. An unknown kind or version is ignored, because it comes from a newer broker.

import {
  type LeaderLogOffsets,
  PRODUCER_SNAPSHOT_BYTES_MAX,
  type ProducerSnapshotChunk,
} from '../../storage/partition/index.ts'
import {
  isTopicId,
  totalByteLength,
  readU16,
  readU32,
  readU64,
  type TopicId,
  writeU16,
  writeU32,
  writeU64,
} from '../../foundation/base/index.ts'

export interface TopicPartitionId {
  readonly topicId: TopicId
  readonly partition: number
}

/** A follower's position in one partition. It is sent only if it is new or has changed within the session. */
export interface ReplicaFetchEntry extends TopicPartitionId {
  /** The action. `synced` confirms that the records up to `offset` are on disk, without changing the fetch position. */
  readonly what: 'follows' | 'goes' | 'synced'
  readonly leaderEpoch: number
  readonly offset: number
  readonly lastEpoch: number
  readonly startOffset: number
  readonly stateBytes: number
}

export interface ReplicaFetchRequest {
  readonly kind: 'fetch'
  readonly session: number
  readonly number: number
  /** The follower's broker epoch, which changes with each restart. */
  readonly brokerEpoch: number
  /** True for a full fetch, which starts the session. Partitions that it omits are not replicated. */
  readonly isFullFetch: boolean
  readonly entries: readonly ReplicaFetchEntry[]
}

export type ReplicaResponseEntry = TopicPartitionId &
  (
    | {
        readonly kind: 'batches'
        readonly ends: LeaderLogOffsets
        /** Consecutive complete batches, in the leader's own buffers. The follower receives them as one buffer. */
        readonly pieces: readonly Uint8Array[]
      }
    | { readonly kind: 'diverged'; readonly epoch: number; readonly endOffset: number }
    | { readonly kind: 'begins'; readonly part: ProducerSnapshotChunk }
    | { readonly kind: 'refused' }
  )

export interface ReplicaFetchResponse {
  readonly kind: 'answer'
  readonly session: number
  readonly number: number
  /** The sequence number of the response in its session, starting at 1. */
  readonly count: number
  readonly entries: readonly ReplicaResponseEntry[]
}

export interface UnknownSessionResponse {
  readonly kind: 'unknown'
  readonly session: number
  readonly number: number
}

export type ReplicaMessage = ReplicaFetchRequest | ReplicaFetchResponse | UnknownSessionResponse

export type DecodedReplicaMessage = ReplicaMessage | { readonly kind: 'passed-over' } | { readonly kind: 'malformed' }

/** Maximum number of entries per message. A follower with more partitions sends the rest in later fetches. */
export const REPLICA_FETCH_ENTRIES_MAX = 4_096

const VERSIONS: Readonly<Record<ReplicaMessage['kind'], number>> = { fetch: 2, answer: 2, unknown: 1 }
const KINDS: readonly ReplicaMessage['kind'][] = ['fetch', 'answer', 'unknown']
const FETCH_ACTIONS: readonly ReplicaFetchEntry['what'][] = ['follows', 'goes', 'synced']
const RESPONSE_ENTRY_KINDS: readonly ReplicaResponseEntry['kind'][] = ['batches', 'diverged', 'begins', 'refused']
const HEAD_BYTES = 10
const RESPONSE_HEAD_BYTES = HEAD_BYTES + 4
const TOPIC_ID_BYTES = 20
const NAME_BYTES = TOPIC_ID_BYTES + 2
const FETCH_ENTRY_BYTES = NAME_BYTES + 29
/** Size of each entry type's fixed fields, which follow the partition and the type byte. */
const ENTRY_BYTES: Readonly<Record<ReplicaResponseEntry['kind'], number>> = {
  batches: 28,
  diverged: 12,
  begins: 20,
  refused: 0,
}
const NO_EPOCH = 0xffff_ffff
const IGNORED = { kind: 'passed-over' } as const
const MALFORMED = { kind: 'malformed' } as const

const decoder = new TextDecoder()

/** Encodes a message as a list of buffers. Batches and state are not copied. */
export function encodeReplicaMessage(message: ReplicaMessage): Uint8Array[] {
  const bytes = new Uint8Array(headBytesOf(message))
  bytes[0] = KINDS.indexOf(message.kind)
  bytes[1] = VERSIONS[message.kind]
  writeU32(bytes, 2, message.session)
  writeU32(bytes, 6, message.number)
  if (message.kind === 'answer') return writeResponse(bytes, message)
  if (message.kind === 'fetch') writeFetch(bytes, message)
  return [bytes]
}

/** Returns the encoded size of a message, excluding the payloads of its entries. */
function headBytesOf(message: ReplicaMessage): number {
  switch (message.kind) {
    case 'fetch':
      return HEAD_BYTES + 13 + message.entries.length * FETCH_ENTRY_BYTES
    case 'answer': {
      let bytes = RESPONSE_HEAD_BYTES
      for (const { kind } of message.entries) bytes += NAME_BYTES + 1 + ENTRY_BYTES[kind]
      return bytes
    }
    case 'unknown':
      return HEAD_BYTES
  }
}

/** Returns the payload that follows an entry's fixed fields. */
function payloadOf(entry: ReplicaResponseEntry): readonly Uint8Array[] {
  if (entry.kind === 'batches') return entry.pieces
  return entry.kind === 'begins' ? [entry.part.bytes] : []
}

function writeFetch(bytes: Uint8Array, { brokerEpoch, isFullFetch, entries }: ReplicaFetchRequest): void {
  writeU64(bytes, HEAD_BYTES + 4, brokerEpoch)
  bytes[HEAD_BYTES + 12] = isFullFetch ? 1 : 0
  let at = HEAD_BYTES + 13
  for (const entry of entries) {
    at = writeName(bytes, at, entry)
    bytes[at] = FETCH_ACTIONS.indexOf(entry.what)
    writeU32(bytes, at + 1, entry.leaderEpoch)
    writeU64(bytes, at + 5, entry.offset)
    writeU32(bytes, at + 13, entry.lastEpoch < 0 ? NO_EPOCH : entry.lastEpoch)
    writeU64(bytes, at + 17, entry.startOffset)
    writeU32(bytes, at + 25, entry.stateBytes)
    at += FETCH_ENTRY_BYTES - NAME_BYTES
  }
}

function writeResponse(bytes: Uint8Array, { count, entries }: ReplicaFetchResponse): Uint8Array[] {
  const parts: Uint8Array[] = []
  let from = 0
  let at = RESPONSE_HEAD_BYTES
  writeU32(bytes, HEAD_BYTES, count)
  for (const entry of entries) {
    at = writeName(bytes, at, entry)
    bytes[at++] = RESPONSE_ENTRY_KINDS.indexOf(entry.kind)
    switch (entry.kind) {
      case 'batches':
        writeU64(bytes, at, entry.ends.highWatermark)
        writeU64(bytes, at + 8, entry.ends.startOffset)
        writeU64(bytes, at + 16, entry.ends.stableEnd)
        writeU32(bytes, at + 24, totalByteLength(entry.pieces))
        break
      case 'diverged':
        writeU32(bytes, at, entry.epoch < 0 ? NO_EPOCH : entry.epoch)
        writeU64(bytes, at + 4, entry.endOffset)
        break
      case 'begins':
        writeU64(bytes, at, entry.part.startOffset)
        writeU32(bytes, at + 8, entry.part.stateBytes)
        writeU32(bytes, at + 12, entry.part.position)
        writeU32(bytes, at + 16, entry.part.bytes.length)
        break
      case 'refused':
    }
    at += ENTRY_BYTES[entry.kind]
    const carried = payloadOf(entry)
    if (carried.length === 0) continue
    parts.push(partOf(bytes, from, at), ...carried)
    from = at
  }
  if (from < bytes.length) parts.push(partOf(bytes, from, bytes.length))
  return parts
}

/**
 * Returns a slice, avoiding `subarray` in the common single-partition case. The runtime copies a small array when its
 * first view is created.
 */
function partOf(bytes: Uint8Array, from: number, to: number): Uint8Array {
  return to - from === bytes.length ? bytes : bytes.subarray(from, to)
}

function writeName(bytes: Uint8Array, at: number, { topicId, partition }: TopicPartitionId): number {
  for (let i = 0; i < TOPIC_ID_BYTES; i++) bytes[at + i] = topicId.charCodeAt(i)
  writeU16(bytes, at + TOPIC_ID_BYTES, partition)
  return at + NAME_BYTES
}

export function decodeReplicaMessage(bytes: Uint8Array): DecodedReplicaMessage {
  if (bytes.length < HEAD_BYTES) return MALFORMED
  const kind = KINDS[bytes[0]]
  if (kind === undefined || bytes[1] !== VERSIONS[kind]) return IGNORED
  const session = readU32(bytes, 2)
  const number = readU32(bytes, 6)
  switch (kind) {
    case 'fetch':
      return readFetch(bytes, session, number) ?? MALFORMED
    case 'answer': {
      const count = bytes.length >= RESPONSE_HEAD_BYTES ? readU32(bytes, HEAD_BYTES) : 0
      const entries = count === 0 ? null : readResponse(bytes, RESPONSE_HEAD_BYTES)
      return entries === null ? MALFORMED : { kind, session, number, count, entries }
    }
    case 'unknown':
      return bytes.length === HEAD_BYTES ? { kind, session, number } : MALFORMED
  }
}

function readFetch(bytes: Uint8Array, session: number, number: number): ReplicaFetchRequest | null {
  const count = (bytes.length - HEAD_BYTES - 13) / FETCH_ENTRY_BYTES
  if (!Number.isInteger(count) || count < 0 || count > REPLICA_FETCH_ENTRIES_MAX) return null
  const brokerEpoch = readU64(bytes, HEAD_BYTES + 4)
  const fullFetchFlag = bytes[HEAD_BYTES + 12]
  if (!Number.isSafeInteger(brokerEpoch) || fullFetchFlag > 1) return null
  const entries: ReplicaFetchEntry[] = []
  for (let at = HEAD_BYTES + 13; at < bytes.length; at += FETCH_ENTRY_BYTES) {
    const name = readName(bytes, at)
    const what = FETCH_ACTIONS[bytes[at + NAME_BYTES]]
    const offset = readU64(bytes, at + NAME_BYTES + 5)
    const startOffset = readU64(bytes, at + NAME_BYTES + 17)
    if (name === null || what === undefined) return null
    if (!Number.isSafeInteger(offset) || startOffset > offset) return null
    entries.push({
      topicId: name.topicId,
      partition: name.partition,
      what,
      leaderEpoch: readU32(bytes, at + NAME_BYTES + 1),
      offset,
      lastEpoch: readEpoch(bytes, at + NAME_BYTES + 13),
      startOffset,
      stateBytes: readU32(bytes, at + NAME_BYTES + 25),
    })
  }
  return {
    kind: 'fetch',
    session,
    number,
    brokerEpoch,
    isFullFetch: fullFetchFlag === 1,
    entries,
  }
}

function readResponse(bytes: Uint8Array, headBytes: number): ReplicaResponseEntry[] | null {
  const entries: ReplicaResponseEntry[] = []
  for (let at = headBytes; at < bytes.length;) {
    if (at + NAME_BYTES + 1 > bytes.length || entries.length === REPLICA_FETCH_ENTRIES_MAX) return null
    const name = readName(bytes, at)
    const kind = RESPONSE_ENTRY_KINDS[bytes[at + NAME_BYTES]]
    if (name === null || kind === undefined) return null
    at += NAME_BYTES + 1
    const entry = readResponseEntry(bytes, at, name, kind)
    if (entry === null) return null
    entries.push(entry)
    at += ENTRY_BYTES[kind] + totalByteLength(payloadOf(entry))
  }
  return entries
}

function readResponseEntry(
  bytes: Uint8Array,
  at: number,
  { topicId, partition }: TopicPartitionId,
  kind: ReplicaResponseEntry['kind'],
): ReplicaResponseEntry | null {
  const left = bytes.length - at
  switch (kind) {
    case 'batches': {
      if (left < ENTRY_BYTES.batches) return null
      const highWatermark = readU64(bytes, at)
      const startOffset = readU64(bytes, at + 8)
      const stableEnd = readU64(bytes, at + 16)
      const from = at + ENTRY_BYTES.batches
      const to = from + readU32(bytes, at + 24)
      if (to > bytes.length || !Number.isSafeInteger(Math.max(highWatermark, startOffset, stableEnd))) return null
      const ends = { highWatermark, startOffset, stableEnd }
      return { topicId, partition, kind, ends, pieces: [bytes.subarray(from, to)] }
    }
    case 'diverged': {
      if (left < ENTRY_BYTES.diverged) return null
      const endOffset = readU64(bytes, at + 4)
      return Number.isSafeInteger(endOffset)
        ? { topicId, partition, kind, epoch: readEpoch(bytes, at), endOffset }
        : null
    }
    case 'begins': {
      const part = left < ENTRY_BYTES.begins ? null : readStatePart(bytes, at)
      return part === null ? null : { topicId, partition, kind, part }
    }
    case 'refused':
      return { topicId, partition, kind }
  }
}

/** Decodes one part of a state transfer. Returns null if it is empty or extends beyond the total size. */
function readStatePart(bytes: Uint8Array, at: number): ProducerSnapshotChunk | null {
  const startOffset = readU64(bytes, at)
  const stateBytes = readU32(bytes, at + 8)
  const position = readU32(bytes, at + 12)
  const count = readU32(bytes, at + 16)
  const from = at + ENTRY_BYTES.begins
  if (!Number.isSafeInteger(startOffset) || stateBytes > PRODUCER_SNAPSHOT_BYTES_MAX) return null
  if (count === 0 || from + count > bytes.length || position + count > stateBytes) return null
  return { startOffset, stateBytes, position, bytes: bytes.subarray(from, from + count) }
}

function readName(bytes: Uint8Array, at: number): TopicPartitionId | null {
  const topicId = decoder.decode(bytes.subarray(at, at + TOPIC_ID_BYTES))
  return isTopicId(topicId) ? { topicId, partition: readU16(bytes, at + TOPIC_ID_BYTES) } : null
}

function readEpoch(bytes: Uint8Array, at: number): number {
  const epoch = readU32(bytes, at)
  return epoch === NO_EPOCH ? -1 : epoch
}
