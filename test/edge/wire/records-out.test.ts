import { describe, expect, test } from 'bun:test'
import { fc } from '../../fast-check.ts'
import { concatBytes } from '../../../src/core/foundation/base/index.ts'
import {
  BatchAttribute,
  BatchBuilder,
  type BatchCompression,
  RecordAttribute,
  RecordFieldSpans,
  writeLeaderAssignedFields,
} from '../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../src/edge/host/index.ts'
import { encodeHeaders } from '../../../src/edge/wire/bodies/record-headers.ts'
import { ByteWriter } from '../../../src/edge/wire/json/byte-writer.ts'
import { RecordsJsonWriter, type RecordsWriteOptions } from '../../../src/edge/wire/json/records-json-writer.ts'

const encoder = new TextEncoder()
const decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true })
const APPENDED_AT_MS = 1_790_000_000_123

interface TestRecord {
  key?: string | Uint8Array
  /** A string or byte array is stored raw, and `{ json }` is stored as JSON. If omitted, the record is a tombstone. */
  value?: string | Uint8Array | { json: string }
  headers?: [string, string][]
  tags?: string[]
  timestamp?: number
}

const bytesOf = (value: string | Uint8Array): Uint8Array => (typeof value === 'string' ? encoder.encode(value) : value)

function buildRecordSpans(given: TestRecord): RecordFieldSpans {
  const record = new RecordFieldSpans()
  if (given.key !== undefined) {
    record.key = bytesOf(given.key)
    record.keyStart = 0
    record.keyEnd = record.key.length
  }
  const { value } = given
  if (value === undefined) {
    record.attributes = RecordAttribute.tombstone
  } else {
    const isJson = typeof value === 'object' && 'json' in value
    if (isJson) record.attributes = RecordAttribute.json
    record.value = isJson ? encoder.encode(value.json) : bytesOf(value)
    record.valueEnd = record.value.length
  }
  if (given.headers !== undefined) expect(encodeHeaders(given.headers, record, new ByteWriter())).toBeNull()
  if (given.tags !== undefined) record.tags = given.tags
  if (given.timestamp !== undefined) record.timestamp = given.timestamp
  return record
}

function buildBatch(
  baseOffset: number,
  records: readonly TestRecord[],
  o: { compression?: BatchCompression; attributes?: number; appendedAt?: number } = {},
): Uint8Array {
  const builder = new BatchBuilder(bunCodec)
  for (const record of records) expect(builder.add(buildRecordSpans(record), 1_700_000_000_000)).toBe(true)
  const batch = builder.finish({ compression: o.compression ?? 'none', attributes: o.attributes ?? 0 })
  writeLeaderAssignedFields(batch, 0, baseOffset, o.appendedAt ?? APPENDED_AT_MS, 1)
  return batch
}

const DEFAULT_WRITE_OPTIONS: RecordsWriteOptions = {
  form: 'records',
  topic: null,
  partition: 3,
  fromOffset: 0,
  untilOffset: Infinity,
  recordsMax: Infinity,
  bytesMax: Infinity,
  recordsBefore: 0,
  wantedTags: null,
  inflatedBytesMax: Infinity,
}

function writeRecords(
  batches: Uint8Array,
  options: Partial<RecordsWriteOptions> = {},
  writer = new RecordsJsonWriter(bunCodec),
) {
  const out = new ByteWriter(1)
  const written = writer.write(out, batches, { ...DEFAULT_WRITE_OPTIONS, ...options })
  return { ...written, text: decoder.decode(out.view()) }
}

const parseRecords = (text: string) => JSON.parse(`[${text}]`) as Record<string, unknown>[]
const offsetsOf = (text: string) => parseRecords(text).map((record) => record['offset'])

