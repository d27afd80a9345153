// Messages between the replicas of partitions: a follower's fetch and its leader's answer, on the lane `bulk`. Little-endian:
//
//   u8 kind · u8 version · u32 session · u32 number · then, by kind
//   fetch     u32 number of the last answer it took · u64 broker epoch · u8 whole · entries
//             entry: partition · u8 what · u32 leader epoch · u64 offset · u32 last epoch, all ones: none
//                    u64 start offset of its log · u32 bytes that it has of the state with which it begins anew
//             what: 0 follows from the offset on · 1 goes · 2 (version 2) has synced up to the offset
//   answer    (version 2) u32 count · entries: partition · u8 what · then, by what
//             batches   u64 high watermark · u64 start offset · u64 stable end · u32 bytes · batches as they lie in the log
//             diverged  u32 epoch, all ones: none · u64 end offset
//             begins    u64 start offset · u32 bytes of the whole state · u32 position · u32 bytes · a part of the state: the follower
//                       begins anew there, as the leader's log has no batch that begins at the offset asked for
//             refused   nothing: it does not lead there under that epoch, or cannot read there now
//   unknown   the leader does not know the session: the follower begins another one
//   partition: 20 bytes of topic id · u16 number
//
// In version 1 each fetch gets one answer, of the same number. In version 2, from `STREAMS_LEVEL` on, the leader goes on by itself: its
// answers have a running count, and the number of the last fetch that it had taken.
//
// This is the only place where such a message is read. A peer may be another version, or broken: whatever is not as above is `malformed`
// and costs the sender its lane. A kind or version that is not known here is passed over: a newer version sends it.

import { type LeaderEnds, SNAPSHOT_BYTES_MAX, type StatePart } from '../partition/index.ts'
import {
  isTopicId,
  lengthOf,
  readU16,
  readU32,
  readU64,
  type TopicId,
  writeU16,
  writeU32,
  writeU64,
} from '../base/index.ts'

export interface PartitionName {
  readonly topicId: TopicId
  readonly partition: number
}

/** Where a follower stands in one partition. Named only when it is new or has changed within the session. */
export interface FetchEntry extends PartitionName {
  /** `synced`: what the leader has sent behind the place named last is synced up to `offset`, and no new place is named. */
  readonly what: 'follows' | 'goes' | 'synced'
  readonly leaderEpoch: number
  readonly offset: number
  readonly lastEpoch: number
  readonly startOffset: number
  readonly stateBytes: number
}

export interface ReplicaFetch {
  readonly kind: 'fetch'
  readonly isStreamed: boolean
  readonly session: number
  readonly number: number
  /** The last answer that was taken; 0: none. Entries of later answers were lost, or came too late. */
  readonly answered: number
  /** The registration of the follower: one that has started anew has another. */
  readonly brokerEpoch: number
  /** It begins the session: partitions that it does not name are not followed. */
  readonly isWhole: boolean
  readonly entries: readonly FetchEntry[]
}

export type AnswerEntry = PartitionName &
  (
    | {
        readonly kind: 'batches'
        readonly ends: LeaderEnds
        /** Whole batches, one behind the other, in the pieces of memory where the leader has them. They arrive as one piece. */
        readonly pieces: readonly Uint8Array[]
      }
    | { readonly kind: 'diverged'; readonly epoch: number; readonly endOffset: number }
    | { readonly kind: 'begins'; readonly part: StatePart }
    | { readonly kind: 'refused' }
  )

export interface ReplicaAnswer {
  readonly kind: 'answer'
  readonly session: number
  readonly number: number
  /** Of the answers of a session that is streamed, from 1; 0: it is not. */
  readonly count: number
  readonly entries: readonly AnswerEntry[]
}

export interface UnknownSession {
  readonly kind: 'unknown'
  readonly session: number
  readonly number: number
}

export type ReplicaMessage = ReplicaFetch | ReplicaAnswer | UnknownSession

export type DecodedReplicaMessage = ReplicaMessage | { readonly kind: 'passed-over' } | { readonly kind: 'malformed' }

/** Bounds the entries of one message; a follower of more partitions names the rest in its next fetches. */
export const ENTRIES_MAX = 4_096

/** The feature level from which every broker reads version 2. */
export const STREAMS_LEVEL = 4

