// The format of the state file, which stores a replica's term and vote. Losing it could make the replica vote twice in
// a term, so it has two copies. If neither is readable, the replica must not vote (`rejoin --as-new`).
//
//   One copy at byte 0 and one at byte 4096, each:
//    0 u32 magic "NRVT"             24 u16 length of votedFor (0: none)
//    4 u32 CRC of bytes 8 to 512    26 u16 length of replica
//    8 u64 sequence of this save    28 votedFor and replica in UTF-8, zero-padded to 512
//   16 u64 term
//
// A save completes only after each copy has been written and synced in turn. A torn write or later corruption therefore
// leaves one intact copy. The intact copy with the higher sequence is authoritative.

import { readU16, readU32, readU64, writeU16, writeU32, writeU64 } from '../../../foundation/base/index.ts'
import type { Codec } from '../../../foundation/ports/index.ts'
import { isReplicaId, type ReplicaId } from '../replica-id.ts'
import type { VoteState } from './storage.ts'

export const VOTE_STATE_COPY_POSITIONS = [0, 4096] as const
export const VOTE_STATE_COPY_BYTES = 512
export const VOTE_STATE_FILE_BYTES = 4096 + VOTE_STATE_COPY_BYTES

const MAGIC = 0x5456524e
const NAMES_AT = 28

export interface PersistedVoteState {
  readonly replica: ReplicaId
  /** Increases by one with each save. */
  readonly sequence: number
  readonly vote: VoteState
}

export type VoteStateFileContents =
  /** No state was ever saved. This is valid if the log is empty, and indicates corruption otherwise. */
  | { readonly kind: 'absent' }
  /** `staleCopies` lists the copies that must be rewritten before the state is used. */
  | { readonly kind: 'found'; readonly state: PersistedVoteState; readonly staleCopies: readonly (0 | 1)[] }
  /** Neither copy is readable, so this replica must not vote again. */
  | { readonly kind: 'damaged' }

/** Encodes one copy of the state. The same bytes are written to both positions. */
export function encodeVoteState(state: PersistedVoteState, codec: Codec): Uint8Array {
  const bytes = new Uint8Array(VOTE_STATE_COPY_BYTES)
  const votedFor = new TextEncoder().encode(state.vote.votedFor ?? '')
  const replica = new TextEncoder().encode(state.replica)
  writeU32(bytes, 0, MAGIC)
  writeU64(bytes, 8, state.sequence)
  writeU64(bytes, 16, state.vote.term)
  writeU16(bytes, 24, votedFor.length)
  writeU16(bytes, 26, replica.length)
  bytes.set(votedFor, NAMES_AT)
  bytes.set(replica, NAMES_AT + votedFor.length)
  writeU32(bytes, 4, codec.crc32(bytes.subarray(8)))
  return bytes
}

export function decodeVoteStateFile(bytes: Uint8Array, codec: Codec): VoteStateFileContents {
  if (bytes.every((byte) => byte === 0)) return { kind: 'absent' }
  const [first, second] = VOTE_STATE_COPY_POSITIONS.map((at) =>
    decodeCopy(bytes.subarray(at, at + VOTE_STATE_COPY_BYTES), codec),
  )
  if (!first && !second) return { kind: 'damaged' }
  if (!second || (first && first.sequence > second.sequence)) return { kind: 'found', state: first!, staleCopies: [1] }
  if (!first || second.sequence > first.sequence) return { kind: 'found', state: second, staleCopies: [0] }
  return { kind: 'found', state: first, staleCopies: [] }
}

function decodeCopy(bytes: Uint8Array, codec: Codec): PersistedVoteState | null {
  if (bytes.length < VOTE_STATE_COPY_BYTES || readU32(bytes, 0) !== MAGIC) return null
  if (readU32(bytes, 4) !== codec.crc32(bytes.subarray(8))) return null
  const sequence = readU64(bytes, 8)
  const term = readU64(bytes, 16)
  const replicaAt = NAMES_AT + readU16(bytes, 24)
  const end = replicaAt + readU16(bytes, 26)
  if (end > VOTE_STATE_COPY_BYTES || !Number.isSafeInteger(sequence) || !Number.isSafeInteger(term)) return null
  const votedFor = new TextDecoder().decode(bytes.subarray(NAMES_AT, replicaAt))
  const replica = new TextDecoder().decode(bytes.subarray(replicaAt, end))
  if (!isReplicaId(replica) || (votedFor !== '' && !isReplicaId(votedFor))) return null
  return { replica, sequence, vote: { term, votedFor: votedFor === '' ? null : (votedFor as ReplicaId) } }
}