describe('serializing a record as JSON', () => {
  test('the record serializer writes fields in a fixed order and omits absent ones', () => {
    const full: TestRecord = {
      key: 'k',
      value: { json: '{"a":1.0}' },
      headers: [
        ['h', 'v'],
        ['"é"', '\n'],
      ],
      tags: ['a', 'b"'],
      timestamp: 1_700_000_000_001,
    }
    const { text } = writeRecords(buildBatch(41, [full, { value: { json: 'null' } }]), { topic: 'orders' })
    expect(text).toBe(
      '{"topic":"orders","partition":3,"offset":41,"timestamp":1700000000001,"appendedAt":1790000000123,"key":"k",' +
        '"value":{"a":1.0},"headers":{"h":"v","\\"é\\"":"\\n"},"tags":["a","b\\""]},' +
        '{"topic":"orders","partition":3,"offset":42,"timestamp":1700000000000,"appendedAt":1790000000123,"value":null}',
    )
  })

  test('the record serializer writes the preceding records and reports corruption if a stored header is not valid UTF-8', () => {
    const batch = buildBatch(7, [
      { value: 'good' },
      { value: 'bad', headers: [['city', 'Zurich']] },
      { value: 'behind' },
    ])
    batch[Buffer.from(batch).indexOf('Zurich') + 1] = 0xff
    const written = writeRecords(batch)
    expect(parseRecords(written.text)).toHaveLength(1)
    expect(written).toMatchObject({ recordCount: 1, nextOffset: 8, corruptUntilOffset: 10 })
    expect(writeRecords(buildBatch(10, [{ value: 'next' }])).corruptUntilOffset).toBe(-1)
  })

  test.each([
    [{ value: { json: '12345678901234567890' } }, '"value":12345678901234567890'],
    [{ value: 'text' }, '"value":"text"'],
    [{ value: '' }, '"value":""'],
    [{ value: '{"a":1}' }, '"value":"{\\"a\\":1}"'],
    [
      { value: 'a"b\\c\b\f\n\r\t\u0000\u001f\u007f/é€😀"' },
      '"value":"a\\"b\\\\c\\b\\f\\n\\r\\t\\u0000\\u001f\u007f/é€😀\\""',
    ],
    [{ value: '\ufeff' }, '"value":"\ufeff"'],
    [{ value: Uint8Array.of(0xff, 0x00) }, '"valueBase64":"/wA="'],
    [{ value: Uint8Array.of(0x61, 0x22, 0xc3) }, '"valueBase64":"YSLD"'],
    [{ key: 'k' }, '"key":"k","tombstone":true'],
    [{ key: '', value: 'x' }, '"key":"","value":"x"'],
    [{ key: 'a"é\n', value: { json: '1' } }, '"key":"a\\"é\\n","value":1'],
    [{ key: Uint8Array.of(0xfe), value: { json: '1' } }, '"keyBase64":"/g==","value":1'],
    [{ key: Uint8Array.of(0xfe), value: Uint8Array.of(0xfe) }, '"keyBase64":"/g==","valueBase64":"/g=="'],
    [{ key: Uint8Array.of(0xfe) }, '"keyBase64":"/g==","tombstone":true'],
  ] as [TestRecord, string][])('serializes %j as %s', (given, expected) => {
    const { text } = writeRecords(buildBatch(0, [given]))
    expect(text).toBe(`{"partition":3,"offset":0,"timestamp":1700000000000,"appendedAt":1790000000123,${expected}}`)
  })

  test('the record serializer round-trips arbitrary text and binary keys and values at any position in a batch', async () => {
    const value = fc.oneof(
      fc.string({ unit: 'binary' }),
      fc.uint8Array({ maxLength: 40 }),
      fc.string({ maxLength: 60 }),
    )
    await fc.assert(
      fc.property(fc.array(fc.record({ key: value, value }), { minLength: 1, maxLength: 5 }), (given) => {
        const seen = parseRecords(writeRecords(buildBatch(0, given)).text)
        const back = (text: unknown, base64: unknown) =>
          (text === undefined ? Uint8Array.fromBase64(base64 as string) : encoder.encode(text as string)).toHex()
        expect(
          seen.flatMap((record) => [
            back(record['key'], record['keyBase64']),
            back(record['value'], record['valueBase64']),
          ]),
        ).toEqual(given.flatMap((record) => [bytesOf(record.key).toHex(), bytesOf(record.value).toHex()]))
      }),
    )
  })

  test.each([0, 1, 2, 3])('serializes batches that start at byte %d of a message', (start) => {
    const values = ['x'.repeat(601), 'a "quote"', 'é', 'plain']
    const batches = values.map((value, offset) => buildBatch(offset, [{ key: value, value }]))
    const message = Buffer.from(concatBytes([new Uint8Array(start).fill(0xff), ...batches]))
    expect(parseRecords(writeRecords(message.subarray(start)).text)).toMatchObject(
      values.map((value, offset) => ({ offset, key: value, value })),
    )
  })
})

