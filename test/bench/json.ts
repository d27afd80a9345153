// Measures the broker's JSON handling as a ratio of its CPU time to that of the engine's built-in JSON on the same
// bytes:
//
//   produce   body of 1,000 records → batch       vs. JSON.parse of the text, with and without decoding the bytes
//   ndjson    1,000 lines → batch                 vs. JSON.parse of each line
//   fetch     batch of 1,000 records → response   vs. JSON.stringify of prebuilt objects, with and without encoding
//
// Run with `bun test/bench/json.ts`. The two sides of a ratio alternate, so that other load on the host affects both
// equally.

import { BatchBuilder, type RecordFieldSpans, writeLeaderAssignedFields } from '../../src/core/storage/record/index.ts'
import { bunCodec } from '../../src/edge/host/index.ts'
import {
  NdjsonValueParser,
  parseJsonPointer,
  readJsonBody,
  ProduceRecordTemplate,
  type RecordSink,
} from '../../src/edge/wire/bodies/body-parsers.ts'
import { ByteWriter } from '../../src/edge/wire/json/byte-writer.ts'
import { RecordsJsonWriter } from '../../src/edge/wire/json/records-json-writer.ts'

const RECORDS = 1_000
const WARM_UP_ROUNDS = 200
const ROUNDS = 60
const RUNS_PER_ROUND = 10
const NOW_MS = 1_790_000_000_000

interface Input {
  key?: string
  value: unknown
  headers?: Record<string, string>
  tags?: string[]
  timestamp?: number
}

const recordGenerators: Record<string, (i: number) => Input> = {
  'event, 100 bytes': (i) => ({
    key: `user-${i % 97}`,
    value: { id: i, type: 'page.viewed', path: `/products/${i % 31}`, ms: i % 1000, ok: i % 7 > 0, ratio: i / 8 },
  }),
  'order, 300 bytes': (i) => ({
    key: `customer-${i % 97}`,
    value: {
      id: i,
      type: 'order.created',
      customer: { id: `c-${i}`, name: 'Alice Example', email: `alice${i}@example.com` },
      items: [
        { sku: `A-${i}`, quantity: 2, price: 12.5 },
        { sku: `B-${i}`, quantity: 1, price: 99 },
      ],
      note: 'leave it with the neighbours, please',
      total: 124 + i,
    },
  }),
  'reading, 40 bytes': (i) => ({ value: { sensor: i % 40, celsius: (i % 400) / 10, at: NOW_MS + i } }),
  'log line, 160 bytes': (i) => ({
    value: {
      time: new Date(NOW_MS + i).toISOString(),
      level: 'info',
      message: `request ${i} took ${i % 90} ms: GET /v1/topics/orders/records?from=latest answered 200`,
      host: 'web-7',
    },
  }),
  'with all fields': (i) => ({
    key: `user-${i % 97}`,
    value: { id: i, type: 'page.viewed' },
    headers: { traceparent: `00-0af7651916cd43dd8448eb211c80319c-${(i + 0x1000_0000).toString(16)}69203331-01` },
    tags: ['web', `shard-${i % 3}`],
    timestamp: NOW_MS + i,
  }),
}

/** Collects records into a batch as a produce session does, but does not append the batch to a log. */
class BatchSink implements RecordSink {
  readonly #builder = new BatchBuilder(bunCodec)

