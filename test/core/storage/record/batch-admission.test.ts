import { describe, expect, test } from 'bun:test'
import { gzipSync, zstdCompressSync } from 'node:zlib'
import { limits, writeU16, writeU32, writeU64 } from '../../../../src/core/foundation/base/index.ts'
import { validateClientBatch, type BatchValidationError } from '../../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import {
  buildBatchFromRecords,
  type RawBatchParts,
  assembleRawBatch,
  editBatchCopy,
  encodeRawMetaEntry,
  packVarintsAndBytes,
  encodeRawRecord,
  buildSampleBatch,
} from './batch-draft.ts'
import { createPlainRecord } from './plain-record.ts'
import { expectWithinTimeLimit } from '../../../support/time-limit.ts'

const admit = (batch: Uint8Array): BatchValidationError | null => validateClientBatch(batch, 0, batch.length, bunCodec)
const header = (edit: (bytes: Uint8Array) => void): Uint8Array => editBatchCopy(buildSampleBatch(), edit)
const draft = (records: Uint8Array, rest: Omit<RawBatchParts, 'records'> = {}): Uint8Array =>
  assembleRawBatch({ records, ...rest })
/** The fields of an empty record: attributes, timestamp delta and offset delta of 0, and no key, value or headers. */
const EMPTY_RECORD_FIELDS = [0, 0, 0, 0, 0, 0] as const
const EMPTY_RECORD = encodeRawRecord(...EMPTY_RECORD_FIELDS)
const tags = (...parts: (number | string | Uint8Array)[]): Uint8Array =>
  encodeRawMetaEntry(1, 1, packVarintsAndBytes(...parts))

test('validateClientBatch accepts a batch inside a larger buffer and ignores the header fields that the leader assigns', () => {
  const batch = buildSampleBatch({ producerId: 2 ** 53 - 1, producerEpoch: 0xffff_ffff, baseSequence: 0xffff_ffff })
  batch.fill(0xee, 0, 24)
  const bytes = new Uint8Array(batch.length + 300).fill(0xdd)
  bytes.set(batch, 100)
  expect(validateClientBatch(bytes, 100, bytes.length, bunCodec)).toBeNull()
  expect(validateClientBatch(bytes, 100, 100 + batch.length, bunCodec)).toBeNull()
  expect(validateClientBatch(bytes, 100, 99 + batch.length, bunCodec)?.kind).toBe('cut')
  expect(admit(draft(EMPTY_RECORD))).toBeNull()
})

