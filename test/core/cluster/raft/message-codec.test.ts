import { describe, expect, test } from 'bun:test'
import { fc } from '../../../fast-check.ts'
import {
  encodeRaftEntry,
  encodeControlBatch,
  decodeRaftMessage,
  encodeRaftMessage,
  type RaftEntry,
  decodeRaftEntry,
  lastIndexOf,
  type RaftMessage,
  type RaftMessageBody,
  type ReplicaId,
  replicaIdOf,
} from '../../../../src/core/cluster/raft/index.ts'
import { BatchBuilder, RecordFieldSpans, writeLeaderAssignedFields } from '../../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'

const one = replicaIdOf(1, 'abcdefghij234567klmn')
const two = replicaIdOf(4_294_967_295, 'x')

function buildRecordsEntry(index: number, term: number, values: readonly string[]): RaftEntry {
  const builder = new BatchBuilder(bunCodec)
  const spans = new RecordFieldSpans()
  for (const value of values) {
    spans.value = new TextEncoder().encode(value)
    spans.valueEnd = spans.value.length
    builder.add(spans, 7)
  }
  const bytes = builder.finish()
  writeLeaderAssignedFields(bytes, 0, index, 7, term)
  return { index, count: values.length, term, body: { kind: 'records', bytes } }
}

const number = fc.integer({ min: 0, max: Number.MAX_SAFE_INTEGER })
const term = fc.integer({ min: 1, max: 0xffff_fff0 })
const replica = fc
  .tuple(fc.integer({ min: 0, max: 0xffff_ffff }), fc.stringMatching(/^[A-Za-z0-9_-]{1,64}$/))
  .map(([node, directory]) => replicaIdOf(node, directory))
const voters = fc.uniqueArray(replica, { maxLength: 9 })

/** Generates lists of entries with consecutive indices. */
const entries = fc
  .array(
    fc.oneof(
      fc.constant<'noop'>('noop'),
      voters,
      fc.record({ values: fc.array(fc.string(), { minLength: 1, maxLength: 4 }) }),
    ),
    { maxLength: 5 },
  )
  .map((bodies) => {
    const made: RaftEntry[] = []
    let index = 11
    for (const body of bodies) {
      const place = { index, count: 1, term: 3 }
      const entry: RaftEntry =
        body === 'noop'
          ? { ...place, body: { kind: 'noop' } }
          : Array.isArray(body)
            ? { ...place, body: { kind: 'voters', voters: body } }
            : buildRecordsEntry(index, 3, body.values)
      made.push(entry)
      index = lastIndexOf(entry) + 1
    }
    return made
  })

const body: fc.Arbitrary<RaftMessageBody> = fc.oneof(
  fc.record({ kind: fc.constant('pre-vote' as const), lastIndex: number, lastTerm: number }),
  fc.record({ kind: fc.constant('pre-vote' as const), lastIndex: number, lastTerm: number, voters }),
  fc.record({ kind: fc.constant('pre-vote-reply' as const), granted: fc.boolean() }),
  fc.record({ kind: fc.constant('vote' as const), lastIndex: number, lastTerm: number, transfer: fc.boolean() }),
  fc.record({ kind: fc.constant('vote-reply' as const), granted: fc.boolean() }),
  fc.record({
    kind: fc.constant('append' as const),
    prevIndex: fc.constant(10),
    prevTerm: fc.constant(2),
    commit: number,
    entries,
  }),
  fc.record({ kind: fc.constant('append-reply' as const), matchIndex: number }),
  fc.record({ kind: fc.constant('append-refused' as const), prevIndex: number, hintIndex: number, hintTerm: number }),
  fc.record({ kind: fc.constant('heartbeat' as const), commit: number, round: number }),
  fc.record({ kind: fc.constant('heartbeat-reply' as const), round: number, abstaining: fc.boolean() }),
  fc.record({ kind: fc.constant('install' as const), head: fc.record({ index: number, term: number, voters }) }),
  fc.record({ kind: fc.constantFrom('timeout-now' as const, 'newer-term' as const) }),
  fc.record({ kind: fc.constant('follow' as const), lastIndex: number, mending: fc.boolean() }),
  fc.record({ kind: fc.constant('leader-hint' as const), leader: fc.option(replica) }),
  fc.record({
    kind: fc.constant('witness' as const),
    stored: fc.record({ index: number, term: number }),
    seen: fc.record({ index: number, term: number }),
  }),
)