const VERSION = 1
const STREAMED_VERSION = 2
const KINDS: readonly ReplicaMessage['kind'][] = ['fetch', 'answer', 'unknown']
const PLACES: readonly FetchEntry['what'][] = ['follows', 'goes', 'synced']
const WHATS: readonly AnswerEntry['kind'][] = ['batches', 'diverged', 'begins', 'refused']
const HEAD_BYTES = 10
const TOPIC_ID_BYTES = 20
const NAME_BYTES = TOPIC_ID_BYTES + 2
const FETCH_ENTRY_BYTES = NAME_BYTES + 29
/** Of an entry's own members, behind its name and what it is. */
const ENTRY_BYTES: Readonly<Record<AnswerEntry['kind'], number>> = { batches: 28, diverged: 12, begins: 20, refused: 0 }
const NO_EPOCH = 0xffff_ffff
const PASSED_OVER = { kind: 'passed-over' } as const
const MALFORMED = { kind: 'malformed' } as const

const decoder = new TextDecoder()

/** The parts of the message. What it carries of logs and states is among them as it is, and not copied. */
export function encodeReplicaMessage(message: ReplicaMessage): Uint8Array[] {
  const bytes = new Uint8Array(headBytesOf(message))
  bytes[0] = KINDS.indexOf(message.kind)
  bytes[1] = isStreamed(message) ? STREAMED_VERSION : VERSION
  writeU32(bytes, 2, message.session)
  writeU32(bytes, 6, message.number)
  if (message.kind === 'answer') return writeAnswer(bytes, message)
  if (message.kind === 'fetch') writeFetch(bytes, message)
  return [bytes]
}

function isStreamed(message: ReplicaMessage): boolean {
  return message.kind === 'answer' ? message.count > 0 : message.kind === 'fetch' && message.isStreamed
}

/** Without what the entries of an answer carry. */
function headBytesOf(message: ReplicaMessage): number {
  switch (message.kind) {
    case 'fetch':
      return HEAD_BYTES + 13 + message.entries.length * FETCH_ENTRY_BYTES
    case 'answer': {
      let bytes = answerHeadBytes(message.count > 0)
      for (const { kind } of message.entries) bytes += NAME_BYTES + 1 + ENTRY_BYTES[kind]
      return bytes
    }
    case 'unknown':
      return HEAD_BYTES
  }
}

function answerHeadBytes(isCounted: boolean): number {
  return isCounted ? HEAD_BYTES + 4 : HEAD_BYTES
}

/** What an entry carries behind its own members. */
function carriedBy(entry: AnswerEntry): readonly Uint8Array[] {
  if (entry.kind === 'batches') return entry.pieces
  return entry.kind === 'begins' ? [entry.part.bytes] : []
}

function writeFetch(bytes: Uint8Array, { answered, brokerEpoch, isWhole, entries }: ReplicaFetch): void {
  writeU32(bytes, HEAD_BYTES, answered)
  writeU64(bytes, HEAD_BYTES + 4, brokerEpoch)
  bytes[HEAD_BYTES + 12] = isWhole ? 1 : 0
  let at = HEAD_BYTES + 13
  for (const entry of entries) {
    at = writeName(bytes, at, entry)
    bytes[at] = PLACES.indexOf(entry.what)
    writeU32(bytes, at + 1, entry.leaderEpoch)
    writeU64(bytes, at + 5, entry.offset)
    writeU32(bytes, at + 13, entry.lastEpoch < 0 ? NO_EPOCH : entry.lastEpoch)
    writeU64(bytes, at + 17, entry.startOffset)
    writeU32(bytes, at + 25, entry.stateBytes)
    at += FETCH_ENTRY_BYTES - NAME_BYTES
  }
}