const invalidBatches: [what: string, batch: Uint8Array, kind: BatchValidationError['kind'], detail: RegExp][] = [
  ['zero bytes', new Uint8Array(0), 'cut', /0 bytes are too few for a batch header/],
  ['a truncated header', buildSampleBatch().subarray(0, 79), 'cut', /79 bytes are too few for a batch header/],
  [
    'a truncated batch',
    buildSampleBatch().subarray(0, 100),
    'cut',
    /the batch is truncated: expected 145 bytes, found 100/,
  ],
  [
    'a declared size smaller than the header',
    header((bytes) => writeU32(bytes, 28, 79)),
    'structure',
    /the batch length of 79 bytes is out of range/,
  ],
  [
    'a huge declared size',
    header((bytes) => writeU32(bytes, 28, 0xffff_ffff)),
    'structure',
    /the batch length of 4294967295 bytes is out of range/,
  ],
  [
    'plain text instead of a batch',
    new TextEncoder().encode('{"records":[1]}'.repeat(9)),
    'structure',
    /batch length of \d+ bytes is out of range/,
  ],
  [
    'a wrong magic number and checksum',
    buildSampleBatch().map((byte, i) => (i === 32 ? 9 : byte)),
    'magic',
    /the data is not a record batch \(wrong magic number\)/,
  ],
  ['a bad checksum', buildSampleBatch().map((byte, i) => (i === 24 ? byte ^ 1 : byte)), 'body', /checksum/],
  ['a newer magic number', header((bytes) => (bytes[32] = 2)), 'version', /unknown magic number 2/],
  ['an unknown compression codec', header((bytes) => (bytes[33] = 3)), 'version', /unknown compression codec 3/],
  ['an unknown batch attribute', header((bytes) => (bytes[35] = 0x80)), 'version', /0x8000/],
  ['a control batch', header((bytes) => (bytes[34] = 1)), 'structure', /control/],
  [
    'no records',
    draft(new Uint8Array(0), { recordCount: 0, lastOffsetDelta: 0 }),
    'structure',
    /the batch has no records/,
  ],
  [
    'a record count below the actual count',
    header((bytes) => (writeU16(bytes, 36, 1), writeU16(bytes, 38, 0))),
    'structure',
    /tags/,
  ],
  [
    'a record count above the actual count',
    draft(EMPTY_RECORD, { recordCount: 2 }),
    'structure',
    /record 1 is truncated, missing or not canonically encoded/,
  ],
  [
    'bytes after the last record',
    draft(packVarintsAndBytes(EMPTY_RECORD, 'x')),
    'structure',
    /1 extra bytes follow the last record/,
  ],
  ['10 001 records', header((bytes) => writeU16(bytes, 36, 10_001)), 'structure', /10001 records/],
  ['offset gaps', header((bytes) => writeU16(bytes, 38, 2)), 'structure', /lastOffsetDelta/],
  [
    'fewer offsets than records',
    header((bytes) => writeU16(bytes, 38, 0)),
    'structure',
    /the offset range is smaller than the record count/,
  ],
  [
    'a wrong recordsBytes',
    header((bytes) => writeU32(bytes, 72, 1)),
    'structure',
    /recordsBytes is 1, but the records take 47 bytes/,
  ],
  [
    'an oversized metadata section',
    header((bytes) => writeU32(bytes, 76, 0xffff_fff0)),
    'structure',
    /the metadata section is longer than the batch/,
  ],
  ['a producer id beyond 2^53', header((bytes) => bytes.fill(0xee, 56, 64)), 'structure', /producer id/],
  [
    'a sequence without a producer',
    header((bytes) => (bytes[68] = 1)),
    'structure',
    /the batch has a producer epoch or sequence but no producer id/,
  ],
  [
    'a firstTimestamp that differs from the first timestamp',
    header((bytes) => writeU64(bytes, 40, 1)),
    'structure',
    /maxTimestamp/,
  ],
  ['maxTimestamp too high', header((bytes) => writeU64(bytes, 48, 1_700_000_000_006)), 'structure', /maxTimestamp/],
  [
    'a first record that differs from firstTimestamp',
    draft(encodeRawRecord(0, 2, 0, 0, 0, 0)),
    'structure',
    /record 0 has a timestamp that differs from firstTimestamp/,
  ],
  ['a time before the year 0', draft(EMPTY_RECORD, { firstTimestamp: -62_167_219_200_001 }), 'structure', /years/],
  ['a time beyond the year 9999', draft(EMPTY_RECORD, { firstTimestamp: 253_402_300_800_000 }), 'structure', /years/],
  [
    'a timestamp beyond the safe integer range',
    editBatchCopy(draft(EMPTY_RECORD), (bytes) => bytes.fill(0x7f, 40, 56)),
    'structure',
    /years/,
  ],

  [
    'an unknown metadata entry',
    draft(EMPTY_RECORD, { meta: encodeRawMetaEntry(9, 0, packVarintsAndBytes('x')) }),
    'version',
    /unknown metadata entry type 9/,
  ],
  [
    'an unknown critical metadata entry',
    draft(EMPTY_RECORD, { meta: encodeRawMetaEntry(9, 1, packVarintsAndBytes('x')) }),
    'version',
    /unknown critical metadata entry type 9/,
  ],
  [
    'unknown metadata flags',
    draft(EMPTY_RECORD, { meta: encodeRawMetaEntry(1, 3, packVarintsAndBytes(1, 1, 'a', 1)) }),
    'version',
    /a metadata entry has unknown flags/,
  ],
  [
    'reserved metadata bits that are set',
    draft(EMPTY_RECORD, { meta: encodeRawMetaEntry(1, 1, packVarintsAndBytes(1, 1, 'a', 1), 1) }),
    'version',
    /a metadata entry has unknown flags/,
  ],
  [
    'an idempotency entry',
    draft(EMPTY_RECORD, { meta: encodeRawMetaEntry(2, 1, new Uint8Array(32)) }),
    'structure',
    /only brokers can write idempotency entries/,
  ],
  [
    'a short idempotency entry',
    draft(EMPTY_RECORD, { meta: encodeRawMetaEntry(2, 1, new Uint8Array(31)) }),
    'structure',
    /the idempotency entry has the wrong length/,
  ],
  [
    'a truncated metadata entry',
    draft(EMPTY_RECORD, { meta: packVarintsAndBytes('\u0001\u0001') }),
    'structure',
    /a metadata entry is truncated/,
  ],
  [
    'a metadata entry that overruns its section',
    draft(EMPTY_RECORD, { meta: tags(1, 1, 'a', 1).slice(0, -1) }),
    'structure',
    /a metadata entry extends past the metadata section/,
  ],
  [
    'two tags entries',
    draft(EMPTY_RECORD, { meta: packVarintsAndBytes(tags(1, 1, 'a', 1), tags(1, 1, 'a', 1)) }),
    'structure',
    /a metadata entry appears twice/,
  ],
  [
    'a tags entry without the critical flag',
    draft(EMPTY_RECORD, { meta: encodeRawMetaEntry(1, 0, packVarintsAndBytes(1, 1, 'a', 1)) }),
    'structure',
    /a metadata entry must be marked critical/,
  ],
  ['an empty tags entry', draft(EMPTY_RECORD, { meta: tags() }), 'structure', /empty/],
  [
    'an empty tag dictionary',
    draft(EMPTY_RECORD, { meta: tags(0) }),
    'structure',
    /the tags entry has an invalid tag count/,
  ],
  ['65 tags', draft(EMPTY_RECORD, { meta: tags(65) }), 'structure', /the tags entry has an invalid tag count/],
  ['an empty tag', draft(EMPTY_RECORD, { meta: tags(1, 0, 0) }), 'structure', /a tag has an invalid length/],
  [
    'a tag of 129 bytes',
    draft(EMPTY_RECORD, { meta: encodeRawMetaEntry(1, 1, new Uint8Array(132).fill(129)) }),
    'structure',
    /the tags entry has an invalid tag count/,
  ],
  ['a truncated tag', draft(EMPTY_RECORD, { meta: tags(1, 5, 'abcd') }), 'structure', /a tag has an invalid length/],
  [
    'a truncated tag dictionary',
    draft(EMPTY_RECORD, { meta: tags(2, 1, 'a') }),
    'structure',
    /the tags entry is truncated/,
  ],
  ['a duplicate tag', draft(EMPTY_RECORD, { meta: tags(2, 1, 'a', 1, 'a', 1) }), 'structure', /a tag appears twice/],
  [
    'a tag with invalid UTF-8',
    draft(EMPTY_RECORD, { meta: tags(1, 1, Uint8Array.of(0xff), 1) }),
    'structure',
    /a tag is not valid UTF-8/,
  ],
  ['a missing tag mask', draft(EMPTY_RECORD, { meta: tags(1, 1, 'a') }), 'structure', /record count/],
  [
    'a tag mask that refers to an unknown tag',
    draft(EMPTY_RECORD, { meta: tags(1, 1, 'a', 2) }),
    'structure',
    /a tag mask refers to a tag that is not in the tags entry/,
  ],

  [
    'an unknown record attribute',
    draft(encodeRawRecord(4, 0, 0, 0, 0, 0)),
    'version',
    /record 0 has unknown attributes/,
  ],
  [
    'offsets out of order',
    draft(packVarintsAndBytes(encodeRawRecord(0, 0, 1, 0, 0, 0), EMPTY_RECORD), { recordCount: 2 }),
    'structure',
    /order/,
  ],
  [
    'a non-canonical varint length',
    draft(packVarintsAndBytes(Uint8Array.of(0x86, 0), ...EMPTY_RECORD_FIELDS)),
    'structure',
    /record 0 is truncated, missing or not canonically encoded/,
  ],
  [
    'a record that overruns the batch',
    draft(packVarintsAndBytes(7, ...EMPTY_RECORD_FIELDS)),
    'structure',
    /record 0 is truncated, missing or not canonically encoded/,
  ],
  [
    'a key that overruns the record',
    draft(encodeRawRecord(0, 0, 0, 100, 0, 0)),
    'structure',
    /record 0 is truncated, missing or not canonically encoded/,
  ],
  [
    'a value that overruns the record',
    draft(encodeRawRecord(0, 0, 0, 0, 0x1_0000_0000, 0)),
    'structure',
    /record 0 is truncated, missing or not canonically encoded/,
  ],
  [
    'a zero-length record',
    draft(packVarintsAndBytes(0)),
    'structure',
    /record 0 is truncated, missing or not canonically encoded/,
  ],
  [
    'an oversized key',
    draft(encodeRawRecord(0, 0, 0, limits.KEY_BYTES_MAX + 2, new Uint8Array(limits.KEY_BYTES_MAX + 1), 0, 0)),
    'structure',
    /key/,
  ],
  [
    'an oversized value',
    draft(encodeRawRecord(0, 0, 0, 0, limits.RECORD_BYTES_MAX + 1, new Uint8Array(limits.RECORD_BYTES_MAX + 1), 0)),
    'structure',
    /1048577 bytes/,
  ],
  ['a tombstone without a key', draft(encodeRawRecord(2, 0, 0, 0, 0, 0)), 'structure', /without a key/],
  ['a tombstone with a value', draft(encodeRawRecord(2, 0, 0, 2, 'k', 1, 'v', 0)), 'structure', /with a value/],
  ['a tombstone flagged as JSON', draft(encodeRawRecord(3, 0, 0, 2, 'k', 0, 0)), 'structure', /with a value/],
  [
    'fewer headers than declared',
    draft(encodeRawRecord(0, 0, 0, 0, 0, 1)),
    'structure',
    /record 0 has a truncated header/,
  ],
  [
    'a header that overruns the record',
    draft(encodeRawRecord(0, 0, 0, 0, 0, 1, 1, 'n', 2, 'v')),
    'structure',
    /record 0 has a truncated header/,
  ],
  [
    'bytes after the headers',
    draft(encodeRawRecord(0, 0, 0, 0, 0, 1, 1, 'n', 1, 'v', 0)),
    'structure',
    /record 0 has extra bytes after its headers/,
  ],
  [
    'trailing bytes in a record without headers',
    draft(encodeRawRecord(0, 0, 0, 0, 0, 0, 0)),
    'structure',
    /record 0 has extra bytes after its headers/,
  ],
  ['65 headers', draft(encodeRawRecord(0, 0, 0, 0, 0, 65, new Uint8Array(130))), 'structure', /too many headers/],
  [
    'oversized headers',
    draft(encodeRawRecord(0, 0, 0, 0, 0, 1, 0, 8_192, new Uint8Array(8_192))),
    'structure',
    /too long/,
  ],
  [
    'a header with invalid UTF-8',
    draft(encodeRawRecord(0, 0, 0, 0, 0, 1, 1, Uint8Array.of(0x80), 0)),
    'structure',
    /not valid UTF-8/,
  ],
]

