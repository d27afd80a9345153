import { describe, expect, test } from 'bun:test'
import { fc } from '../../../fast-check.ts'
import { limits } from '../../../../src/core/foundation/base/index.ts'
import {
  validateClientBatch,
  BatchBuilder,
  BatchRecordFilter,
  batchBytesOf,
  CompressionCodecId,
  type BatchCompression,
  compressionCodecIdOf,
  findMetaEntry,
  hasTtl,
  MetaEntryType,
  readIdempotencyEntry,
  recordCountOf,
  recordsBytesOf,
  RecordFieldSpans,
  encodeSharedHeaders,
  writeLeaderAssignedFields,
  validateStoredBatch,
  ttlMsOf,
} from '../../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { addRecordsToBuilder, createPlainRecord, plainRecordsArbitrary, toRecordSpans } from './plain-record.ts'
import { readPlainRecords } from './read-batch.ts'
import { decodeWithReferenceDecoder } from './reference-decoder.ts'

const compression = fc.constantFrom<BatchCompression>('none', 'gzip', 'zstd')
const OFFSETS = [0, 1, 0xffff_ffff, 2 ** 32, Number.MAX_SAFE_INTEGER - 100]

test('batches from a reused builder pass validation, and both decoders return the original records', async () => {
  const builder = new BatchBuilder(bunCodec)
  await fc.assert(
    fc.property(plainRecordsArbitrary, compression, fc.constantFrom(...OFFSETS), (records, codec, base) => {
      addRecordsToBuilder(builder, records)
      const bytesBefore = builder.batchBytes
      const batch = builder.finish({ compression: codec })
      if (compressionCodecIdOf(batch, 0) === CompressionCodecId.none) expect(batch.length).toBe(bytesBefore)
      expect(validateClientBatch(batch, 0, batch.length, bunCodec)).toBeNull()
      writeLeaderAssignedFields(batch, 0, base, 1_800_000_000_000, 0xffff_ffff)
      expect(validateStoredBatch(batch, 0, batch.length, bunCodec)).toBeNull()
      const expected = records.map((record) => ({ ...record, offset: base + record.offset }))
      const sorted = (tags: string[]): string[] => tags.toSorted()
      const tagsSorted = (some: typeof records) => some.map((record) => ({ ...record, tags: sorted(record.tags) }))
      expect(tagsSorted(readPlainRecords(batch))).toEqual(tagsSorted(expected))
      expect(tagsSorted(decodeWithReferenceDecoder(batch))).toEqual(tagsSorted(expected))
      const from = base + Math.floor(records.length / 2)
      expect(readPlainRecords(batch, 0, from).map((record) => record.offset)).toEqual(
        expected.map((record) => record.offset).filter((offset) => offset >= from),
      )
    }),
    { numRuns: 400 },
  )
})

test('records that share batch-level headers pass validation, and the decoder returns the same headers as the reference decoder', async () => {
  const headers = fc.array(
    fc.tuple(fc.constantFrom('traceparent', 'x', 'é', ''), fc.constantFrom('', 'v', 'w'.repeat(4_000))),
    { minLength: 1, maxLength: 3 },
  )
  const builder = new BatchBuilder(bunCodec)
  await fc.assert(
    fc.property(plainRecordsArbitrary, fc.array(headers, { maxLength: 2 }), headers, (records, own, shared) => {
      fc.pre(shared.flat().join('').length < 8_000)
      for (const [i, some] of own.entries())
        if (i < records.length) records[i] = { ...records[i], headers: some.slice(0, 1) }
      builder.headers = encodeSharedHeaders(shared)
      addRecordsToBuilder(builder, records)
      const bytesBefore = builder.batchBytes
      const batch = builder.finish()
      expect(batch.length).toBe(bytesBefore)
      expect(validateClientBatch(batch, 0, batch.length, bunCodec)).toBeNull()
      const read = readPlainRecords(batch)
      expect(read.map((record) => record.headers)).toEqual(
        decodeWithReferenceDecoder(batch).map((record) => record.headers),
      )
      expect(read.every((record) => record.headers.length > 0)).toBe(true)
    }),
    { numRuns: 300 },
  )
})