const message: fc.Arbitrary<RaftMessage> = fc
  .tuple(replica, replica, term, body)
  .map(([from, to, its, rest]) => ({ from, to, term: Math.max(its, 3), ...rest }))

const decode = (bytes: Uint8Array) => decodeRaftMessage(bytes, bunCodec)
const encode = (it: RaftMessage) => encodeRaftMessage(it, bunCodec)

describe('Raft message codec', () => {
  test('every Raft message is unchanged after encoding and decoding', async () => {
    await fc.assert(
      fc.property(message, (it) => expect(decode(encode(it))).toEqual(it)),
      { numRuns: 500 },
    )
  })

  test('decoding a truncated, extended, bit-flipped or random Raft message never throws and never yields the original message', async () => {
    await fc.assert(
      fc.property(message, fc.nat(), fc.nat(7), fc.uint8Array({ maxLength: 300 }), (it, at, bit, noise) => {
        const bytes = encode(it)
        expect(decode(bytes.subarray(0, at % bytes.length))).not.toEqual(it)
        expect(decode(new Uint8Array([...bytes, 0]))).not.toEqual(it)
        const flipped = bytes.slice()
        flipped[at % bytes.length] ^= 1 << bit
        expect(decode(flipped)).not.toEqual(it)
        decode(noise)
        noise[0] = 1
        decode(noise)
      }),
      { numRuns: 1_000 },
    )
  })

  const heartbeat: RaftMessage = { from: one, to: two, term: 4, kind: 'heartbeat', commit: 1, round: 2 }

  test('encodes a heartbeat to the expected bytes', () => {
    const hex = encode({ ...heartbeat, from: replicaIdOf(1, 'a'), to: replicaIdOf(2, 'b') }).toHex()
    expect(hex).toBe('010700000400000000000000' + '03312e61' + '03322e62' + '0100000000000000' + '0200000000000000')
  })

  test.each([
    ['an unknown version', 0, 2],
    ['an unknown kind', 1, 99],
    ['an unknown flag', 2, 2],
    ['a flag on a message kind without flags', 2, 1],
    ['a non-zero reserved byte', 3, 1],
    ['an out-of-range term', 10, 1],
  ])('the Raft decoder rejects a message with %s', (_, at, value) => {
    const bytes = encode(heartbeat)
    bytes[at] = value
    expect(decode(bytes)).toBeNull()
  })

  const append = (prevIndex: number, prevTerm: number, its: number, list: readonly RaftEntry[]): RaftMessage => ({
    from: one,
    to: two,
    term: its,
    kind: 'append',
    prevIndex,
    prevTerm,
    commit: 0,
    entries: list,
  })

  test.each([
    ['a gap', append(1, 1, 3, [buildRecordsEntry(3, 1, ['a'])])],
    ['a decreasing term', append(1, 2, 3, [buildRecordsEntry(2, 1, ['a'])])],
    ['a term above the message term', append(1, 1, 3, [buildRecordsEntry(2, 4, ['a'])])],
    ['an overlap', append(1, 1, 3, [buildRecordsEntry(2, 1, ['a', 'b']), buildRecordsEntry(3, 1, ['c'])])],
  ])('rejects an append whose entries have %s', (_, it) => expect(decode(encode(it))).toBeNull())

  test('rejects a message with a malformed replica id', () => {
    expect(decode(encode({ ...heartbeat, from: 'nobody' as ReplicaId }))).toBeNull()
  })
})

describe('Raft entry codec', () => {
  test('round-trips every entry through a record batch', async () => {
    await fc.assert(
      fc.property(entries, (list) => {
        for (const entry of list) expect(decodeRaftEntry(encodeRaftEntry(entry, bunCodec), 0, bunCodec)).toEqual(entry)
      }),
    )
  })

  test.each([
    { kind: 'later' },
    { kind: 'voters' },
    { kind: 'voters', voters: ['nobody'] },
    { kind: 'voters', voters: [1] },
    {},
  ])('returns null for the invalid control batch %p', (value) =>
    expect(decodeRaftEntry(encodeControlBatch(value, 5, 2, bunCodec), 0, bunCodec)).toBeNull(),
  )
})