describe('serializing records as NDJSON', () => {
  const batch = buildBatch(7, [
    { value: { json: '{"a": 1}' } },
    { value: 'te"xt' },
    { value: Uint8Array.of(0xff) },
    { key: 'k' },
    { key: 'k', value: '' },
  ])

  test('the "ndjson-values" format writes each record value as one line of JSON', () => {
    const { text } = writeRecords(batch, { form: 'ndjson-values' })
    expect(text).toBe('{"a": 1}\n"te\\"xt"\n{"valueBase64":"/w=="}\nnull\n""\n')
  })

  test('the "ndjson-records" format writes one record per line without separating commas', () => {
    const { text } = writeRecords(batch, { form: 'ndjson-records', recordsBefore: 5 })
    const lines = text.split('\n')
    expect(lines.pop()).toBe('')
    expect(`${lines}`).toBe(writeRecords(batch).text)
  })
})

describe('reusing a RecordsWriter', () => {
  test('the record serializer writes offsets and timestamps correctly when their number of digits changes', () => {
    const writer = new RecordsJsonWriter(bunCodec)
    const random = [
      1, 0, 9, 10, -1, -5000, 999, 1000, 1_699_999_999_999, 1_700_000_000_000, 9_999_999_999_999, 10_000_000_000_000,
    ]
    for (const base of [0, 8, 97, 9_990, 99_999_998, 9_999_999_999, 2 ** 53 - 20]) {
      const given = random.map((timestamp) => ({ value: { json: '1' }, timestamp }))
      const seen = parseRecords(writeRecords(buildBatch(base, given, { appendedAt: base }), {}, writer).text)
      expect(seen.map((record) => [record['offset'], record['timestamp'], record['appendedAt']])).toEqual(
        random.map((timestamp, i) => [base + i, timestamp, base]),
      )
    }
  })

  test('the record serializer writes the correct topic and partition when they change between calls', () => {
    const writer = new RecordsJsonWriter(bunCodec)
    for (const [topic, partition] of [
      ['a', 0],
      ['a', 1],
      [null, 1],
      ['a'.repeat(249), 1023],
      ['a', 1],
    ] as const) {
      const { text } = writeRecords(
        buildBatch(9, [{ key: 'k', value: { json: '1' } }, { value: 'x' }]),
        { topic, partition },
        writer,
      )
      const common = {
        ...(topic === null ? {} : { topic }),
        partition,
        timestamp: 1_700_000_000_000,
        appendedAt: APPENDED_AT_MS,
      }
      expect(parseRecords(text)).toEqual([
        { ...common, offset: 9, key: 'k', value: 1 },
        { ...common, offset: 10, value: 'x' },
      ])
    }
  })

  test('the record serializer returns no stale data if a new batch reuses the memory of the previous one', () => {
    const writer = new RecordsJsonWriter(bunCodec)
    const place = new Uint8Array(4096)
    for (const value of ['first', 'other']) {
      const batch = buildBatch(0, [{ value }])
      place.set(batch)
      expect(parseRecords(writeRecords(place.subarray(0, batch.length), {}, writer).text)[0]['value']).toBe(value)
    }
  })
})

