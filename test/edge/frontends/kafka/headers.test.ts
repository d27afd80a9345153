// Compares the conversions of headers that work on bytes with their definition, `escapeHeader` and `unescapeHeader`.

import { expect, test } from 'bun:test'
import { RecordAttribute, RecordFieldSpans } from '../../../../src/core/storage/record/index.ts'
import { encodeSharedHeaders } from '../../../../src/core/storage/record/meta/shared-headers.ts'
import { OutboundBatchWriter } from '../../../../src/edge/frontends/kafka/records/outbound-batch.ts'
import { escapeHeader, unescapeHeader } from '../../../../src/edge/frontends/kafka/records/record-mapping.ts'
import { RecordParser } from '../../../../src/edge/frontends/kafka/records/record-parser.ts'
import { bunCodec } from '../../../../src/edge/host/codec.ts'
import { SimRandom } from '../../../sim/random.ts'
import { BATCH_HEADER_BYTES, decodeBatches, encodeBatch } from '../../../support/kafka/batches.ts'

const ROUNDS = 5_000
const NAMES = [
  '',
  'a',
  'é',
  'a;b',
  'a;nulL',
  'a;base65',
  'traceparent',
  'naru-null-value',
  'n'.repeat(63),
  'n'.repeat(64),
]
const SUFFIXES = ['', '', '', '', ';base64', ';base64', ';null', ';null;base64']
const LENGTHS = [0, 1, 2, 3, 4, 17, 63, 64, 127, 128, 192, 193, 256, 257]

const random = new SimRandom(1, 'headers')
const several = <Item>(make: () => Item): Item[] => Array.from({ length: random.int(1, 3) }, make)
const latin1 = (bytes: Uint8Array): string => Buffer.from(bytes).toString('latin1')
const encodeStored = (headers: [string, string][]): Uint8Array => encodeSharedHeaders(headers).subarray(1)

function randomBytes(byteMax = random.pick([127, 255])): Buffer {
  return Buffer.from(Array.from({ length: random.pick(LENGTHS) }, () => random.int(0, byteMax)))
}

/** Returns ASCII, base64, or base64 with one wrong character. */
function randomText(): string {
  const text = randomBytes().toString('base64')
  const at = random.pick([0, -1, -2, -3, -4, -5])
  const edited = text.slice(0, at) + random.pick(['', '=', 'B', '-', ' ', 'é']) + text.slice(at).slice(1)
  return random.pick([randomBytes(127).toString(), text, edited])
}

test('stores each Kafka header in its escaped form', () => {
  for (let round = 0; round < ROUNDS; round++) {
    const sent = several(
      () => [random.pick(NAMES) + random.pick(SUFFIXES), random.chance(0.1) ? null : randomBytes()] as const,
    )
    const headers = sent.map(([name, value]) => [name, value && latin1(value)] as const)
    const parser = new RecordParser(encodeBatch([{ value: 'v', headers }]).subarray(BATCH_HEADER_BYTES), 0, bunCodec)
    const expected = sent.map(([name, bytes]) => escapeHeader(name, bytes && { bytes, start: 0, end: bytes.length })!)
    const { record } = parser
    expect([parser.next(), record.headerCount]).toEqual([null, sent.length])
    expect(record.headers.subarray(0, record.headersEnd)).toEqual(encodeStored(expected))
  }
})

test('returns each stored header in its unescaped form, before the type of the value', () => {
  const writer = new OutboundBatchWriter(bunCodec)
  for (let round = 0; round < ROUNDS; round++) {
    const stored = several((): [string, string] => [
      random.pick([...NAMES, 'naru-writer']) + random.pick(SUFFIXES),
      randomText(),
    ])
    const headers = encodeStored(stored)
    const attributes = random.chance(0.2) ? RecordAttribute.json : 0
    const fields = { headers, headersEnd: headers.length, headerCount: stored.length, attributes }
    writer.add(Object.assign(new RecordFieldSpans(), fields, { value: Buffer.from('1'), valueEnd: 1, timestamp: 1 }), 0)
    const expected = stored.map((header) => {
      const [name, value] = unescapeHeader(...header)
      return [name, value && latin1(value.bytes.subarray(value.start, value.end))]
    })
    if (attributes !== 0) expected.push(['naru-value-type', 'json'])
    expect(decodeBatches(Buffer.concat(writer.take())).records[0].headers).toEqual(expected)
  }
})
