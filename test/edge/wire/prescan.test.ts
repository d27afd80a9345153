// Large records are scanned in steps. The direct code, which reads small records, is the oracle: with scaled-down sizes,
// both must give the same records and errors.

import { expect, test } from 'bun:test'
import { limits } from '../../../src/core/foundation/base/index.ts'
import { isJson, isLongJson, LongJsonScanner, skipJsonValue } from '../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../src/edge/host/index.ts'
import * as wire from '../../../src/edge/wire/index.ts'
import { decodeBase64String } from '../../../src/edge/wire/json/base64-string.ts'
import { writeJsonStringContent, escapeLargeText } from '../../../src/edge/wire/json/json-string.ts'
import { fc } from '../../fast-check.ts'
import { RecordList } from './record-list.ts'

const { JsonPrescan } = wire
const bytesOf = (text: string): Uint8Array => new TextEncoder().encode(text)
const noPause = (): undefined => {}
const parameters = wire.ProduceRecordTemplate.of({}) as wire.ProduceRecordTemplate
const pointers = { key: { text: '/a', steps: ['a'] }, tag: { text: '/b/1', steps: ['b', '1'] } }
const splitPointer = { text: '/b', steps: ['b'] }
const POINTERS = [pointers.key.steps, pointers.tag.steps, splitPointer.steps, wire.RECORDS_POINTER]

const space = fc.constantFrom('', '', '', ' ', '\n', '\r\n', '\r')
const name = fc.constantFrom('a', '\\u0061', 'b', 'b', '1', 'records')
const { json } = fc.letrec<{ json: string }>((tie) => ({
  json: fc.oneof(
    { maxDepth: 3 },
    fc.constantFrom('1', '-2.5e3', 'null', '""', '"text"', '"é\\n\\u00e9\\""'),
    fc.tuple(fc.array(tie('json'), { maxLength: 3 }), space).map(([all, gap]) => `[${gap}${all.join(`${gap},`)}]`),
    fc
      .array(fc.tuple(name, space, tie('json')), { maxLength: 4 })
      .map((all) => `{${all.map(([key, gap, value]) => `${gap}"${key}":${gap}${value}`).join()}}`),
  ),
}))
const deep = fc
  .integer({ min: limits.JSON_DEPTH_MAX - 3, max: limits.JSON_DEPTH_MAX + 5 })
  .map((depth) => `${'['.repeat(depth)}${']'.repeat(depth - 1)},[]]`)
const values = fc.oneof({ arbitrary: json, weight: 10 }, deep)

/** Fills each `$` of a template with a value, and damages or truncates some of the results. */
function bodies(template: string): fc.Arbitrary<Uint8Array> {
  const damage = fc.constantFrom('', ',', '"', '\\', '}', ']', '\n', 'x', null)
  return fc.tuple(values, values, fc.boolean(), fc.nat(), damage).map(([first, second, isIntact, seed, insert]) => {
    const text = template.replace('$', first).replaceAll('$', second)
    const at = seed % text.length
    return bytesOf(isIntact ? text : text.slice(0, at) + (insert === null ? '' : insert + text.slice(at + 1)))
  })
}

test('a scan in steps ends or fails at the same position as a direct scan', () =>
  fc.assert(
    fc.property(bodies(' $ '), fc.integer({ min: 1, max: 9 }), async (bytes, stepBytes) => {
      const scanner = new LongJsonScanner(bytes, limits.JSON_DEPTH_MAX)
      expect(await scanner.skipValue(0, noPause, stepBytes)).toBe(skipJsonValue(bytes, 0, bytes.length))
      expect(await isLongJson(bytes, noPause)).toBe(isJson(bytes, 0, bytes.length))
    }),
    { numRuns: 2_000 },
  ))

const PARSERS: [name: string, template: string, parse: (body: Uint8Array, sink: RecordList) => unknown][] = [
  [
    'records',
    '{"records":[{"value":$},\n{"value": $,"key":"a\\nb"}]}',
    (body, sink) => wire.readJsonBody(body, sink, bunCodec),
  ],
  [
    'a value',
    ' $',
    (body, sink) => wire.readJsonValueBody(body, { parameters, pointers, splitPointer: null }, sink, bunCodec),
  ],
  [
    'a split array',
    '{"b":[$,$]}',
    (body, sink) => wire.readJsonValueBody(body, { parameters, pointers, splitPointer }, sink, bunCodec),
  ],
  ['a form', '$', (body, sink) => wire.readFormBody(body, parameters, sink, bunCodec)],
  ['lines', '$\n$\n', (body, sink) => new wire.NdjsonValueParser(sink, bunCodec, parameters, pointers).push(body)],
  [
    'CloudEvents',
    '[{"specversion":"1.0","id":"1","source":"s","type":"t","data":$}]',
    (body, sink) => wire.readCloudEventBody(body, true, null, sink, bunCodec),
  ],
  [
    'a transaction',
    '{"records":[{"topic":"t","value":$}]}',
    (body, sink) => {
      const given = wire.scanMultiTopicBody(body, bunCodec)
      return 'code' in given
        ? given
        : wire.readMultiTopicRecords(given, (_, __, record) => sink.add(record, body, 0, 0))
    },
  ],
]

