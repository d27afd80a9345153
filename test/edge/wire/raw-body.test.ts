import { describe, expect, test } from 'bun:test'
import { bunCodec } from '../../../src/edge/host/index.ts'
import {
  type UnvalidatedProduceRecordParams,
  readFormBody,
  readRawBody,
  ProduceRecordTemplate,
  RawLineParser,
} from '../../../src/edge/wire/bodies/body-parsers.ts'
import { RecordList } from './record-list.ts'

const encoder = new TextEncoder()

function buildParameters(given: UnvalidatedProduceRecordParams = {}): ProduceRecordTemplate {
  const made = ProduceRecordTemplate.of(given)
  if (made instanceof ProduceRecordTemplate) return made
  throw new Error(made.message)
}

describe('raw request bodies', () => {
  function read(body: string | Uint8Array, given?: UnvalidatedProduceRecordParams) {
    const list = new RecordList()
    const fault = readRawBody(typeof body === 'string' ? encoder.encode(body) : body, buildParameters(given), list)
    return { fault, records: list.records, sources: list.sources }
  }

  test('the raw body parser stores the body unchanged as the value of one record', () => {
    expect(read('{"a":1}\r\n')).toEqual({ fault: null, records: [{ value: '{"a":1}\r\n' }], sources: ['{"a":1}\r\n'] })
    expect(read('').records).toEqual([{ value: '' }])
    expect(read(Buffer.from([0xff, 0])).records).toEqual([{ value: 'bytes:ff00' }])
  })

  test('the raw body parser applies the key, tags, timestamp and headers from the request parameters', () => {
    const given = { key: 'é', tags: ['a', 'b'], timestamp: 1_700_000_000_000, headers: new Map([['h', 'v']]) }
    expect(read('x', given).records).toEqual([
      { key: 'é', value: 'x', tags: ['a', 'b'], timestamp: 1_700_000_000_000, headers: [['h', 'v']] },
    ])
  })

  test('a raw produce request accepts a tombstone with a key and an empty body, but rejects one with a non-empty body', () => {
    expect(read('', { key: 'k', isTombstone: true }).records).toEqual([{ key: 'k', tombstone: true }])
    expect(read('x', { key: 'k', isTombstone: true }).fault).toMatchObject({ code: 'invalid', pointer: '/tombstone' })
  })

  test.each([
    [{ isTombstone: true }, 'invalid /tombstone: a tombstone requires a key'],
    [{ key: 'k'.repeat(32769) }, 'too-large /key: the key exceeds the limit of 32768 bytes'],
    [{ tags: ['a', ''] }, 'invalid /tags/1: a tag must not be empty'],
    [{ tags: Array.from({ length: 65 }, (_, i) => `${i}`) }, 'too-large /tags: a record can have at most 64 tags'],
    [{ timestamp: 1_700_000_000 }, 'invalid /timestamp: looks like seconds, but a timestamp must be in milliseconds'],
    [{ timestamp: Number.NaN }, 'invalid /timestamp: must be a non-negative integer Unix time in milliseconds'],
    [{ headers: [['', 'v']] }, 'invalid /headers/: a header name must not be empty'],
    [{ headers: [['h', 'v'.repeat(9000)]] }, 'too-large /headers: the encoded headers exceed the limit of 8192 bytes'],
  ] as [UnvalidatedProduceRecordParams, string][])('rejects the record parameters %.50j', (given, expected) => {
    const fault = ProduceRecordTemplate.of(given)
    if (fault instanceof ProduceRecordTemplate) throw new Error('was taken')
    expect(`${fault.code} ${fault.pointer}: ${fault.message}`).toBe(expected)
  })
})