test.each(invalidBatches)('validateClientBatch rejects an invalid batch: %s', (_, batch, kind, detail) => {
  const fault = admit(batch)
  expect(fault?.kind).toBe(kind)
  expect(fault?.detail).toMatch(detail)
})

describe('admission of values flagged as JSON', () => {
  const json = (value: string | Uint8Array): Uint8Array =>
    draft(encodeRawRecord(1, 0, 0, 0, packVarintsAndBytes(value).length, value, 0))

  test.each(['1', '"é"', '{"a":[true,null,-1.5e3]}', ' [ 1 , 2 ]\t', '"\\ud800"'])(
    'accepts the valid JSON value %p',
    (text) => {
      expect(admit(json(text))).toBeNull()
    },
  )

  test.each([
    ['zero bytes', '', /not valid JSON$/],
    ['text that is not JSON', '{a:1}', /not valid JSON$/],
    ['two values', '1 2', /not valid JSON$/],
    ['a truncated value', '{"a":', /not valid JSON$/],
    ['a value that ends in the next record', '"abc', /not valid JSON$/],
    ['a line feed between tokens', '{"a":\n1}', /line breaks/],
    ['a trailing carriage return', '1\r', /line breaks/],
    ['invalid UTF-8', Uint8Array.of(0x22, 0xc3, 0x28, 0x22), /not valid UTF-8/],
    ['a surrogate in UTF-8', Uint8Array.of(0x22, 0xed, 0xa0, 0x80, 0x22), /not valid UTF-8/],
    ['257 nested arrays', '['.repeat(257) + ']'.repeat(257), /not valid JSON$/],
  ])('rejects an invalid JSON value: %s', (_, value, detail) => {
    expect(admit(json(value))?.detail).toMatch(detail)
  })

  test('detects invalid UTF-8 and line breaks at every byte alignment', () => {
    for (let before = 0; before < 12; before++) {
      for (let behind = 0; behind < 12; behind++) {
        const around = (...middle: number[]): Uint8Array =>
          json(packVarintsAndBytes(' '.repeat(before), '"é', Uint8Array.from(middle), '"', ' '.repeat(behind)))
        expect(admit(around(0x61))).toBeNull()
        expect(admit(around(0xc3))?.detail).toMatch(/not valid UTF-8/)
        expect(admit(json(packVarintsAndBytes('1', ' '.repeat(before), '\n', ' '.repeat(behind))))?.detail).toMatch(
          /line breaks/,
        )
        expect(admit(json(packVarintsAndBytes('1', ' '.repeat(before), '\r', ' '.repeat(behind))))?.detail).toMatch(
          /line breaks/,
        )
        expect(
          admit(json(packVarintsAndBytes(' '.repeat(before), '"\u008a\u008d\u010a"', ' '.repeat(behind)))),
        ).toBeNull()
      }
    }
  })
})

