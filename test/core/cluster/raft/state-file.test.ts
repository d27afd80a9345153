import { describe, expect, test } from 'bun:test'
import {
  VOTE_STATE_COPY_BYTES,
  VOTE_STATE_COPY_POSITIONS,
  decodeVoteStateFile,
  encodeVoteState,
  replicaIdOf,
  type PersistedVoteState,
  VOTE_STATE_FILE_BYTES,
} from '../../../../src/core/cluster/raft/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'

const replica = replicaIdOf(3, 'abcdefghij234567klmn')
const olderState: PersistedVoteState = { replica, sequence: 8, vote: { term: 4, votedFor: null } }
const newerState: PersistedVoteState = { replica, sequence: 9, vote: { term: 5, votedFor: replicaIdOf(1, 'zz') } }

function buildStateFile(first: PersistedVoteState | null, second: PersistedVoteState | null): Uint8Array {
  const bytes = new Uint8Array(VOTE_STATE_FILE_BYTES)
  if (first !== null) bytes.set(encodeVoteState(first, bunCodec), VOTE_STATE_COPY_POSITIONS[0])
  if (second !== null) bytes.set(encodeVoteState(second, bunCodec), VOTE_STATE_COPY_POSITIONS[1])
  return bytes
}

const decode = (bytes: Uint8Array) => decodeVoteStateFile(bytes, bunCodec)

describe('Raft state file', () => {
  test('reading the Raft state file returns the term and vote, and requests no repair, if both stored copies are valid', () =>
    expect(decode(buildStateFile(newerState, newerState))).toEqual({
      kind: 'found',
      state: newerState,
      staleCopies: [],
    }))

  test('reading the Raft state file returns the newer of its two copies if a save updated only one', () => {
    expect(decode(buildStateFile(newerState, olderState))).toEqual({
      kind: 'found',
      state: newerState,
      staleCopies: [1],
    })
    expect(decode(buildStateFile(olderState, newerState))).toEqual({
      kind: 'found',
      state: newerState,
      staleCopies: [0],
    })
  })

  test('if one of the two copies in the Raft state file is missing, reading returns the other copy and marks the missing one for repair', () => {
    expect(decode(buildStateFile(newerState, null))).toEqual({ kind: 'found', state: newerState, staleCopies: [1] })
    expect(decode(buildStateFile(null, newerState))).toEqual({ kind: 'found', state: newerState, staleCopies: [0] })
  })

  test('an empty or zero-filled Raft state file is treated as absent', () => {
    expect(decode(new Uint8Array(0))).toEqual({ kind: 'absent' })
    expect(decode(new Uint8Array(VOTE_STATE_FILE_BYTES))).toEqual({ kind: 'absent' })
  })

  test('reading the Raft state file detects a flipped bit in one of its two copies and returns the intact copy', () => {
    const good = buildStateFile(newerState, newerState)
    for (let bit = 0; bit < VOTE_STATE_COPY_BYTES * 8; bit += 7) {
      const bytes = good.slice()
      bytes[bit >> 3] ^= 1 << (bit & 7)
      expect(decode(bytes)).toEqual({ kind: 'found', state: newerState, staleCopies: [0] })
    }
  })

  test('the Raft state file yields either the old or the new term and vote if a write is torn at any byte', () => {
    const next = encodeVoteState(newerState, bunCodec)
    for (let kept = 0; kept <= VOTE_STATE_COPY_BYTES; kept++) {
      const bytes = buildStateFile(olderState, olderState)
      bytes.set(next.subarray(0, kept), VOTE_STATE_COPY_POSITIONS[0])
      const found = decode(bytes)
      expect(found.kind).toBe('found')
      if (found.kind === 'found') expect([olderState, newerState]).toContainEqual(found.state)
    }
  })

  test('a truncated Raft state file is readable if the first of its two copies is intact, and is reported as corrupt if neither is', () => {
    expect(decode(buildStateFile(newerState, newerState).subarray(0, 4096))).toEqual({
      kind: 'found',
      state: newerState,
      staleCopies: [1],
    })
    expect(decode(buildStateFile(newerState, newerState).subarray(0, 100))).toEqual({ kind: 'damaged' })
    const bytes = buildStateFile(newerState, newerState)
    bytes[20] ^= 1
    bytes[VOTE_STATE_COPY_POSITIONS[1] + 20] ^= 1
    expect(decode(bytes)).toEqual({ kind: 'damaged' })
  })

  test('encodes a state to the expected on-disk bytes', () => {
    const bytes = encodeVoteState(newerState, bunCodec)
    expect(Buffer.from(bytes.subarray(0, 60)).toString('hex')).toMatchInlineSnapshot(
      `"4e525654fcddc6c60900000000000000050000000000000004001600312e7a7a332e6162636465666768696a3233343536376b6c6d6e000000000000"`,
    )
  })
})
