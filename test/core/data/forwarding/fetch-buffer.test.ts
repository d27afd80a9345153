// Tests what the buffer of a remote fetch reports about its batches.

import { expect, test } from 'bun:test'
import { RemoteFetchBuffer } from '../../../../src/core/data/forwarding/fetch-buffer.ts'
import { concatBytes } from '../../../../src/core/foundation/base/index.ts'
import { writeLeaderAssignedFields } from '../../../../src/core/storage/record/index.ts'
import { buildValueBatch } from './remote-partition-rig.ts'

const EPOCHS = [1, 1, 2, 4, 4, 5]

/** Returns a buffer with one chunk from offset 10, which has a batch of one record for each of `EPOCHS`. */
function createBuffer(): RemoteFetchBuffer {
  const batches = EPOCHS.map(() => buildValueBatch(['v']))
  for (const [i, batch] of batches.entries()) writeLeaderAssignedFields(batch, 0, 10 + i, 0, EPOCHS[i])
  const buffer = new RemoteFetchBuffer()
  buffer.add(concatBytes(batches), 10, 10 + EPOCHS.length, false)
  return buffer
}

test.each([...EPOCHS.keys()])('keeps the leader epochs if it is moved after %d records', (readCount) => {
  const next = new RemoteFetchBuffer()
  next.beginAt(10 + readCount, EPOCHS[readCount - 1] ?? null)
  createBuffer().moveTo(next, 10 + readCount)
  const first = Math.max(0, readCount - 1)
  expect(EPOCHS.map((_, i) => next.epochAt(10 + i)).slice(first)).toEqual(EPOCHS.slice(first))
})

test('estimates the size of a part of a chunk from its share of the offsets', () => {
  const buffer = createBuffer()
  expect(buffer.bytesBetween(12, 15)).toBe(buffer.bytes / 2)
})
