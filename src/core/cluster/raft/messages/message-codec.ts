// The little-endian wire format of Raft messages. Input from peers is untrusted: `decodeRaftMessage` returns null for
// invalid bytes and never throws.
//
//    0 u8 version = 1    1 u8 kind    2 u8 flags    3 u8 0    4 u64 term
//   12 u8 length of from · from · u8 length of to · to · u64 fields of the kind · voters or entries to the end
//
// Entries are consecutive batches, as in the log. Voters are a u8 count, then a u8 length and a name for each.

import { concatBytes, readU64, writeU64 } from '../../../foundation/base/index.ts'
import type { Codec } from '../../../foundation/ports/index.ts'
import { isReplicaId, type ReplicaId } from '../replica-id.ts'
import { encodeRaftEntry, decodeRaftEntries, TERM_MAX } from '../log/entry-batch.ts'
import { type RaftEntry, lastIndexOf } from '../log/entry.ts'
import type { RaftEnvelope, RaftMessage } from './message.ts'

const VERSION = 1
const FLAG = 1
/** The array index is the kind byte on the wire, so new kinds must be appended. */
const KINDS: readonly RaftMessage['kind'][] = [
  'pre-vote',
  'pre-vote-reply',
  'vote',
  'vote-reply',
  'append',
  'append-reply',
  'append-refused',
  'heartbeat',
  'heartbeat-reply',
  'install',
  'timeout-now',
  'newer-term',
  'follow',
  'leader-hint',
  'witness',
]

const encoder = new TextEncoder()
const decoder = new TextDecoder()

export function encodeRaftMessage(message: RaftMessage, codec: Codec): Uint8Array {
  const head = new Uint8Array(12)
  head[0] = VERSION
  head[1] = KINDS.indexOf(message.kind)
  head[2] = isFlagged(message) ? FLAG : 0
  writeU64(head, 4, message.term)
  const parts = [head, nameBytes(message.from), nameBytes(message.to), numberBytes(numbersOf(message))]
  switch (message.kind) {
    case 'append':
      for (const entry of message.entries) parts.push(encodeRaftEntry(entry, codec))
      break
    case 'install':
      parts.push(Uint8Array.of(message.head.voters.length), ...message.head.voters.map(nameBytes))
      break
    case 'pre-vote':
      if (message.voters !== undefined)
        parts.push(Uint8Array.of(message.voters.length), ...message.voters.map(nameBytes))
      break
    case 'leader-hint':
      if (message.leader !== null) parts.push(nameBytes(message.leader))
      break
    default:
  }
  return concatBytes(parts)
}

function isFlagged(message: RaftMessage): boolean {
  switch (message.kind) {
    case 'pre-vote-reply':
    case 'vote-reply':
      return message.granted
    case 'vote':
      return message.transfer
    case 'heartbeat-reply':
      return message.abstaining
    case 'follow':
      return message.mending
    default:
      return false
  }
}

function numbersOf(message: RaftMessage): readonly number[] {
  switch (message.kind) {
    case 'pre-vote':
    case 'vote':
      return [message.lastIndex, message.lastTerm]
    case 'append':
      return [message.prevIndex, message.prevTerm, message.commit]
    case 'append-reply':
      return [message.matchIndex]
    case 'append-refused':
      return [message.prevIndex, message.hintIndex, message.hintTerm]
    case 'heartbeat':
      return [message.commit, message.round]
    case 'heartbeat-reply':
      return [message.round]
    case 'install':
      return [message.head.index, message.head.term]
    case 'follow':
      return [message.lastIndex]
    case 'witness':
      return [message.stored.index, message.stored.term, message.seen.index, message.seen.term]
    case 'pre-vote-reply':
    case 'vote-reply':
    case 'timeout-now':
    case 'newer-term':
    case 'leader-hint':
      return []
  }
}

/** Decodes a message. Returns null if it is invalid or unknown to this version. */
export function decodeRaftMessage(bytes: Uint8Array, codec: Codec): RaftMessage | null {
  const [version, kindByte, flags, zero] = bytes
  if (bytes.length < 12 || version !== VERSION || flags > FLAG || zero !== 0) return null
  const kind = KINDS[kindByte]
  if (kind === undefined) return null
  const reader = new FieldReader(bytes, 12)
  const term = readU64(bytes, 4)
  const envelope = { from: reader.name(), to: reader.name(), term }
  const message = bodyOf(reader, kind, envelope, flags === FLAG, codec)
  if (message === null || reader.isBad || !reader.isAtEnd || term > TERM_MAX) return null
  return isFlagged(message) === (flags === FLAG) ? message : null
}

