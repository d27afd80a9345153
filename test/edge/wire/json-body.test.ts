import { describe, expect, test } from 'bun:test'
import { fc } from '../../fast-check.ts'
import { limits } from '../../../src/core/foundation/base/index.ts'
import { bunCodec } from '../../../src/edge/host/index.ts'
import { readJsonBody } from '../../../src/edge/wire/bodies/body-parsers.ts'
import { RecordList } from './record-list.ts'

const encoder = new TextEncoder()

function parseBody(body: string | Uint8Array) {
  const list = new RecordList()
  const fault = readJsonBody(typeof body === 'string' ? encoder.encode(body) : body, list, bunCodec)
  return { fault, records: list.records, sources: list.sources }
}

/** Parses a body, asserts that it is valid and returns its records. */
function expectRecords(body: string) {
  const { fault, records } = parseBody(body)
  expect(fault).toBeNull()
  return records
}

function formatBodyError(body: string | Uint8Array) {
  const { fault } = parseBody(body)
  return fault === null ? null : `${fault.code} ${fault.pointer}: ${fault.message}`
}

describe('JSON body parsing', () => {
  test('the JSON body parser accepts a single record, an array of records or an object with a records field', () => {
    const one = [{ value: '1', isJson: true }] as const
    expect(expectRecords('{"value":1}')).toEqual([...one])
    expect(expectRecords(' [ { "value" : 1 } ] ')).toEqual([...one])
    expect(expectRecords(' { "records" : [ {"value":1} ] } ')).toEqual([...one])
    expect(expectRecords('{"\\u0072ecords":[{"value":1}]}')).toEqual([...one])
    expect(expectRecords('[{"value":1},{"value":2},{"value":3}]')).toHaveLength(3)
  })

  test('the JSON body parser accepts whitespace between any tokens and fields in any order', () => {
    const plain = [{ key: 'k', value: '[ 1 ]', isJson: true }] as const
    const pieces = ['{', '"key"', ':', '"k"', ',', '"value"', ':', '[ 1 ]', '}']
    const turned = ['{', '"value"', ':', '[ 1 ]', ',', '"key"', ':', '"k"', '}']
    for (let places = 0; places < 2 ** pieces.length; places++) {
      for (const order of [pieces, turned]) {
        const body = order.map((piece, i) => (places & (1 << i) ? ` ${piece}` : piece)).join('')
        expect(parseBody(body)).toMatchObject({ fault: null, records: plain })
        expect(parseBody(`${body.slice(0, -1)},"tags":[]}`)).toMatchObject({ fault: null, records: plain })
      }
    }
  })

  test('the JSON body parser reports unexpected end of input for a body truncated at any position', () => {
    const body = '[{"key":"k","value":{"a":"b"}},{"value":1,"key":"\\n"},{"key":"a","tombstone":true}]'
    for (let end = 1; end < body.length; end++) {
      expect([end, formatBodyError(body.slice(0, end))]).toEqual([
        end,
        'malformed : invalid JSON: unexpected end of input',
      ])
    }
  })

  test('the JSON body parser accepts an empty list of records', () => {
    expect(expectRecords('[]')).toEqual([])
    expect(expectRecords('{"records":[ ]}')).toEqual([])
  })

  test('the JSON body parser parses every record field', () => {
    const body = `{"key":"k","value":{"a":1},"headers":{"h":"v","é":"€"},"tags":["a","b"],"timestamp":1700000000000}`
    expect(expectRecords(body)).toEqual([
      {
        key: 'k',
        value: '{"a":1}',
        isJson: true,
        headers: [
          ['h', 'v'],
          ['é', '€'],
        ],
        tags: ['a', 'b'],
        timestamp: 1700000000000,
      },
    ])
    expect(expectRecords('{"keyBase64":"/+8=","valueBase64":"aGk"}')).toEqual([{ key: 'bytes:ffef', value: 'hi' }])
    expect(expectRecords('{"valueBase64":"aGk=","keyBase64":""}')).toEqual([{ key: '', value: 'hi' }])
    expect(expectRecords('{"valueBase64":"\\/+8="}')).toEqual([{ value: 'bytes:ffef' }])
    expect(expectRecords('{"key":"k","tombstone":true}')).toEqual([{ key: 'k', tombstone: true }])
    expect(expectRecords('{"key":"","value":null}')).toEqual([{ key: '', value: 'null', isJson: true }])
    expect(expectRecords('{"value":0,"tags":[],"headers":{},"timestamp":0}')).toEqual([
      { value: '0', isJson: true, timestamp: 0 },
    ])
    expect(expectRecords('{"value":0,"timestamp":1.7e12}')).toEqual([{ value: '0', isJson: true, timestamp: 1.7e12 }])
  })

  test('the JSON body parser does not carry fields over from the previous record', () => {
    const full = '{"key":"k","valueBase64":"aGk=","headers":{"h":"v"},"tags":["a"],"timestamp":1700000000000}'
    expect(expectRecords(`[${full},{"value":1},{"key":"z","tombstone":true}]`).slice(1)).toEqual([
      { value: '1', isJson: true },
      { key: 'z', tombstone: true },
    ])
  })

  test.each([
    '12345678901234567890.1234567890e+100',
    '-0',
    '{"b":1,"a":2,"b":3}',
    '"\\u00e9\\ud800 é"',
    '{ "a" : [ 1 , 2 ] }',
    '[]',
    'true',
  ])('the JSON body parser preserves the value %s byte for byte', (value) => {
    expect(expectRecords(`[{"value":${value}}]`)).toEqual([{ value, isJson: true }])
  })

  test('the JSON body parser removes line breaks between the tokens of a value and keeps escaped ones in strings', () => {
    const pretty = '{\r\n  "a": [\n    1,\r2\n  ],\n  "b": "x\\ny"\n}'
    expect(expectRecords(`{"value":\n${pretty}\n}`)).toEqual([
      { value: '{  "a": [    1,2  ],  "b": "x\\ny"}', isJson: true },
    ])
    expect(expectRecords(`[{"value":{"a":1}},\n{"value":\n[\n]\n}]`).map((record) => record.value)).toEqual([
      '{"a":1}',
      '[]',
    ])
  })

  test('the JSON body parser decodes escape sequences in keys', () => {
    expect(expectRecords('{"key":"a\\u00e9\\n\\ud83d\\ude00","value":1}')).toEqual([
      { key: 'aé\n😀', value: '1', isJson: true },
    ])
  })

  test('the JSON body parser treats escaped and duplicate field names as JSON.parse does', () => {
    expect(expectRecords('{"\\u006bey":"a","va\\u006cue":1}')).toEqual([{ key: 'a', value: '1', isJson: true }])
    expect(expectRecords('{"key":"a","value":1,"key":"b","value":2}')).toEqual([{ key: 'b', value: '2', isJson: true }])
    expect(expectRecords('{"key":7,"value":1,"key":"b"}')).toEqual([{ key: 'b', value: '1', isJson: true }])
    expect(expectRecords('{"value":1,"headers":{"a":"1","b":"2","a":"3"}}')[0].headers).toEqual([
      ['a', '3'],
      ['b', '2'],
    ])
    expect(expectRecords('{"value":1,"headers":{"a\\u0062":"\\"","c":"\\\\"}}')[0].headers).toEqual([
      ['ab', '"'],
      ['c', '\\'],
    ])
  })

  test('the JSON body parser accepts the maximum number of headers and preserves their order', () => {
    const headers = Array.from(
      { length: limits.RECORD_HEADERS_MAX },
      (_, i) => [`h${i}`, 'x'.repeat(i)] as [string, string],
    )
    const body = JSON.stringify({ value: 1, headers: Object.fromEntries(headers) })
    expect(expectRecords(body)[0].headers).toEqual(headers)
    const long: [string, string] = ['long', 'y'.repeat(300)]
    expect(expectRecords(JSON.stringify({ value: 1, headers: Object.fromEntries([long]) }))[0].headers).toEqual([long])
  })

  test('the JSON body parser parses a Buffer at any byte alignment', () => {
    const text = '[{"key":"k","value":"a rather long text to go by words"}]'
    for (let shift = 0; shift < 5; shift++) {
      const body = Buffer.concat([Buffer.alloc(shift), Buffer.from(text)]).subarray(shift)
      expect(parseBody(body).records).toEqual([
        { key: 'k', value: '"a rather long text to go by words"', isJson: true },
      ])
    }
  })

  test('the JSON body parser reports the source text of each record', () => {
    expect(parseBody('{"records":[{"value":1} , {"key":"é","value":2}]}').sources).toEqual([
      '{"value":1}',
      '{"key":"é","value":2}',
    ])
    expect(parseBody(' {"value":1} ').sources).toEqual(['{"value":1}'])
  })

  test('the JSON body parser emits the records that precede an invalid one', () => {
    const { fault, records } = parseBody('[{"value":1},{"value":2},{"valeu":3}]')
    expect(records).toHaveLength(2)
    expect(fault).toMatchObject({ record: 2, pointer: '/2/valeu', line: null })
  })
})