describe('BatchBuilder limits', () => {
  test('stays within the byte limit for any tags and loses no record when it reports a full batch', async () => {
    await fc.assert(
      fc.property(
        fc.array(plainRecordsArbitrary, { minLength: 1, maxLength: 8 }),
        fc.integer({ min: 400, max: 2_000 }),
        (groups, bytesMax) => {
          const records = groups.flat()
          const builder = new BatchBuilder(bunCodec, bytesMax)
          const batches: Uint8Array[] = []
          const idempotency = { keyHash: new Uint8Array(16), firstOrdinal: 0, partitionCount: 1, digest: 0n }
          for (const record of records) {
            if (builder.add(toRecordSpans(record), 0)) continue
            batches.push(builder.finish({ idempotency }))
            expect(builder.add(toRecordSpans(record), 0)).toBe(true)
          }
          batches.push(builder.finish({ idempotency }))
          for (const batch of batches)
            if (recordCountOf(batch, 0) > 1) expect(batch.length).toBeLessThanOrEqual(bytesMax)
          const values = batches.flatMap((batch) => readPlainRecords(batch).map((record) => record.value))
          expect(values).toEqual(records.map((record) => record.value))
        },
      ),
      { numRuns: 100 },
    )
  })

  test('accepts at most 10 000 records per batch', () => {
    const builder = new BatchBuilder(bunCodec)
    const spans = toRecordSpans(createPlainRecord({ value: 'x' }))
    for (let i = 0; i < limits.BATCH_RECORDS_MAX; i++) expect(builder.add(spans, 0)).toBe(true)
    expect(builder.add(spans, 0)).toBe(false)
    const batch = builder.finish()
    expect(recordCountOf(batch, 0)).toBe(limits.BATCH_RECORDS_MAX)
    expect(validateClientBatch(batch, 0, batch.length, bunCodec)).toBeNull()
    expect(readPlainRecords(batch, 0, 9_999).map((record) => record.offset)).toEqual([9_999])
  })

  test('accepts at most 64 distinct tags per batch', () => {
    const builder = new BatchBuilder(bunCodec)
    for (let i = 0; i < 64; i++)
      expect(builder.add(toRecordSpans(createPlainRecord({ tags: [`t${i}`] })), 0)).toBe(true)
    expect(builder.add(toRecordSpans(createPlainRecord({ tags: ['t64'] })), 0)).toBe(false)
    expect(builder.add(toRecordSpans(createPlainRecord({ tags: ['t0', 't63'] })), 0)).toBe(true)
    const batch = builder.finish()
    expect(readPlainRecords(batch).at(-1)!.tags).toEqual(['t0', 't63'])
    expect(validateClientBatch(batch, 0, batch.length, bunCodec)).toBeNull()
  })

  test('accepts one maximum-size record with 64 tags and rejects a second', () => {
    const builder = new BatchBuilder(bunCodec)
    const tags = Array.from({ length: 64 }, (_, i) => `${i}`.padStart(limits.TAG_BYTES_MAX, '-'))
    const spans = toRecordSpans(createPlainRecord({ value: 'x'.repeat(limits.RECORD_BYTES_MAX), tags }))
    expect(builder.add(spans, 0)).toBe(true)
    expect(builder.add(spans, 0)).toBe(false)
    const batch = builder.finish()
    expect(validateClientBatch(batch, 0, batch.length, bunCodec)).toBeNull()
  })
})

test('the batch builder gives the current time to a record without a timestamp, and allows timestamps to decrease within a batch', () => {
  const builder = new BatchBuilder(bunCodec)
  const spans = new RecordFieldSpans()
  builder.add(spans, 5_000)
  spans.timestamp = 4_000
  builder.add(spans, 6_000)
  expect(readPlainRecords(builder.finish()).map((record) => record.timestamp)).toEqual([5_000, 4_000])
})