describe('form-encoded bodies as sent by curl -d', () => {
  function read(body: string | Uint8Array, given?: UnvalidatedProduceRecordParams) {
    const list = new RecordList()
    const bytes = typeof body === 'string' ? encoder.encode(body) : body
    return { outcome: readFormBody(bytes, buildParameters(given), list, bunCodec), records: list.records }
  }

  test.each(['hello', 'a=b&c=d', '"text"', '42', 'null', '{"a":1', '[1]]', '{a:1}', '', ' ', '{"a":"\\x"}'])(
    'the form-encoded body parser stores %j as a raw value',
    (body) => {
      expect(read(body)).toEqual({ outcome: { as: 'raw' }, records: [{ value: body }] })
    },
  )

  test.each([
    ['{"a":1}', '{"a":1}'],
    [' [1, 2]\n', '[1, 2]'],
    ['{\n"records": 7\n}', '{"records": 7}'],
    ['[{"records":[]}]', '[{"records":[]}]'],
    ['{"x":{"records":[]}}', '{"x":{"records":[]}}'],
    ['{"records":[],"records":1}', '{"records":[],"records":1}'],
  ])('the form-encoded body parser stores %j as a JSON value', (body, value) => {
    expect(read(body)).toEqual({ outcome: { as: 'json' }, records: [{ value, isJson: true }] })
  })

  test('the form-encoded body parser applies the request parameters to both raw and JSON values', () => {
    expect(read('{}', { key: 'k' }).records).toEqual([{ key: 'k', value: '{}', isJson: true }])
    expect(read('x', { key: 'k' }).records).toEqual([{ key: 'k', value: 'x' }])
    expect(read('', { key: 'k', isTombstone: true }).records).toEqual([{ key: 'k', tombstone: true }])
    expect(read('{}', { key: 'k', isTombstone: true }).outcome).toMatchObject({ pointer: '/tombstone' })
  })

  test('the form-encoded body parser stores a JSON-like body as raw bytes if it is not valid UTF-8', () => {
    expect(read(Uint8Array.from([0x5b, 0x22, 0xff, 0x22, 0x5d]))).toEqual({
      outcome: { as: 'raw' },
      records: [{ value: 'bytes:5b22ff225d' }],
    })
  })

  test.each(['{"records":[{"value":1}]}', ' { "x":1, "\\u0072ecords" : [] } ', '{"records":1,"records":[]}'])(
    'a form-encoded produce body with a "records" field (%s) is rejected with advice to use curl --json',
    (body) => {
      const { outcome, records } = read(body)
      expect(outcome).toMatchObject({ code: 'unsupported-media', pointer: '/records' })
      expect((outcome as { message: string }).message).toContain('curl --json')
      expect(records).toEqual([])
    },
  )
})

describe('line-delimited text bodies', () => {
  function read(chunks: readonly (string | Uint8Array)[], given?: UnvalidatedProduceRecordParams) {
    const list = new RecordList()
    const lines = new RawLineParser(list, buildParameters(given))
    for (const chunk of chunks) {
      expect(lines.push(typeof chunk === 'string' ? encoder.encode(chunk) : chunk)).toBeNull()
    }
    expect(lines.end()).toBeNull()
    return { values: list.records.map((record) => record.value), list, lines }
  }

  test('the text line parser stores each line without its line ending and skips empty lines', () => {
    expect(read(['one\n\ntwo\r\n\r\n three \n{"a":1}\nlast']).values).toEqual([
      'one',
      'two',
      ' three ',
      '{"a":1}',
      'last',
    ])
    expect(read(['a\rb\r\r\n']).values).toEqual(['a\rb\r'])
    expect(read(['a\r']).values).toEqual(['a'])
    expect(read([]).values).toEqual([])
  })

  test('the text line parser accepts lines that are not valid UTF-8', () => {
    expect(read([Uint8Array.from([0xff, 0, 0x0a, 0xc3])]).values).toEqual(['bytes:ff00', 'bytes:c3'])
  })

  test('the text line parser returns the same lines for any chunk size', () => {
    const bytes = encoder.encode('first line\nsecond é line\r\n\nthird')
    for (let size = 1; size < bytes.length; size++) {
      const chunks = []
      for (let at = 0; at < bytes.length; at += size) chunks.push(bytes.subarray(at, at + size))
      const { values, lines } = read(chunks)
      expect(values).toEqual(['first line', 'second é line', 'third'])
      expect([lines.lineCount, lines.recordCount]).toEqual([4, 3])
    }
  })

  test('the text line parser copies a partial line, so that the caller can reuse the chunk after push', () => {
    const list = new RecordList()
    const lines = new RawLineParser(list, buildParameters())
    const chunk = encoder.encode('begun')
    lines.push(chunk)
    chunk.fill(0x78)
    lines.push(encoder.encode(' and done\n'))
    expect(list.records).toEqual([{ value: 'begun and done' }])
  })

  test("the text line parser applies the request's key and tags to every line", () => {
    const { list } = read(['a\nb\n'], { key: 'k', tags: ['t'] })
    expect(list.records).toEqual([
      { key: 'k', value: 'a', tags: ['t'] },
      { key: 'k', value: 'b', tags: ['t'] },
    ])
  })
})
