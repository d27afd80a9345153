// Tests the cases in which Kafka's records, batches and producers do not map directly to Naru's.

import { beforeEach, expect, spyOn, test } from 'bun:test'
import { limits } from '../../../../src/core/foundation/base/index.ts'
import { fc } from '../../../fast-check.ts'
import { BASE_TIMESTAMP, encodeBatch } from '../../../support/kafka/batches.ts'
import { errorOf, KafkaRig } from './kafka-rig.ts'

let rig: KafkaRig
beforeEach(() => void (rig = new KafkaRig().start().create('t')))

const numbers = (count: number): string[] => Array.from({ length: count }, (_, i) => String(i))

test('a client reads back the bytes and the timestamp that it wrote', async () => {
  const tricky = fc.constantFrom(
    null,
    '',
    '{"a": 1}',
    '{"a":\n1}',
    '[',
    '"x"',
    '1',
    'json',
    'text',
    'bytes',
    '{"\xff":1}',
  )
  const bytes = fc.oneof(
    tricky,
    fc.uint8Array().map((array) => Buffer.from(array).toString('latin1')),
  )
  const name = fc.oneof(
    fc.constantFrom('a;null', 'a;base64', 'naru-null-value', 'naru-value-type', 'größe'),
    fc.string(),
  )
  const headers = fc.array(fc.tuple(name, bytes), { maxLength: 3 })
  const record = fc.record({
    key: bytes,
    value: bytes,
    headers,
    timestamp: fc.integer({ min: 0, max: 2 * BASE_TIMESTAMP }),
  })
  const codec = fc.constantFrom('none', 'gzip', 'snappy', 'xerial', 'lz4', 'zstd')
  const property = fc.property(fc.array(record, { minLength: 1 }), codec, (records, codec) => {
    const base = Number(rig.write('t', records, { codec }))
    expect(rig.read('t', base).records).toEqual(records.map((one, i) => ({ ...one, offset: base + i })))
  })
  await fc.assert(property, { numRuns: 200 })
})

test('a fetch reads past a gap, and a gap at the end still advances the position', () => {
  const expiring = numbers(3_000).map((value) => ({ value, ttlMs: 1_000 }))
  for (const records of [expiring, ['kept'], expiring]) rig.produce('t', records)
  rig.pass(2_000)
  expect(rig.read('t')).toMatchObject({ records: [{ offset: 3_000, value: 'kept' }], nextOffset: 6_001 })
  expect(rig.read('t', 3_001)).toEqual({ records: [], nextOffset: 6_001 })
})

test('five split batches are each stored once, although all are retried after a crash', () => {
  const [producerId, records] = [rig.newProducerId(), numbers(20_001)]
  const sequences = [0, 1, 2, 3, 4].map((i) => i * records.length)
  const writeAll = () => sequences.map((sequence) => rig.write('t', records, { producerId, sequence }))
  expect(writeAll()).toEqual(sequences)
  rig.crash()
  expect(writeAll()).toEqual(sequences)
  rig.restart()
  expect(writeAll()).toEqual(sequences)
  expect(rig.write('t', ['next'])).toBe(5 * records.length)
})

test('a batch that is too large, or whose last record is invalid, stores nothing', () => {
  expect(rig.write('t', numbers(limits.KAFKA_BATCH_RECORDS_MAX + 1))).toBe('MESSAGE_TOO_LARGE')
  const response = rig.run(rig.client.produce('t', encodeBatch([...numbers(15_000), { key: 'k'.repeat(40_000) }])))
  expect([errorOf(response), response.recordErrors[0].batchIndex]).toEqual(['INVALID_RECORD', 15_000])
  expect(rig.values('t')).toEqual([])
})

