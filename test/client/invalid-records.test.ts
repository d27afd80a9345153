// Tests `send` with records that violate its types, as plain JavaScript allows. A record that the HTTP API would reject
// fails before it is sent and does not affect other records. Buffers and typed arrays are stored as raw bytes.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { NaruError, Producer, type ProducerRecord } from '../../src/client/index.ts'
import { BrokerFixture } from './broker-fixture.ts'

let fixture: BrokerFixture
let topicCount = 0

beforeAll(async () => {
  fixture = await BrokerFixture.start()
})

afterAll(() => fixture.end())

async function withProducer(run: (producer: Producer, topic: string) => Promise<void>): Promise<string> {
  const topic = `topic-${topicCount++}`
  await fixture.broker.call('PUT', `/v1/topics/${topic}`, { partitions: 1 })
  const producer = new Producer({ brokers: fixture.url, lingerMs: 1 })
  await run(producer, topic)
  await producer.close()
  return topic
}

async function expectNaruError(promise: Promise<unknown>): Promise<NaruError> {
  const error: unknown = await promise.then(
    () => null,
    (reason: unknown) => reason,
  )
  expect(error).toBeInstanceOf(NaruError)
  return error as NaruError
}

const cyclic: Record<string, unknown> = {}
cyclic['self'] = cyclic

/** Invalid records that untyped JavaScript can pass to `send`, including those that the HTTP API rejects. */
const ILL_TYPED_RECORDS: unknown[] = [
  null,
  undefined,
  7,
  'text',
  ...[42, 7n, true, {}, null, ['a'], Symbol('s'), '\ud83d', 'a\ude00'].map((key) => ({ key, value: 1 })),
  ...[undefined, 10n, { id: 10n }, cyclic, () => 1, Symbol('s')].map((value) => ({ value })),
  ...[new Blob(['x']), new Map([[1, 2]]), new Set([1]), /x/, new Error('lost')].map((value) => ({ value })),
  { value: { deep: [new Map([[1, 2]])] } },
  { value: { bytes: new ArrayBuffer(2) } },
  {
    value: {
      toJSON: () => {
        throw new TypeError('no JSON today')
      },
    },
  },
  ...[null, 'vip', [1], [null], ['\ud83d'], { 0: 'vip' }].map((tags) => ({ value: 1, tags })),
  ...[null, 'ab', ['a'], new Map([['a', 'b']]), { a: 1 }, { a: '\ud83d' }, { '\ud83d': 'a' }].map((headers) => ({
    value: 1,
    headers,
  })),
  ...[null, -1, 1_700_000_000, 1.5, 1e15, Number.NaN, '1700000000000', new Date()].map((timestamp) => ({
    value: 1,
    timestamp,
  })),
  ...[true, 1, { a: 1 }, null, '"\ud83d"'].map((json) => ({ json })),
  ...[false, 'true', 1].map((tombstone) => ({ key: 'a', tombstone })),
  ...[null, '0', -1, 0.5].map((partition) => ({ value: 1, partition })),
  // `send` must reject scheduling fields, because it would deliver these records immediately.
  ...[{ delayMs: 1_000 }, { deliverAt: 1_900_000_000_000 }, { scheduleId: 'a' }].map((later) => ({
    value: 1,
    ...later,
  })),
]

test('send rejects each invalid record with invalid-record and still stores the valid ones', async () => {
  let deep: unknown = 0
  for (let level = 0; level < 300; level++) deep = [deep]
  const topic = await withProducer(async (producer, into) => {
    await producer.send(into, { value: 'first' })
    const bad = [
      {},
      { value: () => 1 },
      { tombstone: true as const },
      { value: deep },
      { value: 'x'.repeat(1 << 20) },
      { key: 'k'.repeat(40_000), value: 1 },
      { value: 1, tags: [''] },
      { value: 1, headers: { '': 'x' } },
      { value: 1, timestamp: 1.5 },
      { value: 1, partition: 9 },
      { value: 1, json: '1' },
      { key: 'a', tombstone: true as const, json: '1' },
      { json: '{' },
      { json: '1\n' },
      { json: new Uint8Array([0x22, 0xff, 0x22]) },
      ...ILL_TYPED_RECORDS,
    ] as ProducerRecord[]
    for (const record of bad) {
      const error = await expectNaruError(producer.send(into, record))
      expect(error).toMatchObject({ code: 'invalid-record', outcome: 'none', retryable: false })
    }
    await producer.send(into, { value: 'last' })
  })
  expect((await fixture.stored(topic)).map(({ value }) => value)).toEqual(['first', 'last'])
})

test.each(ILL_TYPED_RECORDS.map((record, i) => [i, record] as const))(
  "if a producer's first record is invalid, rejects it and stores the next one (%i)",
  async (_, record) => {
    const topic = await withProducer(async (producer, into) => {
      const [error, sent] = await Promise.all([
        expectNaruError(producer.send(into, record as ProducerRecord)),
        producer.send(into, { value: 'next' }),
      ])
      expect(error).toMatchObject({ code: 'invalid-record', outcome: 'none', retryable: false })
      expect(sent.offset).toBe(0)
      expect(producer.metrics.bufferedBytes).toBe(0)
    })
    expect(await fixture.stored(topic)).toMatchObject([{ value: 'next' }])
  },
)

test('stores keys and values given as buffers, views or typed arrays as raw bytes', async () => {
  const { buffer } = new Uint8Array([0, 1, 0xfe, 0xff])
  const shapes = [
    buffer,
    new DataView(buffer, 1, 2),
    new Uint16Array(buffer, 2, 1),
    new Float64Array(0),
    new Uint8ClampedArray(buffer),
    new Uint8Array(new SharedArrayBuffer(1)).fill(0xff).buffer,
  ]
  const bytes = ['AAH+/w==', 'Af4=', '/v8=', '', 'AAH+/w==', '/w==']
  const topic = await withProducer(async (producer, into) => {
    for (const shape of shapes) await producer.send(into, { key: shape, value: shape })
    await producer.send(into, { json: new TextEncoder().encode('{"a":1}').buffer })
  })
  const stored = (await fixture.stored(topic)) as { keyBase64?: string; valueBase64?: string }[]
  expect(stored.slice(0, -1).map((one) => [one.keyBase64 ?? '', one.valueBase64 ?? ''])).toEqual(
    bytes.map((base64) => [base64, base64]),
  )
  expect(stored.at(-1)).toMatchObject({ value: { a: 1 } })
})
