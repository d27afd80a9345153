// Tests the reuse of batch buffers in the producer.

import { expect, test } from 'bun:test'
import { BatchBufferPool } from '../../src/client/producer/batch-buffer-pool.ts'
import { BatchBuilder, RecordFieldSpans } from '../../src/core/storage/record/index.ts'
import { bunCodec } from '../../src/edge/host/index.ts'

function buildBatch(valueBytes: number, pool: BatchBufferPool | null): Uint8Array {
  const builder = new BatchBuilder(bunCodec)
  const record = new RecordFieldSpans()
  record.value = new Uint8Array(valueBytes).fill(97)
  record.valueEnd = valueBytes
  record.tags = ['red']
  builder.add(record, 1_800_000_000_000)
  return builder.finish({}, pool)
}

test('a batch in a reused buffer has the same bytes as a batch in a new one', () => {
  const pool = new BatchBufferPool()
  const first = buildBatch(100_000, pool)
  pool.release(first.fill(255))
  const second = buildBatch(99_000, pool)
  expect(second.buffer).toBe(first.buffer)
  expect(second).toEqual(buildBatch(99_000, null))
})

test('a released buffer is reused once, and only for a batch of similar size', () => {
  const pool = new BatchBufferPool()
  const released = pool.take(200_000)
  pool.release(released)
  const isReused = [70_000, 300_000, 200_000, 200_000].map((bytes) => pool.take(bytes).buffer === released.buffer)
  expect(isReused).toEqual([false, false, true, false])
})