test('a producer continues after the partition has forgotten it, but a new one cannot skip its first batch', () => {
  const producerId = rig.create('idle', 1, { idempotencyMs: 60_000 }).newProducerId()
  expect(rig.write('idle', ['a', 'b'], { producerId, sequence: 0 })).toBe(0)
  rig.pass(600_000)
  expect(rig.write('idle', ['c'], { producerId: rig.newProducerId(), sequence: 0 })).toBe(2)
  expect(rig.write('idle', ['x'], { producerId: rig.newProducerId(), sequence: 1 })).toBe('NOT_ENOUGH_REPLICAS')
  expect(rig.write('idle', [{ key: 'k'.repeat(40_000) }], { producerId, sequence: 2 })).toBe('INVALID_RECORD')
  expect(rig.write('idle', ['x'], { producerId, sequence: 3 })).toBe('NOT_ENOUGH_REPLICAS')
  expect([1, 2].map(() => rig.write('idle', ['d'], { producerId, sequence: 2 }))).toEqual([3, 3])
})

test.each(['a clock that was ahead', 'a longer idempotencyMs'])(
  'a forgotten producer continues after %s and a restart',
  (change) => {
    const DAY_MS = 86_400_000
    if (change.includes('clock')) {
      rig.restart(365 * DAY_MS).newProducerId()
      rig.restart(-365 * DAY_MS)
    }
    const producerId = rig.newProducerId()
    rig.write('t', ['a'], { producerId, sequence: 0 })
    rig.restart(2 * DAY_MS).write('t', ['b'], { producerId: rig.newProducerId(), sequence: 0 })
    if (!change.includes('clock')) rig.submit({ kind: 'alter-topic', name: 't', config: { idempotencyMs: 7 * DAY_MS } })
    expect(rig.restart().write('t', ['c'], { producerId, sequence: 1 })).toBe(2)
  },
)

test('a producer continues in a recreated topic once it retries its oldest batch', () => {
  const producerId = rig.newProducerId()
  const write = (sequence: number) => rig.write('t', [String(sequence)], { producerId, sequence })
  write(0)
  rig.submit({ kind: 'delete-topic', name: 't' })
  rig.create('t')
  expect([2, 1, 2, 2].map(write)).toEqual(Array(4).fill('NOT_ENOUGH_REPLICAS'))
  expect([1, 2, 1, 4, 4].map(write)).toEqual([0, 1, 0, ...Array<string>(2).fill('OUT_OF_ORDER_SEQUENCE_NUMBER')])
})

/** Writes a batch of one record, which the leader refuses as a new leader does that is not ready yet. */
function writeRefused(producerId: number, sequence: number) {
  const refusal = spyOn(rig.broker, 'produceBatches').mockResolvedValue({
    kind: 'not-leader',
    topic: 't',
    leader: null,
  })
  const result = rig.write('t', [String(sequence)], { producerId, sequence })
  refusal.mockRestore()
  return result
}

// After a sequence error, librdkafka renumbers its unacknowledged batches, including those that are already stored.
test.each([0, 1, 2, 3])('no choice of refused retries causes a sequence error if %d responses were lost', (lost) => {
  const pipelined = [1, 2, 3, 4, 5]
  for (let refused = 0; refused < 2 ** pipelined.length; refused++) {
    const producerId = rig.newProducerId()
    const write = (sequence: number) => rig.write('t', [String(sequence)], { producerId, sequence })
    const base = Number(write(0))
    pipelined.slice(0, lost).forEach(write)
    const results = pipelined.map((one, i) => (refused & (1 << i) ? writeRefused(producerId, one) : write(one)))
    expect(results).not.toContain('OUT_OF_ORDER_SEQUENCE_NUMBER')
    expect(pipelined.map(write)).toEqual(pipelined.map((sequence) => base + sequence))
  }
})

test('a gap ends in a sequence error if its batch is the oldest, or if the refused batch is never retried', () => {
  const producerId = rig.newProducerId()
  const write = (sequence: number) => rig.write('t', ['x'], { producerId, sequence })
  write(0)
  writeRefused(producerId, 2)
  expect([2, 3].map(write)).toEqual(Array(2).fill('OUT_OF_ORDER_SEQUENCE_NUMBER'))
  writeRefused(producerId, 1)
  expect(write(2)).toBe('NOT_ENOUGH_REPLICAS')
  rig.pass(120_000)
  expect(write(2)).toBe('OUT_OF_ORDER_SEQUENCE_NUMBER')
})

