// Checks the client's checksum implementation and batch rewriting against the broker's native codec.

import { expect, test } from 'bun:test'
import { crc32 } from 'node:zlib'
import { fc } from '../fast-check.ts'
import { createClientCodec, gzipBatch } from '../../src/client/producer/codec.ts'
import { nativeCrc32, createTableCrc32 } from '../../src/client/producer/crc32.ts'
import {
  validateClientBatch,
  BatchBuilder,
  setProducerSequence,
  producerIdOf,
  RecordFieldSpans,
} from '../../src/core/storage/record/index.ts'
import { bunCodec } from '../../src/edge/host/index.ts'

test('the table-based CRC-32 matches the native one, including when computed incrementally', async () => {
  const table = createTableCrc32()
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 100 }), fc.uint8Array({ maxLength: 40 }), (a, b) => {
      expect(table(a)).toBe(crc32(a))
      expect(table(b, table(a))).toBe(crc32(b, crc32(a)))
    }),
  )
})

test('the client detects the native CRC-32 implementation under Bun', () => {
  expect(nativeCrc32()).not.toBeNull()
})

function buildBatch(value: Uint8Array, count: number): Uint8Array {
  const builder = new BatchBuilder(createClientCodec())
  const spans = new RecordFieldSpans()
  spans.value = value
  spans.valueEnd = value.length
  for (let i = 0; i < count; i++) builder.add(spans, 1_000)
  return builder.finish()
}

test('a batch remains valid after it is compressed and stamped with a producer id', async () => {
  const plain = buildBatch(
    new Uint8Array(500).map((_, i) => i),
    20,
  )
  const batch = await gzipBatch(plain, createClientCodec())
  expect(batch.length).toBeLessThan(plain.length / 4)
  setProducerSequence(batch, { producerId: 7, producerEpoch: 1, baseSequence: 3 }, createClientCodec())
  expect(producerIdOf(batch, 0)).toBe(7)
  expect(validateClientBatch(batch, 0, batch.length, bunCodec, 1_000)).toBeNull()
})

test('the client sends a batch uncompressed if gzip does not shrink it or if the compression ratio exceeds the allowed maximum', async () => {
  const noise = buildBatch(crypto.getRandomValues(new Uint8Array(1_000)), 1)
  expect(await gzipBatch(noise, createClientCodec())).toBe(noise)
  const zeros = buildBatch(new Uint8Array(500_000), 1)
  expect(await gzipBatch(zeros, createClientCodec())).toBe(zeros)
})