test('tags that differ only in unpaired surrogates are stored as one tag', () => {
  const builder = new BatchBuilder(bunCodec)
  addRecordsToBuilder(builder, [
    createPlainRecord({ tags: ['\ud800', '\ufffd'] }),
    createPlainRecord({ tags: ['\udfff'] }),
  ])
  const batch = builder.finish()
  expect(validateClientBatch(batch, 0, batch.length, bunCodec)).toBeNull()
  expect(readPlainRecords(batch).map((record) => record.tags)).toEqual([['\ufffd'], ['\ufffd']])
})

test('an idempotency entry round-trips through the batch metadata', () => {
  const builder = new BatchBuilder(bunCodec)
  const entry = {
    keyHash: Uint8Array.from({ length: 16 }, (_, i) => i + 240),
    firstOrdinal: 0xffff_fffe,
    partitionCount: 1_024,
    digest: 0xfedc_ba98_7654_3210n,
  }
  addRecordsToBuilder(builder, [createPlainRecord({ tags: ['a'] })])
  const batch = builder.finish({ idempotency: entry })
  const section = [80, 80 + 8 + 4 + 8 + 32] as const
  expect(readIdempotencyEntry(batch, findMetaEntry(batch, ...section, MetaEntryType.idempotency))).toEqual(entry)
})

test('a batch accepts only records with the same TTL and keeps that TTL when records are filtered out', () => {
  const builder = new BatchBuilder(bunCodec)
  const spans = toRecordSpans(createPlainRecord({ tags: ['a'] }))
  const add = (ttlMs: number): boolean => {
    spans.ttlMs = ttlMs
    return builder.add(spans, 1_800_000_000_000)
  }
  expect([add(5_000), add(5_000), add(0), add(6_000)]).toEqual([true, true, false, false])
  const batch = builder.finish()
  expect([recordCountOf(batch, 0), ttlMsOf(batch, 0), hasTtl(batch)]).toEqual([2, 5_000, true])
  expect(validateClientBatch(batch, 0, batch.length, bunCodec)).toBeNull()
  writeLeaderAssignedFields(batch, 0, 7, 1_800_000_000_000, 1)
  const sieve = new BatchRecordFilter()
  sieve.open(batch, 0, bunCodec)
  sieve.next()
  sieve.drop()
  sieve.next()
  expect(ttlMsOf(sieve.finish(null), 0)).toBe(5_000)
  add(0)
  const forGood = builder.finish()
  expect([ttlMsOf(forGood, 0), hasTtl(forGood)]).toEqual([0, false])
  for (const ttlMs of [limits.TTL_MS_MAX + 1, 2 ** 53]) {
    add(ttlMs)
    const beyond = builder.finish()
    expect(validateClientBatch(beyond, 0, beyond.length, bunCodec)).toMatchObject({
      detail: 'the ttl is out of range',
    })
  }
})

describe('BatchBuilder compression', () => {
  const text = JSON.stringify(Array.from({ length: 200 }, (_, i) => ({ id: i * 7919, name: `customer ${i}` })))

  test.each(['gzip', 'zstd'] as const)('%s shrinks a batch of repetitive JSON to less than a third', (codec) => {
    const builder = new BatchBuilder(bunCodec)
    addRecordsToBuilder(builder, [createPlainRecord({ value: text })])
    const batch = builder.finish({ compression: codec })
    expect(compressionCodecIdOf(batch, 0)).toBe(CompressionCodecId[codec])
    expect(batchBytesOf(batch, 0)).toBeLessThan(recordsBytesOf(batch, 0) / 3)
  })

  test.each(['gzip', 'zstd'] as const)(
    '%s is skipped if the batch would not shrink or would exceed the compression ratio limit',
    (codec) => {
      const builder = new BatchBuilder(bunCodec)
      for (const value of ['x', 'x'.repeat(1_000_000)]) {
        addRecordsToBuilder(builder, [createPlainRecord({ value })])
        const batch = builder.finish({ compression: codec })
        expect(compressionCodecIdOf(batch, 0)).toBe(CompressionCodecId.none)
        expect(validateClientBatch(batch, 0, batch.length, bunCodec)).toBeNull()
      }
    },
  )
})
