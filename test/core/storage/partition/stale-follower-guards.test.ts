// Tests that a follower stops at a gap that may hide a removed tombstone, and at no other.

import { expect, test } from 'bun:test'
import { createEmptyBatch } from '../../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../../src/edge/host/codec.ts'
import { buildLogBatch } from '../log/log-rig.ts'
import { PartitionRig } from './partition-bench.ts'

const DAY_MS = 86_400_000
const STALE = { cleanup: 'compact', ageMs: DAY_MS, isSameLeader: false, hasGap: true, highWatermark: 9 } as const

test.each([
  ['an old gap from another leader', {}, true],
  ['a gap that is younger than any removed tombstone', { ageMs: DAY_MS / 4 }, false],
  ['a gap from the leader of its whole log', { isSameLeader: true }, false],
  ['batches without a gap', { hasGap: false }, false],
  ['a gap that is not committed, as in a restore', { highWatermark: 2 }, false],
  ['a gap in a topic that is not compacted', { cleanup: 'delete' }, false],
] as const)('a follower that receives %s', (_, change, isStale) => {
  const { cleanup, ageMs, isSameLeader, hasGap, highWatermark } = { ...STALE, ...change }
  const rig = new PartitionRig({ cleanup }, { isAlone: false }).open()
  const { partition, nowMs } = rig
  const changes: string[] = []
  rig.onChange = (kind) => changes.push(kind)
  partition.becomeFollower(1)
  partition.appendFromLeader(buildLogBatch(['a'], 0, nowMs, 1), { highWatermark: 1, startOffset: 0, stableEnd: 0 })
  rig.settle()
  rig.clock.pass(ageMs)
  if (!isSameLeader) partition.becomeFollower(2)
  const last = hasGap ? createEmptyBatch(2, 0, nowMs, 1, bunCodec) : buildLogBatch(['c'], 2, nowMs, 1)
  const bytes = new Uint8Array([...buildLogBatch(['b'], 1, nowMs, 1), ...last])
  expect(partition.appendFromLeader(bytes, { highWatermark, startOffset: 0, stableEnd: 0 })).toBeNull()
  rig.settle()
  const { following, endOffset } = partition
  expect([following!.isStale, following!.fetchPosition === null, changes.includes('damaged'), endOffset]).toEqual(
    isStale ? [true, true, true, 1] : [false, false, false, 3],
  )
})
