// Pins the on-disk batch format. A change that fails one of these tests would make existing data unreadable.

import { describe, expect, test } from 'bun:test'
import {
  validateClientBatch,
  BatchBuilder,
  findMetaEntry,
  metaBytesOf,
  MetaEntryType,
  readIdempotencyEntry,
  encodeSharedHeaders,
  writeLeaderAssignedFields,
  validateStoredBatch,
  ttlMsOf,
} from '../../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { type GoldenBatch, goldenBatches, readGoldenBatchFile } from './golden-batches.ts'
import { toRecordSpans } from './plain-record.ts'
import { readPlainRecords } from './read-batch.ts'
import { decodeWithReferenceDecoder } from './reference-decoder.ts'

function buildGoldenBatch(golden: GoldenBatch): Uint8Array {
  const builder = new BatchBuilder(bunCodec)
  if (golden.headers !== undefined) builder.headers = encodeSharedHeaders(golden.headers)
  for (const record of golden.records) {
    const spans = toRecordSpans(record)
    spans.ttlMs = golden.ttlMs ?? 0
    builder.add(spans, 0)
  }
  const batch = builder.finish(golden.fields)
  writeLeaderAssignedFields(batch, 0, golden.baseOffset, golden.appendedAt, golden.leaderEpoch)
  return batch
}

describe.each(goldenBatches.map((golden) => [golden.name, golden] as const))('golden batch file %s', (name, golden) => {
  const expected = golden.records.map((record, i) => {
    const { headers = [] } = golden
    const shared = record.headers.some(([name]) => name === headers[0]?.[0]) ? [] : headers
    return { ...record, offset: golden.baseOffset + i, headers: [...record.headers, ...shared.map(([...one]) => one)] }
  })

  test('a golden batch file decodes to its original records and matches the output of the current batch builder', async () => {
    const bytes = await readGoldenBatchFile(name)
    expect(validateStoredBatch(bytes, 0, bytes.length, bunCodec)).toBeNull()
    expect(readPlainRecords(bytes)).toEqual(expected)
    expect(ttlMsOf(bytes, 0)).toBe(golden.ttlMs ?? 0)
    const { idempotency, attributes, compression } = golden.fields
    if (idempotency !== undefined) {
      const entry = findMetaEntry(bytes, 80, 80 + metaBytesOf(bytes, 0), MetaEntryType.idempotency)
      expect(readIdempotencyEntry(bytes, entry)).toEqual(idempotency)
    } else if (attributes === undefined) {
      expect(validateClientBatch(bytes, 0, bytes.length, bunCodec)).toBeNull()
      expect(decodeWithReferenceDecoder(bytes)).toEqual(expected)
    }
    // Compressed bytes vary between compressor versions, so compare the decoded records instead.
    if (compression === undefined) expect(buildGoldenBatch(golden).toHex()).toBe(bytes.toHex())
    else expect(readPlainRecords(buildGoldenBatch(golden))).toEqual(expected)
  })
})