test('validateClientBatch enforces a lower record size limit set by the topic', () => {
  const batch = buildBatchFromRecords([createPlainRecord({ key: 'abc', value: 'x'.repeat(97) })])
  expect(validateClientBatch(batch, 0, batch.length, bunCodec, 100)).toBeNull()
  expect(validateClientBatch(batch, 0, batch.length, bunCodec, 99)?.detail).toBe(
    'record 0 is 100 bytes, which exceeds the limit of 99',
  )
})

describe('admission of compressed batches', () => {
  const compressed = (codec: number, plain: Uint8Array, recordsBytes = plain.length): Uint8Array =>
    draft(codec === 1 ? gzipSync(plain) : zstdCompressSync(plain), { codec, recordsBytes })
  const value = (bytes: number): Uint8Array =>
    encodeRawRecord(
      0,
      0,
      0,
      0,
      bytes,
      new Uint8Array(bytes).map((_, i) => (i * i) >> 3),
      0,
    )

  test.each([1, 2])(
    'batch validation checks the records and the declared size of a batch that is compressed with codec %i',
    (codec) => {
      expect(admit(compressed(codec, value(10_000)))).toBeNull()
      expect(admit(compressed(codec, packVarintsAndBytes(value(10_000), 'x')))?.detail).toMatch(/1 extra bytes follow/)
      expect(admit(compressed(codec, value(10_000), 9_999))?.detail).toMatch(/to the declared 9999 bytes/)
      expect(admit(compressed(codec, value(10_000), 10_100))?.detail).toMatch(/to the declared 10100 bytes/)
    },
  )

  test('accepts a very high compression ratio for a small batch but rejects it for a large one', () => {
    const flat = (bytes: number): Uint8Array => encodeRawRecord(0, 0, 0, 0, bytes, new Uint8Array(bytes), 0)
    expect(admit(compressed(2, flat(20_000)))).toBeNull()
    expect(admit(compressed(2, flat(100_000)))?.detail).toMatch(/compression ratio is too high/)
  })

  test('rejects decompression bombs in bounded time and memory, whatever size they declare', () => {
    const zeros = new Uint8Array(200 * 1024 * 1024)
    const bombs = [
      [1, gzipSync(zeros, { level: 1 })],
      [2, zstdCompressSync(zeros)],
    ] as const
    const before = process.memoryUsage().rss
    const start = performance.now()
    for (const [codec, bytes] of bombs) {
      for (const recordsBytes of [0, 1, 60_000, bytes.length * 100, 8 * 1024 * 1024, 0xffff_ffff]) {
        expect(admit(draft(bytes, { codec, recordsBytes }))?.kind).toBe('structure')
      }
    }
    expectWithinTimeLimit(performance.now() - start, 1_000)
    expect(process.memoryUsage().rss - before).toBeLessThan(100 * 1024 * 1024)
  })
})