function bodyOf(
  reader: FieldReader,
  kind: RaftMessage['kind'],
  envelope: RaftEnvelope,
  flag: boolean,
  codec: Codec,
): RaftMessage | null {
  switch (kind) {
    case 'pre-vote': {
      const end = { lastIndex: reader.number(), lastTerm: reader.number() }
      return { ...envelope, kind, ...end, ...(!reader.isAtEnd && { voters: reader.names() }) }
    }
    case 'vote':
      return { ...envelope, kind, lastIndex: reader.number(), lastTerm: reader.number(), transfer: flag }
    case 'pre-vote-reply':
    case 'vote-reply':
      return { ...envelope, kind, granted: flag }
    case 'append': {
      const position = { prevIndex: reader.number(), prevTerm: reader.number(), commit: reader.number() }
      const entries = reader.isBad ? null : decodeRaftEntries(reader.rest(), 0, codec)
      if (entries === null || !isValidEntrySequence(position.prevIndex, position.prevTerm, entries, envelope.term))
        return null
      return { ...envelope, kind, ...position, entries }
    }
    case 'append-reply':
      return { ...envelope, kind, matchIndex: reader.number() }
    case 'append-refused':
      return { ...envelope, kind, prevIndex: reader.number(), hintIndex: reader.number(), hintTerm: reader.number() }
    case 'heartbeat':
      return { ...envelope, kind, commit: reader.number(), round: reader.number() }
    case 'heartbeat-reply':
      return { ...envelope, kind, round: reader.number(), abstaining: flag }
    case 'install': {
      const position = { index: reader.number(), term: reader.number() }
      return { ...envelope, kind, head: { ...position, voters: reader.names() } }
    }
    case 'timeout-now':
    case 'newer-term':
      return { ...envelope, kind }
    case 'follow':
      return { ...envelope, kind, lastIndex: reader.number(), mending: flag }
    case 'leader-hint':
      return { ...envelope, kind, leader: reader.isAtEnd ? null : reader.name() }
    case 'witness': {
      const stored = { index: reader.number(), term: reader.number() }
      return { ...envelope, kind, stored, seen: { index: reader.number(), term: reader.number() } }
    }
  }
}

/** Whether the entries are contiguous, their terms never decrease, and no term exceeds `term`. */
function isValidEntrySequence(
  prevIndex: number,
  prevTerm: number,
  entries: readonly RaftEntry[],
  term: number,
): boolean {
  for (const entry of entries) {
    if (entry.index !== prevIndex + 1 || entry.term < prevTerm || entry.term > term) return false
    prevIndex = lastIndexOf(entry)
    prevTerm = entry.term
  }
  return true
}

function nameBytes(name: ReplicaId): Uint8Array {
  const text = encoder.encode(name)
  return concatBytes([Uint8Array.of(text.length), text])
}

function numberBytes(numbers: readonly number[]): Uint8Array {
  const bytes = new Uint8Array(8 * numbers.length)
  for (const [i, number] of numbers.entries()) writeU64(bytes, 8 * i, number)
  return bytes
}

/** Reads message fields in order. Sets `isBad` if a field is missing or invalid. */
class FieldReader {
  isBad = false
  readonly #bytes: Uint8Array
  #at: number

  constructor(bytes: Uint8Array, at: number) {
    this.#bytes = bytes
    this.#at = at
  }

  get isAtEnd(): boolean {
    return this.#at === this.#bytes.length
  }

  number(): number {
    if (this.#at + 8 > this.#bytes.length) return this.#bad(0)
    const value = readU64(this.#bytes, this.#at)
    this.#at += 8
    return Number.isSafeInteger(value) ? value : this.#bad(0)
  }

  name(): ReplicaId {
    const start = this.#at + 1
    const end = start + (this.#bytes[this.#at] ?? 0)
    if (end > this.#bytes.length) return this.#bad('' as ReplicaId)
    const name = decoder.decode(this.#bytes.subarray(start, end))
    this.#at = end
    return isReplicaId(name) ? name : this.#bad('' as ReplicaId)
  }

  names(): ReplicaId[] {
    const count = this.#bytes[this.#at] ?? this.#bad(0)
    this.#at++
    const names: ReplicaId[] = []
    while (names.length < count && !this.isBad) names.push(this.name())
    return names
  }

  rest(): Uint8Array {
    const rest = this.#bytes.subarray(this.#at)
    this.#at = this.#bytes.length
    return rest
  }

  #bad<T>(instead: T): T {
    this.isBad = true
    this.#at = this.#bytes.length
    return instead
  }
}