describe('selecting records by offset range and limits', () => {
  const batches = concatBytes([
    buildBatch(10, [{ value: 'a' }, { value: 'b' }, { value: 'c' }]),
    buildBatch(13, [{ value: 'control' }], { attributes: BatchAttribute.control }),
    buildBatch(14, [{ value: 'd' }, { value: 'e' }], { compression: 'gzip' }),
    buildBatch(16, [{ value: 'f' }], { appendedAt: APPENDED_AT_MS + 1 }),
  ])

  test('the record serializer writes all data records and skips control batches', () => {
    const { text, ...rest } = writeRecords(batches)
    expect(offsetsOf(text)).toEqual([10, 11, 12, 14, 15, 16])
    expect(rest).toMatchObject({ nextOffset: 17, recordCount: 6, isFull: false, corruptUntilOffset: -1 })
  })

  test.each([
    [{ fromOffset: 11 }, [11, 12, 14, 15, 16], 17, false],
    [{ fromOffset: 13 }, [14, 15, 16], 17, false],
    [{ fromOffset: 15 }, [15, 16], 17, false],
    [{ fromOffset: 17 }, [], 17, false],
    [{ untilOffset: 12 }, [10, 11], 12, false],
    [{ untilOffset: 13 }, [10, 11, 12], 13, false],
    [{ untilOffset: 14 }, [10, 11, 12], 14, false],
    [{ untilOffset: 15 }, [10, 11, 12, 14], 15, false],
    [{ fromOffset: 11, untilOffset: 11 }, [], 11, false],
    [{ recordsMax: 2 }, [10, 11], 12, true],
    [{ recordsMax: 3 }, [10, 11, 12], 14, true],
    [{ recordsMax: 6 }, [10, 11, 12, 14, 15, 16], 17, false],
    [{ recordsMax: 0 }, [], 10, true],
  ] as [Partial<RecordsWriteOptions>, number[], number, boolean][])(
    'the record serializer writes only the records selected by the options %j and returns the next offset',
    (options, offsets, nextOffset, isFull) => {
      const { text, ...rest } = writeRecords(batches, options)
      expect(offsetsOf(text)).toEqual(offsets)
      expect(rest).toMatchObject({ nextOffset, recordCount: offsets.length, isFull, corruptUntilOffset: -1 })
    },
  )

  test('the record serializer stops at bytesMax but always writes the first record of a response', () => {
    const line = writeRecords(buildBatch(10, [{ value: 'a' }])).text.length
    expect(writeRecords(batches, { bytesMax: 0 })).toMatchObject({ recordCount: 1, nextOffset: 11, isFull: true })
    expect(writeRecords(batches, { bytesMax: 0, recordsBefore: 1 })).toMatchObject({
      recordCount: 0,
      nextOffset: 10,
      text: '',
    })
    expect(writeRecords(batches, { bytesMax: 2 * line })).toMatchObject({
      recordCount: 1,
      nextOffset: 11,
      isFull: true,
    })
    expect(writeRecords(batches, { bytesMax: 2 * line + 1 })).toMatchObject({
      recordCount: 2,
      nextOffset: 12,
      isFull: true,
    })
    expect(writeRecords(batches, { bytesMax: 1e6 })).toMatchObject({ recordCount: 6, isFull: false })
  })

  test('serializing records in two consecutive calls produces the same text as serializing them in one call', () => {
    const first = writeRecords(batches, { recordsMax: 2 })
    const second = writeRecords(batches, { fromOffset: first.nextOffset, recordsBefore: first.recordCount })
    expect(first.text + second.text).toBe(writeRecords(batches).text)
  })

  test('the record serializer advances nextOffset past offset gaps left by compaction', () => {
    const batch = buildBatch(20, [{ value: 'a' }, { value: 'b' }])
    // Simulate compaction by making the batch's offset range wider than its record count.
    batch[38] = 9
    expect(writeRecords(batch)).toMatchObject({ recordCount: 2, nextOffset: 30 })
    expect(writeRecords(batch, { untilOffset: 25 })).toMatchObject({ recordCount: 2, nextOffset: 25 })
    expect(writeRecords(batch, { fromOffset: 22 })).toMatchObject({ recordCount: 0, nextOffset: 30, text: '' })
  })

  test('the record serializer stops at a corrupt batch and reports the end offset of that batch', () => {
    const bad = buildBatch(14, [{ value: 'd'.repeat(300) }], { compression: 'gzip' })
    bad.fill(0, 90)
    const after = buildBatch(15, [{ value: 'e' }])
    const { text, ...rest } = writeRecords(concatBytes([buildBatch(13, [{ value: 'c' }]), bad, after]))
    expect(offsetsOf(text)).toEqual([13])
    expect(rest).toMatchObject({ nextOffset: 14, recordCount: 1, isFull: false, corruptUntilOffset: 15 })
    expect(writeRecords(concatBytes([bad, after]), { fromOffset: 15 })).toMatchObject({
      recordCount: 1,
      corruptUntilOffset: -1,
    })
  })
})

