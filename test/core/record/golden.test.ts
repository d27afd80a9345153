// Pins the on-disk batch format. A change that fails one of these tests would make existing data unreadable.

import { describe, expect, test } from 'bun:test'
import {
  admitBatch,
  BatchBuilder,
  findMeta,
  metaBytesOf,
  MetaType,
  readIdempotency,
  sharedHeaders,
  assignLeaderHeader,
  storedFault,
  ttlMsOf,
} from '../../../src/core/record/index.ts'
import { hostCodec } from '../../../src/edge/host/index.ts'
import { type GoldenBatch, goldenBatches, goldenBytes } from './golden-batches.ts'
import { spansOf } from './plain-record.ts'
import { readBatch } from './read-batch.ts'
import { decodeSlowly } from './slow-decoder.ts'

function built(golden: GoldenBatch): Uint8Array {
  const builder = new BatchBuilder(hostCodec)
  if (golden.headers !== undefined) builder.headers = sharedHeaders(golden.headers)
  for (const record of golden.records) {
    const spans = spansOf(record)
    spans.ttlMs = golden.ttlMs ?? 0
    builder.add(spans, 0)
  }
  const batch = builder.finish(golden.fields)
  assignLeaderHeader(batch, 0, golden.baseOffset, golden.appendedAt, golden.leaderEpoch)
  return batch
}

describe.each(goldenBatches.map((golden) => [golden.name, golden] as const))('golden batch file %s', (name, golden) => {
  const expected = golden.records.map((record, i) => {
    const { headers = [] } = golden
    const shared = record.headers.some(([name]) => name === headers[0]?.[0]) ? [] : headers
    return { ...record, offset: golden.baseOffset + i, headers: [...record.headers, ...shared.map(([...one]) => one)] }
  })

  test('decodes to its original records and matches the output of the current builder', async () => {
    const bytes = await goldenBytes(name)
    expect(storedFault(bytes, 0, bytes.length, hostCodec)).toBeNull()
    expect(readBatch(bytes)).toEqual(expected)
    expect(ttlMsOf(bytes, 0)).toBe(golden.ttlMs ?? 0)
    const { idempotency, attributes, compression } = golden.fields
    if (idempotency !== undefined) {
      const entry = findMeta(bytes, 80, 80 + metaBytesOf(bytes, 0), MetaType.idempotency)
      expect(readIdempotency(bytes, entry)).toEqual(idempotency)
    } else if (attributes === undefined) {
      expect(admitBatch(bytes, 0, bytes.length, hostCodec)).toBeNull()
      expect(decodeSlowly(bytes)).toEqual(expected)
    }
    // Compressed bytes vary between compressor versions, so compare the decoded records instead.
    if (compression === undefined) expect(built(golden).toHex()).toBe(bytes.toHex())
    else expect(readBatch(built(golden))).toEqual(expected)
  })
})
