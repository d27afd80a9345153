// Tests the positions of a retry that completes an interrupted request.

import { expect, test } from 'bun:test'
import type { PartitionBuffer } from '../../../../src/core/data/produce/partition-buffers.ts'
import { PreviousProduceAttempt } from '../../../../src/core/data/produce/idempotency.ts'
import { RecordPlacementTracker } from '../../../../src/core/data/produce/record-placement.ts'

/** The earlier attempt stored two records in batches of their own, and the retry appends two more. */
function resolveRetry(rememberedOrdinals: number[]) {
  const keyHash = new Uint8Array(16)
  const ranges = rememberedOrdinals.map((firstOrdinal) => {
    const offset = 10 * (firstOrdinal + 1)
    return { firstOrdinal, count: 1, baseOffset: offset, lastOffset: offset, appendedAt: 1, digest: 0n }
  })
  const held = { partitionCount: 4, nextOrdinal: 2, ranges }
  const attempt = new PreviousProduceAttempt([{ partition: 3, held, firstAppendedMs: 1 }], 4, keyHash)
  const buffer = { writer: { partition: 3 }, attempt } as PartitionBuffer
  const tracker = new RecordPlacementTracker(keyHash)
  for (let record = 0; record < 4; record++) tracker.add(buffer)
  tracker.acknowledge({ partition: 3, firstRecord: 2, count: 2, baseOffset: 50, lastOffset: 51, appendedAt: 2 })
  return tracker.resolve()
}

test('combines the batches of an earlier attempt with those of the retry', () => {
  expect(resolveRetry([0, 1])).toEqual({
    batches: [
      { partition: 3, baseOffset: 10, appendedAt: 1 },
      { partition: 3, baseOffset: 20, appendedAt: 1 },
      { partition: 3, baseOffset: 50, appendedAt: 2 },
    ],
    records: [0, 1, 2, 2],
  })
})

test('returns no placement if the partition has forgotten a batch of the earlier attempt', () => {
  expect(resolveRetry([1])).toBeNull()
})