test('the id of an HTTP producer is rejected', () => {
  const producerId = rig.numbered()(0).producer!.id
  expect(rig.write('t', ['x'], { producerId, sequence: 0 })).toBe('OUT_OF_ORDER_SEQUENCE_NUMBER')
})

test('headers may exceed the limits of HTTP, up to their own', () => {
  const headers = numbers(limits.KAFKA_HEADERS_MAX).map((name) => [name, 'x'.repeat(200)] as const)
  expect(rig.write('t', [{ value: 'v', headers }])).toBe(0)
  expect(rig.write('t', [{ value: 'v', headers: [...headers, ['one', 'more']] }])).toBe('INVALID_RECORD')
  expect(rig.crash().read('t').records).toMatchObject([{ headers }])
})

test('a topic with Kafka producers cannot be resized, and a resized topic rejects them', () => {
  const resize = () => rig.submit({ kind: 'resize-topic', name: 't', count: 3 })
  rig.write('t', ['a'])
  resize()
  expect(rig.partitionsOf('t')).toBe(1)
  rig.submit({ kind: 'alter-topic', name: 't', config: { kafkaProducers: 'off' } })
  resize()
  expect(rig.write('t', ['b'])).toBe('POLICY_VIOLATION')
  expect(rig.read('t').records).toMatchObject([{ value: 'a' }])
})

test('an indexed topic accepts Kafka producers only if it has one partition', () => {
  rig.create('one', 1, { keyIndex: 'on' }).create('two', 2, { keyIndex: 'on' })
  expect(['one', 'two'].map((topic) => rig.write(topic, [{ key: 'k', value: 'v' }]))).toEqual([0, 'POLICY_VIOLATION'])
})

test('a search by time finds the first record at or after it, while unordered timestamps keep arriving', async () => {
  const stored: number[] = []
  const time = fc.integer({ min: 0, max: 2_000 }).map((ms) => ms + 10 * stored.length)
  const property = fc.property(fc.array(time, { minLength: 1 }), fc.nat(7_000), (times, timestamp) => {
    rig.write(
      't',
      times.map((timestamp) => ({ timestamp, value: 'x'.repeat(10_000) })),
    )
    stored.push(...times)
    const { topics } = rig.send('ListOffsets', { topics: [{ name: 't', partitions: [{ timestamp }] }] })
    expect(topics[0].partitions[0].offset).toBe(stored.findIndex((one) => one >= timestamp))
  })
  await fc.assert(property, { numRuns: 100, endOnFailure: true })
})

test.each([
  ['300000', false],
  ['9223372036854775807', true],
])('with max.compaction.lag.ms=%s, a quiet topic keeps a deleted value: %p', (lag, isKept) => {
  const settings = { 'cleanup.policy': 'compact', 'segment.ms': '60000', 'max.compaction.lag.ms': lag }
  const configs = Object.entries(settings).map(([name, value]) => ({ name, value }))
  rig.send('CreateTopics', { topics: [{ name: 'c', numPartitions: 1, replicationFactor: 1, configs }] })
  rig.write(
    'c',
    numbers(100).map((value) => ({ key: value, value })),
  )
  rig.pass(600_000)
  rig.write('c', [{ key: '7', value: null }])
  rig.pass(200_000)
  expect(rig.values('c')).toContain('7')
  rig.pass(200_000)
  expect(rig.values('c').includes('7')).toBe(isKept)
})

test('compaction spares records for min.compaction.lag.ms', () => {
  const settings = { 'cleanup.policy': 'compact', 'segment.ms': '60000', 'min.compaction.lag.ms': '3600000' }
  const configs = Object.entries(settings).map(([name, value]) => ({ name, value }))
  rig.send('CreateTopics', { topics: [{ name: 'c', numPartitions: 1, replicationFactor: 1, configs }] })
  for (const value of numbers(4)) {
    rig.write('c', [{ key: 'k', value }])
    rig.pass(600_000)
  }
  expect(rig.values('c')).toEqual(numbers(4))
  rig.pass(3_600_000)
  expect(rig.values('c')).not.toContain('0')
  expect(rig.read('c')).toMatchObject({ records: rig.records('c')[0], nextOffset: 4 })
})