describe('JSON body validation', () => {
  test.each([
    // Syntax errors.
    ['', 'malformed : the body is empty'],
    [' \n', 'malformed : the body is empty'],
    ['{', 'malformed : invalid JSON: unexpected end of input'],
    ['[', 'malformed : invalid JSON: unexpected end of input'],
    ['[{"value":1}', 'malformed : invalid JSON: unexpected end of input'],
    ['[{"value":1},', 'malformed : invalid JSON: unexpected end of input'],
    ['[{"value":1},]', 'malformed : invalid JSON: unexpected character ] at byte 13'],
    ['[{"value":1}}', 'malformed : invalid JSON: unexpected character } at byte 12'],
    ['[{"value":1} {"value":1}]', 'malformed : invalid JSON: unexpected character { at byte 13'],
    ['{"value":1}{"value":2}', 'malformed : invalid JSON: unexpected character { at byte 11'],
    ['{"value":1} x', 'malformed : invalid JSON: unexpected character x at byte 12'],
    ['{"value":01}', 'malformed : invalid JSON: unexpected character 1 at byte 10'],
    ['{"value":"a\nb"}', 'malformed : invalid JSON: unescaped control character at byte 11'],
    ["{'value':1}", "malformed : invalid JSON: unexpected character ' at byte 1"],
    ['{"value" 1}', 'malformed : invalid JSON: unexpected character 1 at byte 9'],
    ['{"value":1,}', 'malformed : invalid JSON: unexpected character } at byte 11'],
    ['{"value":é}', 'malformed : invalid JSON: unexpected character at byte 9'],
    [
      '\ufeff\ufeff{"value":1}',
      'malformed : invalid JSON: the text starts with a byte order mark, which is not allowed',
    ],
    ['{"records":[]', 'malformed : invalid JSON: unexpected end of input'],
    ['{"records":[],', 'malformed : invalid JSON: unexpected end of input'],
    ['{"records":[]]', 'malformed : invalid JSON: unexpected character ] at byte 13'],
    ['{"records":', 'malformed : invalid JSON: unexpected end of input'],
    ['{"records":x}', 'malformed : invalid JSON: unexpected character x at byte 11'],
    ['{"records"', 'malformed : invalid JSON: unexpected end of input'],
    ['hello', 'malformed : invalid JSON: unexpected character h at byte 0'],
    ['nul', 'malformed : invalid JSON: unexpected end of input'],
    [`{"value":${'['.repeat(300)}${']'.repeat(300)}}`, 'malformed : invalid JSON: nesting is too deep at byte 265'],
    [
      `[{"value":${'['.repeat(250)}${']'.repeat(250)}},{"value":[}]`,
      'malformed : invalid JSON: unexpected character } at byte 522',
    ],
    ['{"key":"\\u{41}"}', 'malformed : invalid JSON: unexpected character { at byte 10'],
    ['{"key":"\\[', 'malformed : invalid JSON: unexpected character [ at byte 9'],
    ['{"value":{[}}', 'malformed : invalid JSON: unexpected character [ at byte 10'],
    // Invalid top-level structure.
    ['42', 'invalid : the body must be {"records": […]}, an array of records, or one record such as {"value": 1}'],
    ['"hi"', 'invalid : the body must be {"records": […]}, an array of records, or one record such as {"value": 1}'],
    ['{"records":{}}', 'invalid /records: must be an array'],
    ['{"records":[],"x":1}', 'invalid /x: unknown field: only "records" is allowed at the top level'],
    ['{"records":[],"records":[]}', 'invalid /records: the records field appears twice'],
    ['[1]', 'invalid /0: a record must be an object, such as {"value": 1}'],
    ['{"records":[{"value":1},"a"]}', 'invalid /records/1: a record must be an object, such as {"value": 1}'],
    ['[[]]', 'invalid /0: a record must be an object, such as {"value": 1}'],
    // Unknown or disallowed fields.
    [
      '{"records":[{"value":1},{"value":1},{"value":1},{"valeu":1}]}',
      'invalid /records/3/valeu: unknown field: did you mean value?',
    ],
    ['{"Value":1}', 'invalid /Value: unknown field: did you mean value?'],
    ['{"time_stamp":1}', 'invalid /time_stamp: unknown field: did you mean timestamp?'],
    ['{"tag":["a"],"value":1}', 'invalid /tag: unknown field: did you mean tags?'],
    ['{"header":{},"value":1}', 'invalid /header: unknown field: did you mean headers?'],
    ['{"value_base64":"","value":1}', 'invalid /value_base64: unknown field: did you mean valueBase64?'],
    [
      '{"a/b~c":1}',
      'invalid /a~1b~0c: unknown field: the fields of a record are key, keyBase64, value, valueBase64, tombstone, headers, tags, timestamp, ttlMs, delayMs, deliverAt, scheduleId, debounce, delayMaxMs, idempotencyKey, priority, attemptsMax, backoffMs',
    ],
    ['{"ke\\u0079s":1}', 'invalid /keys: unknown field: did you mean key?'],
    [
      '{"":1}',
      'invalid /: unknown field: the fields of a record are key, keyBase64, value, valueBase64, tombstone, headers, tags, timestamp, ttlMs, delayMs, deliverAt, scheduleId, debounce, delayMaxMs, idempotencyKey, priority, attemptsMax, backoffMs',
    ],
    [
      '{"__proto__":1,"value":1}',
      'invalid /__proto__: unknown field: the fields of a record are key, keyBase64, value, valueBase64, tombstone, headers, tags, timestamp, ttlMs, delayMs, deliverAt, scheduleId, debounce, delayMaxMs, idempotencyKey, priority, attemptsMax, backoffMs',
    ],
    ['{"offset":1,"value":1}', 'invalid /offset: offset is set by the broker and must be omitted'],
    ['{"value":1,"partition":0}', 'invalid /partition: partition is set by the broker and must be omitted'],
    [
      '{"value":1,"deliverAt":0}',
      'later /deliverAt: delayed records are accepted only in a JSON body sent to POST /v1/topics/{topic}/records',
    ],
    [
      '[{"value":1,"delayMs":0}]',
      'later /0/delayMs: delayed records are accepted only in a JSON body sent to POST /v1/topics/{topic}/records',
    ],
    ['{"value":1,"ttlMs":0}', 'invalid /ttlMs: the ttl must be a positive integer number of milliseconds'],
    // Invalid values.
    [
      '{}',
      'invalid /value: a record requires one of the fields "value" (which may be null), "valueBase64" or "tombstone"',
    ],
    [
      '[{"key":"a"}]',
      'invalid /0/value: a record requires one of the fields "value" (which may be null), "valueBase64" or "tombstone"',
    ],
    [
      '{"value":1,"valueBase64":""}',
      'invalid /valueBase64: only one of the fields "value", "valueBase64" and "tombstone" is allowed',
    ],
    [
      '{"key":"a","tombstone":true,"value":1}',
      'invalid /tombstone: only one of the fields "value", "valueBase64" and "tombstone" is allowed',
    ],
    ['{"tombstone":true}', 'invalid /tombstone: a tombstone requires a key'],
    [
      '{"key":"a","tombstone":0}',
      'invalid /tombstone: must be true; omit the "tombstone" field if the record has a value',
    ],
    [
      '{"key":"a","tombstone":"true"}',
      'invalid /tombstone: must be true; omit the "tombstone" field if the record has a value',
    ],
    ['{"valueBase64":"a"}', 'invalid /valueBase64: must be valid base64 (RFC 4648, standard alphabet)'],
    ['{"valueBase64":"aGk==="}', 'invalid /valueBase64: must be valid base64 (RFC 4648, standard alphabet)'],
    ['{"valueBase64":"aG k="}', 'invalid /valueBase64: must be valid base64 (RFC 4648, standard alphabet)'],
    ['{"valueBase64":"aG-_"}', 'invalid /valueBase64: must be valid base64 (RFC 4648, standard alphabet)'],
    ['{"valueBase64":"é"}', 'invalid /valueBase64: must be valid base64 (RFC 4648, standard alphabet)'],
    ['{"valueBase64":7}', 'invalid /valueBase64: must be valid base64 (RFC 4648, standard alphabet)'],
    // Invalid keys.
    ['{"key":1,"value":1}', 'invalid /key: must be a string; use keyBase64 for a binary key'],
    ['{"key":true,"value":1}', 'invalid /key: must be a string; use keyBase64 for a binary key'],
    ['{"key":"a","keyBase64":"","value":1}', 'invalid /keyBase64: key and keyBase64 cannot be used together'],
    ['{"keyBase64":"?","value":1}', 'invalid /keyBase64: must be valid base64 (RFC 4648, standard alphabet)'],
    [
      '{"key":"\\ud800","value":1}',
      'invalid /key: the text contains an unpaired surrogate, which cannot be encoded as UTF-8',
    ],
    [
      `{"key":"${'k'.repeat(limits.KEY_BYTES_MAX + 1)}","value":1}`,
      'too-large /key: the key exceeds the limit of 32768 bytes',
    ],
    [
      `{"keyBase64":"${'a'.repeat(44000)}","value":1}`,
      'too-large /keyBase64: the key exceeds the limit of 32768 bytes',
    ],
    // Invalid tags.
    ['{"value":1,"tags":"a"}', 'invalid /tags: must be an array of strings'],
    ['{"value":1,"tags":1}', 'invalid /tags: must be an array of strings'],
    ['{"value":1,"tags":["a",1]}', 'invalid /tags/1: a tag must be a string'],
    ['{"value":1,"tags":["a",""]}', 'invalid /tags/1: a tag must not be empty'],
    [
      '{"value":1,"tags":["\\udc00"]}',
      'invalid /tags/0: the text contains an unpaired surrogate, which cannot be encoded as UTF-8',
    ],
    [`{"value":1,"tags":["${'é'.repeat(65)}"]}`, 'invalid /tags/0: the tag exceeds the limit of 128 bytes'],
    [
      `{"value":1,"tags":[${Array.from({ length: 65 }, (_, i) => `"${i}"`)}]}`,
      'too-large /tags: a record can have at most 64 tags',
    ],
    // Invalid headers.
    ['{"value":1,"headers":[]}', 'invalid /headers: must be an object with string values'],
    ['{"value":1,"headers":1}', 'invalid /headers: must be an object with string values'],
    ['{"value":1,"headers":{"a":1}}', 'invalid /headers/a: a header value must be a string'],
    ['{"value":1,"headers":{"a/b":1}}', 'invalid /headers/a~1b: a header value must be a string'],
    ['{"value":1,"headers":{"":"x"}}', 'invalid /headers/: a header name must not be empty'],
    [
      '{"value":1,"headers":{"a":"\\ud800"}}',
      'invalid /headers/a: the text contains an unpaired surrogate, which cannot be encoded as UTF-8',
    ],
    [
      `{"value":1,"headers":{"a":"${'x'.repeat(8192)}"}}`,
      'too-large /headers: the encoded headers exceed the limit of 8192 bytes',
    ],
    [
      JSON.stringify({ value: 1, headers: Object.fromEntries(Array.from({ length: 65 }, (_, i) => [`h${i}`, ''])) }),
      'too-large /headers: a record can have at most 64 headers',
    ],
    // Invalid timestamps.
    [
      '{"value":1,"timestamp":"2026-01-01"}',
      'invalid /timestamp: must be a non-negative integer Unix time in milliseconds',
    ],
    ['{"value":1,"timestamp":1.5}', 'invalid /timestamp: must be a non-negative integer Unix time in milliseconds'],
    ['{"value":1,"timestamp":-1}', 'invalid /timestamp: must be a non-negative integer Unix time in milliseconds'],
    ['{"value":1,"timestamp":true}', 'invalid /timestamp: must be a non-negative integer Unix time in milliseconds'],
    ['{"value":1,"timestamp":true}', 'invalid /timestamp: must be a non-negative integer Unix time in milliseconds'],
    ['{"value":1,"timestamp":1e999}', 'invalid /timestamp: must be a non-negative integer Unix time in milliseconds'],
    [
      '{"value":1,"timestamp":1700000000}',
      'invalid /timestamp: looks like seconds, but a timestamp must be in milliseconds',
    ],
    [
      '{"value":1,"timestamp":1700000000000000}',
      'invalid /timestamp: is after the year 9999; a timestamp must be in milliseconds',
    ],
  ])('rejects the body %.60s', (body, expected) => {
    expect(formatBodyError(body)).toBe(expected)
  })

  test('the JSON body parser rejects a body that is not valid UTF-8', () => {
    expect(formatBodyError(Uint8Array.from([0x22, 0xff, 0x22]))).toBe('malformed : the body is not valid UTF-8')
  })
})

test('the JSON body reader round-trips arbitrary keys and values, with or without indentation', async () => {
  const record = fc.record({ key: fc.string({ unit: 'grapheme' }), value: fc.jsonValue() })
  await fc.assert(
    fc.property(fc.array(record, { maxLength: 5 }), fc.constantFrom(undefined, 1), (given, indent) => {
      const seen = expectRecords(JSON.stringify({ records: given }, null, indent))
      const parsed = seen.map(({ key, value }) => ({ key, value: JSON.parse(value!) }))
      expect(JSON.stringify(parsed)).toBe(JSON.stringify(given))
      for (const { value } of seen) expect(value).not.toMatch(/[\r\n]/)
    }),
  )
})