describe('filtering records by tag', () => {
  const many = Array.from({ length: 60 }, (_, i) => ({ value: `${i}`, tags: [`t${i}`, 'all'] }))
  const batches = concatBytes([
    buildBatch(0, [{ value: 'a', tags: ['x'] }, { value: 'b' }, { value: 'c', tags: ['x', 'y'] }]),
    buildBatch(3, [{ value: 'd' }, { value: 'e' }]),
    buildBatch(
      5,
      [
        { value: 'f', tags: ['z'] },
        { value: 'g', tags: ['y'] },
      ],
      { compression: 'zstd' },
    ),
    buildBatch(7, many),
  ])
  const wanted = (...tags: string[]) => writeRecords(batches, { wantedTags: new Set(tags) })

  test.each([
    [['x'], [0, 2]],
    [['y'], [2, 6]],
    [
      ['x', 'z'],
      [0, 2, 5],
    ],
    [['t0'], [7]],
    [
      ['t59', 't31', 't32'],
      [38, 39, 66],
    ],
    [['X'], []],
    [[], []],
  ])('the record serializer writes only records that have one of the tags %j', (tags, offsets) => {
    const { text, nextOffset } = wanted(...tags)
    expect(offsetsOf(text)).toEqual(offsets)
    expect(nextOffset).toBe(67)
  })

  test('the record serializer includes all tags of a matching record, not only the requested ones', () => {
    expect(parseRecords(wanted('y').text).map((record) => record['tags'])).toEqual([['x', 'y'], ['y']])
    const tags = parseRecords(writeRecords(batches).text).map((record) => record['tags'])
    expect(tags.slice(0, 7)).toEqual([['x'], undefined, ['x', 'y'], undefined, undefined, ['z'], ['y']])
    for (const [i, of] of tags.slice(7).entries()) expect([...(of as string[])].sort()).toEqual(['all', `t${i}`])
  })

  test('if a tag-filtered read reaches its record limit, nextOffset points to the next matching record', () => {
    const options = { wantedTags: new Set(['x']), recordsMax: 1 }
    expect(writeRecords(batches, options)).toMatchObject({ nextOffset: 2, recordCount: 1, isFull: true })
    expect(writeRecords(batches, { ...options, wantedTags: new Set(['z']) })).toMatchObject({
      nextOffset: 67,
      isFull: false,
    })
  })

  test('a tag-filtered read stops at its limit of decompressed bytes, and skipped batches do not count towards the limit', () => {
    const value = 'v'.repeat(1_000)
    const tagged = (offset: number, tag: string) =>
      buildBatch(offset, [{ value, tags: [tag] }], { compression: 'zstd' })
    const stored = concatBytes([tagged(0, 'x'), tagged(1, 'y'), tagged(2, 'x'), tagged(3, 'x'), tagged(4, 'y')])
    const options = { wantedTags: new Set(['x']), inflatedBytesMax: 1_500 }
    const first = writeRecords(stored, options)
    expect(first).toMatchObject({ nextOffset: 3, recordCount: 2, isFull: false })
    expect(first.inflatedBytes).toBeGreaterThan(2_000)
    expect(first.inflatedBytes).toBeLessThan(2_200)
    const rest = writeRecords(stored, { ...options, fromOffset: first.nextOffset })
    expect(rest).toMatchObject({ nextOffset: 5, recordCount: 1, isFull: false })
  })

  test('the record serializer does not decompress batches that have none of the requested tags', () => {
    const bad = buildBatch(0, [{ value: 'd'.repeat(300), tags: ['x'] }], { compression: 'gzip' })
    bad.fill(0, bad.length - 20)
    expect(writeRecords(bad, { wantedTags: new Set(['y']) })).toMatchObject({ nextOffset: 1, corruptUntilOffset: -1 })
    expect(writeRecords(bad, { wantedTags: new Set(['x']) })).toMatchObject({ nextOffset: 0, corruptUntilOffset: 1 })
  })
})