  add(record: RecordFieldSpans): void {
    if (this.#builder.add(record, NOW_MS)) return
    throw new Error('one batch is enough here')
  }

  finish(): Uint8Array {
    return this.#builder.finish()
  }
}

/** Times both functions and returns the medians, over all rounds, of their durations and of the ratio between them. */
function ratio(ours: () => unknown, theirs: () => unknown): { ours: number; theirs: number; ratio: number } {
  for (let i = 0; i < WARM_UP_ROUNDS; i++) {
    ours()
    theirs()
  }
  const rounds = Array.from({ length: ROUNDS }, () => ({
    ours: measureNanoseconds(ours),
    theirs: measureNanoseconds(theirs),
  }))
  const median = (numbers: number[]) => numbers.sort((a, b) => a - b)[ROUNDS >> 1]
  return {
    ours: median(rounds.map((round) => round.ours)),
    theirs: median(rounds.map((round) => round.theirs)),
    ratio: median(rounds.map((round) => round.ours / round.theirs)),
  }
}

function measureNanoseconds(run: () => unknown): number {
  const start = Bun.nanoseconds()
  for (let i = 0; i < RUNS_PER_ROUND; i++) run()
  return (Bun.nanoseconds() - start) / RUNS_PER_ROUND
}

function report(what: string, shape: string, bytes: number, measured: ReturnType<typeof ratio>): void {
  const cells = [
    what.padEnd(26),
    shape.padEnd(20),
    `${Math.round(bytes / RECORDS)} B`.padStart(6),
    `${(measured.ours / RECORDS).toFixed(0)} ns`.padStart(7),
    `${(measured.theirs / RECORDS).toFixed(0)} ns`.padStart(7),
    measured.ratio.toFixed(2).padStart(6),
  ]
  console.log(cells.join(' '))
}

const encoder = new TextEncoder()
const sink = new BatchSink()
const writer = new RecordsJsonWriter(bunCodec)
const out = new ByteWriter()
const noParameters = ProduceRecordTemplate.of({}) as ProduceRecordTemplate

function measureProduce(shape: string, records: readonly Input[]): Uint8Array {
  const text = JSON.stringify({ records })
  const body = encoder.encode(text)
  const produce = () => {
    const fault = readJsonBody(body, sink, bunCodec)
    if (fault !== null) throw new Error(fault.message)
    return sink.finish()
  }
  const parse = () => JSON.parse(text)
  report('produce / parse', shape, body.length, ratio(produce, parse))
  const decoder = new TextDecoder()
  const decode = () => JSON.parse(decoder.decode(body))
  report('produce / decode + parse', shape, body.length, ratio(produce, decode))
  return produce()
}

function measureNdjson(shape: string, records: readonly Input[], key: string | null): void {
  const lines = records.map((record) => JSON.stringify(record.value))
  const body = encoder.encode(`${lines.join('\n')}\n`)
  const path = key === null ? null : { text: key, steps: parseJsonPointer(key)! }
  const produce = () => {
    const reader = new NdjsonValueParser(sink, bunCodec, noParameters, { key: path, tag: null })
    const fault = reader.push(body) ?? reader.end()
    if (fault !== null) throw new Error(fault.message)
    return sink.finish()
  }
  const parse = () => {
    for (const line of lines) JSON.parse(line)
  }
  const what = key === null ? 'ndjson / parse' : `ndjson ${key} / parse`
  report(what, shape, body.length, ratio(produce, parse))
}

function measureFetch(shape: string, batch: Uint8Array): void {
  writeLeaderAssignedFields(batch, 0, 123_456, NOW_MS, 1)
  const options = {
    topic: null,
    partition: 3,
    fromOffset: 0,
    untilOffset: Infinity,
    recordsMax: Infinity,
    bytesMax: Infinity,
    recordsBefore: 0,
    wantedTags: null,
    inflatedBytesMax: Number.POSITIVE_INFINITY,
  }
  const fetch = (form: 'records' | 'ndjson-values') => {
    out.clear()
    writer.write(out, batch, { ...options, form })
    return out.view()
  }
  const decoder = new TextDecoder()
  const objects = JSON.parse(`[${decoder.decode(fetch('records'))}]`) as { value: unknown }[]
  const { length } = fetch('records')
  report(
    'fetch / stringify',
    shape,
    length,
    ratio(
      () => fetch('records'),
      () => JSON.stringify(objects),
    ),
  )
  report(
    'fetch / stringify + encode',
    shape,
    length,
    ratio(
      () => fetch('records'),
      () => encoder.encode(JSON.stringify(objects)),
    ),
  )
  const values = objects.map((object) => object.value)
  report(
    'value lines / stringify',
    shape,
    fetch('ndjson-values').length,
    ratio(
      () => fetch('ndjson-values'),
      () => values.map((value) => JSON.stringify(value)).join('\n'),
    ),
  )
}

for (const [shape, make] of Object.entries(recordGenerators)) {
  const records = Array.from({ length: RECORDS }, (_, i) => make(i))
  const batch = measureProduce(shape, records)
  measureNdjson(shape, records, null)
  measureNdjson(shape, records, '/id')
  measureFetch(shape, batch)
}