function writeAnswer(bytes: Uint8Array, { count, entries }: ReplicaAnswer): Uint8Array[] {
  const parts: Uint8Array[] = []
  let from = 0
  let at = answerHeadBytes(count > 0)
  if (count > 0) writeU32(bytes, HEAD_BYTES, count)
  for (const entry of entries) {
    at = writeName(bytes, at, entry)
    bytes[at++] = WHATS.indexOf(entry.kind)
    switch (entry.kind) {
      case 'batches':
        writeU64(bytes, at, entry.ends.highWatermark)
        writeU64(bytes, at + 8, entry.ends.startOffset)
        writeU64(bytes, at + 16, entry.ends.stableEnd)
        writeU32(bytes, at + 24, lengthOf(entry.pieces))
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
    const carried = carriedBy(entry)
    if (carried.length === 0) continue
    parts.push(partOf(bytes, from, at), ...carried)
    from = at
  }
  if (from < bytes.length) parts.push(partOf(bytes, from, bytes.length))
  return parts
}

/** Most answers are of one partition and have one head. The first view of a small array costs the runtime a copy of it. */
function partOf(bytes: Uint8Array, from: number, to: number): Uint8Array {
  return to - from === bytes.length ? bytes : bytes.subarray(from, to)
}

function writeName(bytes: Uint8Array, at: number, { topicId, partition }: PartitionName): number {
  for (let i = 0; i < TOPIC_ID_BYTES; i++) bytes[at + i] = topicId.charCodeAt(i)
  writeU16(bytes, at + TOPIC_ID_BYTES, partition)
  return at + NAME_BYTES
}

export function decodeReplicaMessage(bytes: Uint8Array): DecodedReplicaMessage {
  if (bytes.length < HEAD_BYTES) return MALFORMED
  const kind = KINDS[bytes[0]]
  const isStreamed = bytes[1] === STREAMED_VERSION
  if (kind === undefined || (bytes[1] !== VERSION && !isStreamed)) return PASSED_OVER
  const session = readU32(bytes, 2)
  const number = readU32(bytes, 6)
  switch (kind) {
    case 'fetch':
      return readFetch(bytes, isStreamed, session, number) ?? MALFORMED
    case 'answer': {
      const headBytes = answerHeadBytes(isStreamed)
      const count = isStreamed && bytes.length >= headBytes ? readU32(bytes, HEAD_BYTES) : 0
      const entries = isStreamed && count === 0 ? null : readAnswer(bytes, headBytes)
      return entries === null ? MALFORMED : { kind, session, number, count, entries }
    }
    case 'unknown':
      return bytes.length === HEAD_BYTES ? { kind, session, number } : MALFORMED
  }
}

function readFetch(bytes: Uint8Array, isStreamed: boolean, session: number, number: number): ReplicaFetch | null {
  const count = (bytes.length - HEAD_BYTES - 13) / FETCH_ENTRY_BYTES
  if (!Number.isInteger(count) || count < 0 || count > ENTRIES_MAX) return null
  const brokerEpoch = readU64(bytes, HEAD_BYTES + 4)
  const whole = bytes[HEAD_BYTES + 12]
  if (!Number.isSafeInteger(brokerEpoch) || whole > 1) return null
  const entries: FetchEntry[] = []
  for (let at = HEAD_BYTES + 13; at < bytes.length; at += FETCH_ENTRY_BYTES) {
    const name = readName(bytes, at)
    const what = PLACES[bytes[at + NAME_BYTES]]
    const offset = readU64(bytes, at + NAME_BYTES + 5)
    const startOffset = readU64(bytes, at + NAME_BYTES + 17)
    if (name === null || what === undefined || (what === 'synced' && !isStreamed)) return null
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
  const answered = readU32(bytes, HEAD_BYTES)
  return { kind: 'fetch', isStreamed, session, number, answered, brokerEpoch, isWhole: whole === 1, entries }
}

function readAnswer(bytes: Uint8Array, headBytes: number): AnswerEntry[] | null {
  const entries: AnswerEntry[] = []
  for (let at = headBytes; at < bytes.length;) {
    if (at + NAME_BYTES + 1 > bytes.length || entries.length === ENTRIES_MAX) return null
    const name = readName(bytes, at)
    const kind = WHATS[bytes[at + NAME_BYTES]]
    if (name === null || kind === undefined) return null
    at += NAME_BYTES + 1
    const entry = readAnswerEntry(bytes, at, name, kind)
    if (entry === null) return null
    entries.push(entry)
    at += ENTRY_BYTES[kind] + lengthOf(carriedBy(entry))
  }
  return entries
}

function readAnswerEntry(
  bytes: Uint8Array,
  at: number,
  { topicId, partition }: PartitionName,
  kind: AnswerEntry['kind'],
): AnswerEntry | null {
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

/** Each part has something of the state, and no more than is left of it. */
function readStatePart(bytes: Uint8Array, at: number): StatePart | null {
  const startOffset = readU64(bytes, at)
  const stateBytes = readU32(bytes, at + 8)
  const position = readU32(bytes, at + 12)
  const count = readU32(bytes, at + 16)
  const from = at + ENTRY_BYTES.begins
  if (!Number.isSafeInteger(startOffset) || stateBytes > SNAPSHOT_BYTES_MAX) return null
  if (count === 0 || from + count > bytes.length || position + count > stateBytes) return null
  return { startOffset, stateBytes, position, bytes: bytes.subarray(from, from + count) }
}

function readName(bytes: Uint8Array, at: number): PartitionName | null {
  const topicId = decoder.decode(bytes.subarray(at, at + TOPIC_ID_BYTES))
  return isTopicId(topicId) ? { topicId, partition: readU16(bytes, at + TOPIC_ID_BYTES) } : null
}

function readEpoch(bytes: Uint8Array, at: number): number {
  const epoch = readU32(bytes, at)
  return epoch === NO_EPOCH ? -1 : epoch
}
