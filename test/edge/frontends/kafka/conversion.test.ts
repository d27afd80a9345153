// Tests the parts of the conversion that only large batches reach: the folded checksum, reused buffers and steps.

import { expect, test } from 'bun:test'
import { limits, readVarint, TimeSlicer, varintEnd } from '../../../../src/core/foundation/base/index.ts'
import { isJson, RecordAttribute } from '../../../../src/core/storage/record/index.ts'
import { checksumOf } from '../../../../src/edge/frontends/kafka/records/batch-format.ts'
import { isLongJsonLine } from '../../../../src/edge/frontends/kafka/records/long-json.ts'
import { LONG_VALUE, RecordParser } from '../../../../src/edge/frontends/kafka/records/record-parser.ts'
import { bunCodec } from '../../../../src/edge/host/codec.ts'
import { decodeSnappyElements } from '../../../../src/edge/frontends/kafka/records/long-snappy-block.ts'
import { SimRandom } from '../../../sim/random.ts'
import {
  BATCH_HEADER_BYTES,
  CODECS,
  decodeBatches,
  encodeBatch,
  type KafkaRecord,
  reseal,
} from '../../../support/kafka/batches.ts'
import { KafkaRig } from './kafka-rig.ts'

const random = new SimRandom(1, 'conversion')
const repeat = <Item>(length: number, make: (i: number) => Item): Item[] => Array.from({ length }, (_, i) => make(i))
const textOf = (i: number): string => `${Bun.hash(`${i}`)}${'x'.repeat(i % 150)}`

test('the checksum equals a bytewise CRC-32C at every kind of length', () => {
  const bytes = Buffer.from(repeat(100_000, () => random.between(0, 255)))
  const edges = [61, 6_688, 24_576, 49_152].flatMap((length) => repeat(40, (i) => length + i))
  for (const length of [...edges, ...repeat(50, () => random.between(61, 99_000))]) {
    const batch = reseal(bytes.subarray(length % 7, (length % 7) + length))
    expect([length, checksumOf(batch)]).toEqual([length, batch.readInt32BE(17)])
  }
})

test('a snappy block is decoded in steps, and a damaged one stays within its output', async () => {
  const slices = new TimeSlicer({ monotonic: () => 0, yieldToEventLoop: setImmediate })
  const plain = Buffer.concat([
    Buffer.from(repeat(40, textOf).join()),
    Buffer.from(repeat(400, () => random.between(0, 255))),
  ])
  const block = CODECS.snappy.compress(plain)
  const room = Buffer.alloc(readVarint(block, 0, block.length) + 1)
  const [elements, output] = [block.subarray(varintEnd), room.subarray(0, -1)]
  expect([await decodeSnappyElements(elements, output, slices), output]).toEqual([true, plain])
  for (let at = 0; at < elements.length; at++) {
    expect(await decodeSnappyElements(elements.subarray(0, at), output, slices)).toBe(false)
    await decodeSnappyElements(elements.with(at, random.between(0, 255)), output, slices)
  }
  expect(room.at(-1)).toBe(0)
})

test('validating JSON in steps agrees with the scanner after every single edit', async () => {
  const slices = new TimeSlicer({ monotonic: () => 0, yieldToEventLoop: setImmediate })
  const valid = '{"a":[1, {},[ ],{"b" : null,"c":[["\\"é"]]}],"d":-1.5e3} '
  const texts = [limits.JSON_DEPTH_MAX, limits.JSON_DEPTH_MAX + 1].map((depth) => '['.repeat(depth) + ']'.repeat(depth))
  for (let at = 0; at <= valid.length; at++)
    for (const edit of ['', ...'{}[],:" 1\n\r'.split('')])
      for (const removed of [0, 1, valid.length]) texts.push(valid.slice(0, at) + edit + valid.slice(at + removed))
  for (const text of texts) {
    const bytes = Buffer.from(text)
    expect([text, await isLongJsonLine(bytes, slices)]).toEqual([
      text,
      isJson(bytes, 0, bytes.length) && !/[\n\r]/.test(text),
    ])
  }
  expect(await isLongJsonLine(Buffer.from('["\xff"]', 'latin1'), slices)).toBe(false)
})

const LONG_JSON = JSON.stringify(repeat(50_000, () => [1, 2]))

test('the type of each long value is found in many steps', async () => {
  let [nowMs, yields] = [0, 0]
  const slices = new TimeSlicer({
    monotonic: () => (nowMs += 10),
    yieldToEventLoop: (run) => (yields++, setImmediate(run)),
  })
  const parser = new RecordParser(encodeBatch([LONG_JSON, `${LONG_JSON}]`]).subarray(BATCH_HEADER_BYTES), 0, bunCodec)
  for (const attributes of [RecordAttribute.json, 0]) {
    expect(parser.next()).toBe(LONG_VALUE)
    await parser.scanLongValue(slices)
    expect([parser.next(), parser.record.attributes]).toEqual([null, attributes])
  }
  expect(yields).toBeGreaterThan(50)
})

const SHAPES: Record<string, Partial<KafkaRecord>[]> = {
  'many records': repeat(12_000, (i) => ({ value: textOf(i) })),
  'records larger than a chunk': repeat(5, (i) => ({
    value: repeat(i % 2 === 0 ? 3_300 : 1, (j) => textOf(i + j)).join(),
  })),
  'long JSON values': [LONG_JSON, '[]', `${LONG_JSON}]`].map((value) => ({ value, headers: [['h', '\xff']] })),
  'escaped headers': repeat(30, (i) => ({ value: textOf(i), headers: repeat(100, (j) => [`h${j}`, null] as const) })),
}

for (const [shape, records] of Object.entries(SHAPES)) {
  test.each(['none', 'snappy'] as const)(`a batch of ${shape} with codec %s is read whole`, (codec) => {
    const rig = new KafkaRig().start().create('t')
    expect(rig.write('t', records, { codec })).toBe(0)
    const read: KafkaRecord[] = []
    while (read.length < records.length) read.push(...rig.read('t', read.length).records)
    expect(read).toMatchObject(records)
  })
}

test('a response that waits for its client keeps its bytes while other requests reuse buffers', () => {
  const rig = new KafkaRig().start().create('t').create('other')
  const values = repeat(4_000, textOf)
  rig.write('t', values)
  let isReading = false
  const response = rig.listener.connect(() => isReading).fetch('t', 0)
  rig.pass(1_000)
  rig.write('other', values.toReversed())
  expect(rig.read('other').records).toHaveLength(values.length)
  isReading = true
  rig.listener.drain()
  expect(decodeBatches(rig.run(response).records).records.map(({ value }) => value)).toEqual(values)
})
