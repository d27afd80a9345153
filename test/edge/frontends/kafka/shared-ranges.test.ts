// Tests that consumers share conversions, but never see what they would not have read from the log.

import { beforeEach, expect, spyOn, test } from 'bun:test'
import { OutboundBatchWriter } from '../../../../src/edge/frontends/kafka/records/outbound-batch.ts'
import { decodeBatches } from '../../../support/kafka/batches.ts'
import type { FetchOptions } from '../../../support/kafka/wire-client.ts'
import { KafkaRig } from './kafka-rig.ts'

let rig: KafkaRig
beforeEach(() => void (rig = new KafkaRig().start().create('t')))

/** Reads from offset 0 on a new connection. */
function read(options: FetchOptions = {}, topic = 't') {
  using add = spyOn(OutboundBatchWriter.prototype, 'add')
  // The virtual clock does not wait for another thread.
  using compress = spyOn(rig.broker.codec, 'compressAsync').mockImplementation((name, bytes) =>
    Promise.resolve(rig.broker.codec.compress(name, bytes)),
  )
  const { records, nextOffset } = decodeBatches(rig.run(rig.listener.connect().fetch(topic, 0, options)).records)
  return {
    values: records.map(({ value }) => value),
    nextOffset,
    work: add.mock.calls.length + compress.mock.calls.length,
  }
}

/** Sharing starts with the second reader. */
function share(topic = 't'): void {
  for (let i = 0; i < 2; i++) read({}, topic)
}

test.each(['none', 'zstd'] as const)(
  'with compression %s, a range is reused intact until it expires',
  (fetchCompression) => {
    const value = 'a'.repeat(50_000)
    rig.listen({ fetchCompression }).transact('t', [value], 'commit')
    share()
    rig.create('other').write('other', ['b'.repeat(50_000)])
    read({}, 'other')
    expect(read()).toEqual({ values: [value], nextOffset: 2, work: 0 })
    rig.pass(2_100)
    expect(read().work).toBeGreaterThan(0)
  },
)

test('a range is not kept for a reader that has passed it', () => {
  rig.write('t', ['a', 'b'])
  rig.run(rig.listener.connect().fetch('t', 1))
  expect([read().work, read().work, read().work]).toEqual([2, 2, 0])
})

test('a range is not kept for a reader that has left', () => {
  rig.write('t', ['a', 'b'])
  const client = rig.listener.connect()
  rig.run(client.fetch('t', 0))
  client.close()
  expect([read().work, read().work, read().work]).toEqual([2, 2, 0])
})

test('a read_committed consumer does not get the aborted records of another', () => {
  rig.transact('t', ['x'], 'abort')
  share()
  expect([read().values, read({ isolationLevel: 1 }).values]).toEqual([['x'], []])
})

test('a consumer with a smaller limit converts for itself', () => {
  rig.write('t', ['a', 'b'])
  share()
  expect(read({ partitionMaxBytes: 1 }).values).toEqual(['a'])
})

test('an expired record is not served', () => {
  rig.produce('t', [{ value: 'x', ttlMs: 1_000 }])
  rig.pass(800)
  share()
  rig.pass(400)
  expect(read().values).toEqual([])
})

test.each([{ cleanup: 'compact' }, { keep: 'unfinished' }] as const)('a topic with %j shares nothing', (config) => {
  rig.create('c', 1, config).write('c', [{ key: 'k', value: 'v' }])
  share('c')
  expect(read({}, 'c').work).toBe(1)
})
