// Tests how a leader handles fetches from invalid followers, and the decoding of truncated, corrupted or oversized
// replication messages.

import { expect, test } from 'bun:test'
import { concatBytes, totalByteLength } from '../../../../src/core/foundation/base/index.ts'
import {
  decodeReplicaMessage,
  encodeReplicaMessage,
  REPLICA_FETCH_ENTRIES_MAX,
  type ReplicaFetchEntry,
  type ReplicaMessage,
} from '../../../../src/core/data/replication/fetch-codec.ts'
import { SimRandom } from '../../../sim/random.ts'
import { ReplicationRig } from './replication-rig.ts'

test.each([
  ['a broker that has no replica of the partition', 3, 1],
  ['a follower of an earlier leader epoch', 2, 0],
  ['a follower of a later leader epoch', 2, 2],
])('the leader rejects fetches from %s and does not track its progress', (_, nodeId, leaderEpoch) => {
  const rig = new ReplicationRig()
  rig.lead([1], [1, 2])
  const { bench } = rig.leader
  bench.append(['a'])
  const follower = rig.follow(nodeId, leaderEpoch).bench
  rig.pass(5_000)
  const told = rig.answers.flatMap((answer) => (answer.kind === 'answer' ? answer.entries.map(({ kind }) => kind) : []))
  expect(new Set(told)).toEqual(new Set(['refused']))
  expect(follower.partition.endOffset).toBe(0)
  expect(bench.partition.inSync!.brokerEpochOf(nodeId)).toBeNull()
})

const entry = { topicId: 'a'.repeat(20) as ReplicaFetchEntry['topicId'], partition: 3 }
const follows: ReplicaFetchEntry = {
  ...entry,
  what: 'follows',
  leaderEpoch: 4,
  offset: 9,
  lastEpoch: 4,
  startOffset: 2,
  stateBytes: 0,
}
const fetchOf = (entries: readonly ReplicaFetchEntry[]): ReplicaMessage => {
  return {
    kind: 'fetch',
    session: 1,
    number: 2,
    brokerEpoch: 7,
    isFullFetch: true,
    entries,
  }
}
const ends = { highWatermark: 5, startOffset: 1, stableEnd: 4 }
const answer = {
  kind: 'answer',
  session: 1,
  number: 2,
  count: 1,
  entries: [
    { ...entry, kind: 'batches', ends, pieces: [new Uint8Array(40).fill(1)] },
    { ...entry, kind: 'diverged', epoch: 3, endOffset: 8 },
    { ...entry, kind: 'begins', part: { startOffset: 1, stateBytes: 9, position: 2, bytes: new Uint8Array(5) } },
    { ...entry, kind: 'refused' },
  ],
} as const
const streamed = [fetchOf([{ ...follows, what: 'synced' }]), { ...answer, count: 3 }]

test('decodes a replication message as malformed if it has too many partitions or is truncated inside an entry', () => {
  const largest = concatBytes(
    encodeReplicaMessage(fetchOf(Array.from({ length: REPLICA_FETCH_ENTRIES_MAX }, () => follows))),
  )
  expect(decodeReplicaMessage(largest).kind).toBe('fetch')
  const tooLarge = concatBytes(
    encodeReplicaMessage(fetchOf(Array.from({ length: REPLICA_FETCH_ENTRIES_MAX + 1 }, () => follows))),
  )
  expect(decodeReplicaMessage(tooLarge).kind).toBe('malformed')
  for (const message of [fetchOf([follows]), answer, ...streamed]) {
    const whole = concatBytes(encodeReplicaMessage(message))
    expect(decodeReplicaMessage(whole)).toEqual(message)
    // Truncation between two entries looks like a shorter message. That is safe because the channel delivers complete
    // frames.
    const cut = Array.from(whole, (_, length) => decodeReplicaMessage(whole.subarray(0, length)).kind)
    expect(cut.filter((kind) => kind !== 'malformed')).toHaveLength(
      message.kind === 'answer' ? message.entries.length : 1,
    )
  }
})

test('decoding a corrupted replication message never reads beyond its bytes', () => {
  const random = new SimRandom(3, 'changed')
  for (const message of [fetchOf([follows, follows]), answer, ...streamed]) {
    const whole = concatBytes(encodeReplicaMessage(message))
    for (let round = 0; round < 2_000; round++) {
      const bad = whole.slice(0, 1 + Math.floor(random.unit() * whole.length))
      for (let i = 0; i < 3; i++) bad[Math.floor(random.unit() * bad.length)] ^= 1 << Math.floor(random.unit() * 8)
      const read = decodeReplicaMessage(bad)
      if (read.kind !== 'answer' && read.kind !== 'fetch') continue
      for (const one of read.entries) if ('pieces' in one) expect(totalByteLength(one.pieces)).toBeLessThan(bad.length)
    }
  }
})