test.each(PARSERS)('a prescan does not change the result of parsing %s', (_, template, parse) =>
  fc.assert(
    fc.property(bodies(template), fc.integer({ min: 1, max: 12 }), async (body, longBytes) => {
      const [direct, sliced] = [new RecordList(), new RecordList()]
      const prescan = await JsonPrescan.of(body, POINTERS, longBytes)
      expect([JsonPrescan.apply(prescan, () => parse(body, sliced)), sliced]).toEqual([parse(body, direct), direct])
    }),
    { numRuns: 500 },
  ),
)

test.each(PARSERS)(
  'parsing %s relies on a prescan only while it is applied to the same memory',
  async (_, template, parse) => {
    const body = bytesOf(template.replaceAll('$', '{"c":[7]}'))
    const prescan = await JsonPrescan.of(body, POINTERS, 4)
    const read = (bytes: Uint8Array): unknown => parse(bytes, new RecordList())
    const accepted = read(body)
    // Only a second scan of the value can notice this.
    body[body.indexOf(0x37)] = 0x78
    expect(JsonPrescan.apply(prescan, () => read(body))).toEqual(accepted)
    expect(read(body)).not.toEqual(accepted)
    expect(JsonPrescan.apply(prescan, () => read(body.slice()))).not.toEqual(accepted)
  },
)

test('pausing before long lines does not change the result of an upload', () => {
  const upload = async (body: Uint8Array, chunkBytes: number, pausesAboveBytes: number): Promise<unknown> => {
    const sink = new RecordList()
    const parser = new wire.NdjsonValueParser(sink, bunCodec, parameters, { key: null, tag: null })
    parser.pausesAboveBytes = pausesAboveBytes
    const resume = async (): Promise<void> => {
      while (parser.isPaused) parser.resume(await JsonPrescan.of(parser.longLine!, [], 2))
    }
    for (let at = 0; at < body.length; at += chunkBytes) {
      parser.push(body.slice(at, at + chunkBytes))
      await resume()
    }
    for (parser.end(); parser.isPaused; parser.end()) await resume()
    return [parser.end(), parser.recordCount, sink]
  }
  const uploads = fc.oneof(...['$\n$\n\n$', '$\r$\r$', '\ufeff$\r\n$\r\n'].map(bodies))
  return fc.assert(
    fc.property(uploads, fc.integer({ min: 1, max: 60 }), async (body, chunkBytes) => {
      expect(await upload(body, chunkBytes, 4)).toEqual(await upload(body, chunkBytes, Infinity))
    }),
    { numRuns: 1_000 },
  )
})

test('decoding base64 in blocks accepts the same text as decoding it at once', () => {
  for (let length = 65_531; length <= 65_538; length++)
    for (const tail of ['', '=', '==', '=QUJD', '==QUJD', ' QUJD', 'é', '\u00a0', 'QUJD']) {
      const bytes = bytesOf(`"${'Q'.repeat(length)}${tail}"`)
      const [inBlocks, atOnce] = [true, false].map((isPlain) => {
        const out = new wire.ByteWriter()
        return decodeBase64String(out, bytes, 0, bytes.length, isPlain) && Bun.hash(out.view())
      })
      expect([length, tail, inBlocks]).toEqual([length, tail, atOnce])
    }
})

test.each([
  ['1 MiB of zeros', true, '\0', 1 << 20],
  ['more than 1 MiB of zeros', false, '\0', (1 << 20) + 1],
  ['a large log with colours', true, '\x1b[1m "Zürich"\t\\ is a city\r\n', 50_000],
  ['the large value that grows most', true, `\x1f${'"'.repeat(15)}`, 70_000],
  ['a large value with one control byte in 15', false, `\x1f${'x'.repeat(14)}`, 70_000],
])('%s is written as text: %p', async (_, isText, unit, count) => {
  const text = unit.repeat(count)
  const [out, bytes] = [new wire.ByteWriter(), bytesOf(text)]
  expect(writeJsonStringContent(out, bytes, 0, bytes.length, new Int32Array(0), bunCodec)).toBe(isText)
  expect(Bun.hash(out.view())).toBe(Bun.hash(isText ? JSON.stringify(text).slice(1) : ''))
  if (bytes.length > limits.RECORD_BYTES_MAX)
    expect(Bun.hash((await escapeLargeText(bytes, bunCodec)) ?? '')).toBe(Bun.hash(out.view()))
  expect(await escapeLargeText(bytes.with(-1, 0xff), bunCodec)).toBeNull()
  expect(writeJsonStringContent(out, bytes.with(-1, 0xff), 0, bytes.length, new Int32Array(0), bunCodec)).toBe(false)
})

test('a prescan of any part of a buffer answers for any other part as a direct scan does, or not at all', async () => {
  const memory = bytesOf('  [["a\\n"],{"b":12}]')
  const positions = [...Array(memory.length + 1).keys()]
  for (const scanEnd of positions) {
    const prescan = await JsonPrescan.of(memory.subarray(1, scanEnd), [], 1)
    for (const view of [memory, memory.subarray(2)])
      for (const end of positions.slice(0, view.length + 1)) {
        const direct = positions.slice(0, end).map((start) => skipJsonValue(view, start, end))
        expect(direct.map((result, start) => prescan.skip(view, start, end, 2) ?? result)).toEqual(direct)
      }
  }
})
